package members

import (
	"github.com/skeinmq/skein/internal/consuming/deliveries"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// TimeoutReason is the reason of a retry whose last delivery timed out. It marks a suspect.
const TimeoutReason = "session timed out or consumer crashed"

// Fail is called before ses is removed because of a timeout or a lost connection.
func (ses *Session) Fail() {
	ses.Group.Lock()
	defer ses.Group.Unlock()
	ses.failed = true
	ses.countTimeout()
}

func (ses *Session) hasFailed() bool {
	ses.Group.Lock()
	defer ses.Group.Unlock()
	return ses.failed
}

// markReregistered records a repeated registration.
func (ses *Session) markReregistered() {
	ses.Group.Lock()
	defer ses.Group.Unlock()
	ses.Deliveries.Register()
}

// CountRestart is called before the open responses of ses are released without an ack. If they predate
// the last registration, the consumer has restarted. The caller holds the group's lock.
func (ses *Session) CountRestart() {
	open := ses.Deliveries.Responses()
	if len(open) > 0 && ses.Deliveries.PredatesRegistration(open[0]) {
		ses.countTimeout()
	}
}

// countTimeout releases the unsettled records of ses, and stores them as suspects. It does nothing
// without countTimeouts. The caller holds the group's lock.
func (ses *Session) countTimeout() {
	g := ses.Group
	settings, _ := g.table.cfg.Settings.Get(g.Name)
	if !settings.CountTimeouts {
		return
	}
	now := g.table.cfg.Now().UnixMilli()
	retried := func(name core.PartitionName) []topology.Offset {
		_, all := g.Subs[name.Topic].Offsets.Partition(name.Partition).Due(g.Name, now)
		return all
	}
	for _, s := range ses.Deliveries.Fail(retried) {
		g.Subs[s.Cursor.Name().Topic].storeSuspects(&s, settings.MaxDeliveries, now)
	}
}

// storeSuspects stores a retry for each suspect that is a retry or a single record, and a range for the
// others. now is in Unix tb. The caller holds the group's lock.
func (sub *Subscription) storeSuspects(s *deliveries.Suspects, maxDeliveries int, now int64) {
	tb, group := sub.Group.table, sub.Group.Name
	l := sub.Offsets.Partition(s.Cursor.Partition)
	storeRetry := func(offset topology.Offset, failures int) {
		if s.CountsAsFailure(failures, maxDeliveries) {
			failures = min(failures+1, offsets.MaxDeliveries)
			tb.metrics.timeouts.Inc()
			l.CountFailure(group, offset, now)
		}
		sub.StoreCursor(s.Cursor)
		tb.cfg.Store.SetRetry(l, group, offset, &offsets.Retry{Offset: offset, Deliveries: failures, Due: now, FailedAt: now, Reason: TimeoutReason})
	}
	for _, r := range s.Retries {
		if l.Retry(group, r.Offset) == r {
			storeRetry(r.Offset, r.Deliveries)
		}
	}
	switch {
	case s.Records == 0:
	case s.IsOnlyRecord && l.RetryEntries(group) < tb.cfg.MaxRetries:
		storeRetry(s.First, 0)
	default:
		l.SetSuspects(group, s.End, s.ProbeSize)
	}
}
