package leader

import (
	"github.com/skeinmq/skein/internal/consuming/members"
	"github.com/skeinmq/skein/internal/core"
)

// Respond sends the result of a local poll, unless the poll failed with err.
func (dp *Dispatcher) Respond(respond core.Responder[core.PollResult], ses *LocalSession, p *Result, err error) error {
	if err != nil {
		return err
	}
	if p.Body != nil {
		defer p.Body.Release()
	}
	res := &core.PollResult{Outcome: p.Outcome, ID: p.ID, Ack: p.Ack, Damaged: p.Damaged, RetryNow: p.retryNow, Assignment: ses.AssignmentHash()}
	res.Unreachable = p.Unreachable
	if res.Outcome == core.PollRecords && !dp.StillLeads(p.Transfer) {
		ses.MarkWritten(p.Transfer, false)
		res.Outcome = core.PollNotLeader
	}
	dp.CountPoll(res.Outcome, p.waited)
	complete := false
	if res.Outcome == core.PollRecords {
		res.Payload = p.Body.Payload()
		defer func() { ses.MarkWritten(p.Transfer, complete) }()
	}
	complete = dp.Send(respond, res)
	needsConfirmation := len(p.Damaged) > 0 && res.Outcome != core.PollRecords // no commit will follow
	if complete && needsConfirmation && !p.isProxied {
		ses.ConfirmLosses(p.ID)
	}
	return nil
}

// Send passes res to the transport and reports whether all of it was written.
func (dp *Dispatcher) Send(respond core.Responder[core.PollResult], res *core.PollResult) bool {
	n, err := respond(res)
	dp.cfg.Reads.Responded(n, err)
	if err != nil {
		dp.metrics.aborted.Inc()
	}
	return err == nil
}

// StillLeads checks the lease of every partition in t just before it is written (P8).
func (dp *Dispatcher) StillLeads(t *members.Transfer) bool {
	for i := range t.Deliveries {
		cursor := t.Deliveries[i].Cursor
		version, err := dp.cfg.Cluster.Lease.Serve(cursor.Start)
		if err != nil || version != cursor.Version {
			return false
		}
	}
	return true
}
