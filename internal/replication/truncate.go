package replication

import (
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// untruncated maps each log whose truncation failed to the decision to retry. Such a log takes no
// appends, and its high watermark stays. Only the truncator changes the map.
type untruncated map[topology.LogID]topology.Decision

func (u untruncated) has(log topology.LogID) bool {
	_, ok := u[log]
	return ok
}

// truncator retries failed truncations (P4), and reports the decisions that need no more (O13).
type truncator struct {
	step    *step
	gens    *generationTable
	backoff *diskBackoff

	untruncated untruncated
	unreported  []uuid.UUID       // decisions for the next LogsTruncated
	retryID     uint64            // of the Truncate that retries, or 0
	retried     topology.Decision // of that Truncate
}

// done takes the result of the first attempt for d.
func (t *truncator) done(d topology.Decision, ev Truncated) {
	for _, log := range ev.Failed {
		if !t.untruncated.has(log) { // otherwise an earlier decision has a lower end
			t.untruncated[log] = d
		}
		t.backoff.until = t.step.now.Add(retryEvery)
	}
	if !ev.Partial {
		t.unreported = append(t.unreported, d.Tx)
	}
	t.report(ev.Ended)
}

// report marks the ended logs as committed: this broker may not replicate their next generation,
// yet others repair from it (P6). It emits LogsTruncated once no truncation is outstanding.
func (t *truncator) report(ended []topology.LogEnd) {
	for _, e := range ended {
		t.step.marks = append(t.step.marks, Mark{Log: e.Log, HighWatermark: e.End})
	}
	if len(t.untruncated) == 0 && len(t.unreported) > 0 {
		t.step.emit(LogsTruncated{t.unreported})
		t.unreported = nil
	}
}

func (t *truncator) retry() {
	if len(t.untruncated) == 0 || t.retryID != 0 || t.backoff.until.After(t.step.now) {
		return
	}
	first, d := topology.LogID{}, topology.Decision{}
	for log, of := range t.untruncated {
		if d.Closes == nil || topology.CompareLogs(log, first) < 0 {
			first, d = log, of
		}
	}
	t.retryID, t.retried = t.step.nextID(), d
	t.step.emit(&Truncate{ID: t.retryID, Decision: d, Blocked: t.blocked(&d)})
}

// blocked lists the untruncated logs, except those that wait for the given decision.
func (t *truncator) blocked(except *topology.Decision) (list []topology.LogID) {
	for log, d := range t.untruncated {
		if except == nil || d.Tx != except.Tx {
			list = append(list, log)
		}
	}
	return list
}

func (t *truncator) retryDone(ev Truncated) {
	d := t.retried
	t.retryID, t.retried = 0, topology.Decision{}
	t.backoff.until = t.step.now.Add(retryEvery)
	for log, of := range t.untruncated {
		if of.Tx == d.Tx && of.Ballot == d.Ballot && !slices.Contains(ev.Failed, log) {
			delete(t.untruncated, log)
			for _, g := range t.gens.sorted {
				if l := g.logs[log]; l != nil {
					l.stale = false
				}
			}
		}
	}
	t.report(ev.Ended)
	for _, g := range t.gens.sorted { // high watermarks were held back meanwhile
		for _, l := range g.active {
			if !t.untruncated.has(l.log) && l.hw > 0 {
				t.step.markCommitted(l)
			}
		}
	}
}
