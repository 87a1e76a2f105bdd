package consuming

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/groupstate"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// nackTarget is one record to nack.
type nackTarget struct {
	d      *delivery
	offset topology.Offset
	delay  string
	reason string
}

// findDelivery returns the newest delivery of a record, or nil. responses is oldest first. The
// caller holds group.mu.
func findDelivery(responses []*response, topic string, p topology.Partition, offset topology.Offset) (last *delivery) {
	passed := false // an older run covers offset; later runs start after it
	for _, a := range responses {
		for i := range a.deliveries {
			d := &a.deliveries[i]
			switch {
			case d.sub.name != topic || d.partition != p:
			case d.retry != nil && d.has(offset):
				last = d
			case d.retry == nil && !passed:
				if d.has(offset) {
					last = d
				}
				passed = offset < d.to && d.isCurrent()
			}
		}
	}
	return last
}

// has reports whether d contains the uncommitted record at offset. A nacked retry still counts. If
// d is not current, its lower bound is unknown and is not checked. The caller holds group.mu.
func (d *delivery) has(offset topology.Offset) bool {
	_, rejected := d.nacked[offset]
	switch {
	case d.retry != nil && offset != d.to-1, offset >= d.to, contains(d.excluded, offset):
		return false
	case !d.isCurrent(): // the committed offset may be another member's
		return true
	case d.retry != nil:
		return d.isRetryInFlight() || rejected
	}
	return d.cursor.committed <= offset
}

// nack schedules records of open responses for redelivery, all or none, and returns once that is on
// a quorum.
//
// Errors: core.ErrNotRegistered, core.ErrUnknownPoll, core.ErrRevoked, topology.ErrInvalid for a
// record that was not delivered, topology.ErrBusy at the retry limit, and those of Leadership and
// Appender.
func (cm *committer) nack(ctx context.Context, ses *session, n core.NackRequest) error {
	if n.Dead {
		err := cm.checkDeadLetters(ctx, ses.group.name)
		if err != nil {
			return err
		}
	}
	if isEventID(n.Ack) {
		return cm.events.nackEvent(ctx, ses, n)
	}
	g := ses.group
	g.mu.Lock()
	logs, err := cm.nackInMemory(ctx, ses, n)
	g.mu.Unlock()
	if err != nil || len(logs) == 0 {
		return err
	}
	if err := cm.store.Flush(ctx, logs); err != nil {
		return fmt.Errorf("nack: %w", err)
	}
	return nil
}

// nackInMemory applies a nack and returns the logs to flush. The caller holds group.mu, which may
// be released during the call.
func (cm *committer) nackInMemory(ctx context.Context, ses *session, n core.NackRequest) ([]*offsets.Log, error) {
	byLast := n.Ack == "" && len(n.Records) == 0
	if byLast {
		if err := ses.awaitReceipt(ctx, &ses.latest); err != nil {
			return nil, err
		}
	}
	responses := ses.responses()
	switch {
	case n.Ack != "" && len(n.Records) == 0:
		responses = responses[:slices.Index(responses, ses.response(n.Ack))+1]
	case n.Ack != "":
		responses = responses[:slices.Index(responses, ses.responseContaining(n.Ack))+1]
	}
	switch {
	case ses.closed:
		return nil, core.ErrNotRegistered
	case len(responses) == 0 && ses.isOlder(n.Ack):
		return nil, core.ErrStalePoll
	case len(responses) == 0, byLast && (ses.latest == nil || !ses.latest.received(core.CallerFrom(ctx).Conn)):
		return nil, core.ErrUnknownPoll
	}
	list, err := cm.nackTargets(ses, responses, n)
	if err != nil {
		return nil, err
	}
	if err := cm.checkRetryLimit(ses, list); err != nil {
		return nil, err
	}
	logs := map[*offsets.Log]struct{}{}
	for i := range list {
		logs[cm.scheduleRetry(ses, &list[i], &n)] = struct{}{}
	}
	cm.metrics.nacks.Add(float64(len(list)))
	return slices.Collect(maps.Keys(logs)), nil
}

// checkDeadLetters returns an error unless group is known to have a limit on deliveries. A broker
// that has just started waits for the group's settings.
func (cm *committer) checkDeadLetters(ctx context.Context, group string) error {
	ctx, cancel := context.WithTimeout(ctx, 3*groupstate.SettingsRetryDelay)
	defer cancel()
	set, known := cm.settings.Get(group)
	for !known && wait.Sleep(ctx, groupstate.SettingsRetryDelay/20) {
		set, known = cm.settings.Get(group)
	}
	switch {
	case !known:
		return fmt.Errorf("nack: %w: the settings of group %q are not loaded yet", topology.ErrUnavailable, group)
	case set.MaxDeliveries == 0:
		return core.Invalid("nack: group %q has no dead letters, because its maxDeliveries is 0", group)
	}
	return nil
}

