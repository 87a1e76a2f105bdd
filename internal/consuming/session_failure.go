package consuming

import (
	"github.com/skeinmq/skein/internal/consuming/deliveries"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// timeoutReason is the reason of a retry whose last delivery timed out. It marks a suspect.
const timeoutReason = "session timed out or consumer crashed"

// fail is called before ses is removed because of a timeout or a lost connection.
func (ses *session) fail() {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	ses.failed = true
	ses.countTimeout()
}

func (ses *session) hasFailed() bool {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	return ses.failed
}

// markReregistered records a repeated registration.
func (ses *session) markReregistered() {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	ses.deliveries.Register()
}

// countRestart is called before the open responses of ses are released without an ack. If they predate
// the last registration, the consumer has restarted. The caller holds group.mu.
func (ses *session) countRestart() {
	open := ses.deliveries.Responses()
	if len(open) > 0 && ses.deliveries.PredatesRegistration(open[0]) {
		ses.countTimeout()
	}
}

// countTimeout releases the unsettled records of ses, and stores them as suspects. It does nothing
// without countTimeouts. The caller holds group.mu.
func (ses *session) countTimeout() {
	g := ses.group
	settings, _ := g.table.settings.Get(g.name)
	if !settings.CountTimeouts {
		return
	}
	now := g.table.cfg.Now().UnixMilli()
	retried := func(name core.PartitionName) []topology.Offset {
		_, all := g.subs[name.Topic].offsets.Partition(name.Partition).Due(g.name, now)
		return all
	}
	for _, s := range ses.deliveries.Fail(retried) {
		g.subs[s.Cursor.Name().Topic].storeSuspects(&s, settings.MaxDeliveries, now)
	}
}

// storeSuspects stores a retry for each suspect that is a retry or a single record, and a range for the
// others. now is in Unix ms. The caller holds group.mu.
func (sub *subscription) storeSuspects(s *deliveries.Suspects, maxDeliveries int, now int64) {
	ms, group := sub.group.table, sub.group.name
	l := sub.offsets.Partition(s.Cursor.Partition)
	storeRetry := func(offset topology.Offset, failures int) {
		if s.CountsAsFailure(failures, maxDeliveries) {
			failures = min(failures+1, offsets.MaxDeliveries)
			ms.metrics.timeouts.Inc()
			l.CountFailure(group, offset, now)
		}
		sub.storeCursor(s.Cursor)
		ms.store.SetRetry(l, group, offset, &offsets.Retry{Offset: offset, Deliveries: failures, Due: now, FailedAt: now, Reason: timeoutReason})
	}
	for _, r := range s.Retries {
		if l.Retry(group, r.Offset) == r {
			storeRetry(r.Offset, r.Deliveries)
		}
	}
	switch {
	case s.Records == 0:
	case s.IsOnlyRecord && l.RetryEntries(group) < ms.cfg.MaxRetries:
		storeRetry(s.First, 0)
	default:
		l.SetSuspects(group, s.End, s.ProbeSize)
	}
}