// nackTargets resolves the records of n in responses, oldest first, and fails unless ses holds all
// of them. A nack without records selects the last response. The caller holds group.mu.
func (cm *committer) nackTargets(ses *session, responses []*response, n core.NackRequest) ([]nackTarget, error) {
	if len(n.Records) == 0 {
		return cm.wholeResponse(ses, responses, n)
	}
	list := make([]nackTarget, 0, len(n.Records))
	for _, r := range n.Records {
		d := findDelivery(responses, r.Topic, r.Partition, r.Offset)
		if d == nil {
			return nil, fmt.Errorf("%w nack: offset %d of %s/%d is not among this consumer's unacknowledged records", topology.ErrInvalid, r.Offset, r.Topic, r.Partition)
		}
		if err := cm.checkHeld(d, ses); err != nil {
			return nil, err
		}
		list = append(list, nackTarget{d: d, offset: r.Offset, delay: cmp.Or(r.Delay, n.Delay), reason: cmp.Or(r.Reason, n.Reason)})
	}
	return list, nil
}

// wholeResponse returns all records of the last response, or fails if a run exceeds the retry
// limit. The caller holds group.mu.
func (cm *committer) wholeResponse(ses *session, responses []*response, n core.NackRequest) ([]nackTarget, error) {
	var list []nackTarget
	older, a := byPartition(responses[:len(responses)-1]), responses[len(responses)-1]
	for i := range a.deliveries {
		d := &a.deliveries[i]
		if err := cm.checkHeld(d, ses); err != nil {
			return nil, err
		}
		from := d.cursor.committed
		if at := older[topicPartition{d.sub.name, d.partition}]; at != nil && at.run != nil && at.run.isCurrent() {
			from = max(from, at.run.to)
		}
		if d.retry != nil {
			from = d.to - 1
		}
		if records := int(d.to - from); records > cm.cfg.MaxRetries+len(d.excluded) {
			return nil, cm.retryLimitExceeded(ses.group.name, d, records)
		}
		for o := from; o < d.to; o++ {
			if d.has(o) {
				list = append(list, nackTarget{d: d, offset: o, delay: n.Delay, reason: n.Reason})
			}
		}
	}
	return list, nil
}

func (cm *committer) retryLimitExceeded(group string, d *delivery, n int) error {
	return fmt.Errorf("nack: %d records of group %q would await redelivery on %s/%d and the limit is %d (max-retries): %w; commit, or wait for redeliveries",
		n, group, d.sub.name, d.partition, cm.cfg.MaxRetries, groupstate.ErrRetryLimit)
}

// checkRetryLimit rejects a nack that would exceed MaxRetries on any partition, or the principal's
// share of all retries.
func (cm *committer) checkRetryLimit(ses *session, list []nackTarget) error {
	group, added, bytes := ses.group.name, map[*offsets.Log]int{}, 0
	for i := range list {
		d := list[i].d
		l := d.sub.offsets.Partition(d.partition)
		if old := l.Retry(group, list[i].offset); old == nil {
			added[l]++
			bytes += groupstate.RetryBytes + len(list[i].reason)
		} else {
			bytes += max(0, len(list[i].reason)-max(len(old.Reason), groupstate.ReasonAllowance))
		}
		if n := added[l] + l.RetryEntries(group); added[l] > 0 && n > cm.cfg.MaxRetries {
			return cm.retryLimitExceeded(group, d, n)
		}
	}
	return cm.ledger.AddRetries(ses.owner, group, int64(bytes))
}

// scheduleRetry schedules the redelivery of a nacked record. The caller holds group.mu.
func (cm *committer) scheduleRetry(ses *session, f *nackTarget, n *core.NackRequest) *offsets.Log {
	d, group := f.d, ses.group.name
	l := d.sub.offsets.Partition(d.partition)
	now := cm.cfg.Now().UnixMilli()
	r := &offsets.Retry{Offset: f.offset, FailedAt: now, Reason: f.reason}
	old := l.Retry(group, f.offset)
	_, before := d.nacked[f.offset]
	switch {
	case before && (old == nil || old.Done):
		return l // a repeated nack must not revive a record that was dead-lettered meanwhile
	case before:
		r.Deliveries, r.FailedAt = old.Deliveries, old.FailedAt // a repeated nack counts once
		r.Attempts = old.Attempts
	case old != nil && !old.Done:
		r.Deliveries = min(old.Deliveries+1, offsets.MaxDeliveries)
	default:
		r.Deliveries = 1
	}
	set, _ := cm.settings.Get(group)
	if n.Dead {
		r.Attempts = max(n.Attempts, cmp.Or(r.Attempts, r.Deliveries))
		r.Failure = n.Failure
		r.Deliveries = max(r.Deliveries, set.MaxDeliveries)
	}
	delay, given, _ := core.ParseNackDelay(f.delay)
	if !given {
		delay = set.Delay(r.Deliveries)
	}
	if set.MaxDeliveries > 0 && r.Deliveries >= set.MaxDeliveries {
		delay = 0 // dead-letter it at once
	}
	r.Due = now + delay.Milliseconds()
	if d.nacked == nil {
		d.nacked = map[topology.Offset]struct{}{}
	}
	if d.nacked[f.offset] = struct{}{}; !before {
		l.CountFailure(group, f.offset, now)
	}
	if d.isRetryInFlight() {
		delete(d.cursor.retries, f.offset)
		d.sub.moveTo(d.partition, d.cursor, d.cursor.next)
	}
	cm.storeCursor(d.sub, d.partition, d.cursor)
	cm.takeOverImport(l, d)
	cm.store.SetRetry(l, group, f.offset, r)
	if r.Due <= now {
		d.sub.feed.set(d.partition)
	}
	ses.unflushed.add(l, d, false)
	return l
}
