package consuming

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

// nackTarget is one record that a nack is about.
type nackTarget struct {
	d      *delivery
	offset topology.Offset
	delay  string
	reason string
}

// findDelivery is the last delivery in answers, oldest first, that has a record; nil when none has. The caller holds group.mu.
func findDelivery(responses []*response, topic string, p topology.Partition, offset topology.Offset) (last *delivery) {
	passed := false // by a run: each begins where an older one of its partition ends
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

// has tells whether d delivers the record at offset and it is not committed, as far as that can be told where d does not hold any
// more. A retry that was refused in this answer is still one of it. The caller holds group.mu.
func (d *delivery) has(offset topology.Offset) bool {
	_, rejected := d.nacked[offset]
	switch {
	case d.retry != nil && offset != d.to-1, offset >= d.to, contains(d.excluded, offset):
		return false
	case !d.isCurrent(): // the position says nothing about it: it may be of what another member was given since
		return true
	case d.retry != nil:
		return d.isRetryInFlight() || rejected
	}
	return d.cursor.committed <= offset
}

// errRetryLimit is topology.ErrBusy under a text that does not speak of memory.
var errRetryLimit error = retryLimitError{}

type retryLimitError struct{}

// Error implements error.
func (retryLimitError) Error() string { return "too many pending retries" }

// Is makes it a topology.ErrBusy, HTTP 429.
func (retryLimitError) Is(target error) bool { return target == topology.ErrBusy }

// nack refuses records of an open answer of ses, all that are named or none, and returns once that is on a majority.
//
// Errors: ErrNotRegistered, ErrUnknownPoll, ErrRevoked, topology.ErrInvalid for a record that is not in the answer,
// topology.ErrBusy when too many wait, and those of leadership and Appender.
func (cm *committer) nack(ctx context.Context, ses *session, n core.NackRequest) error {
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

// nackInMemory is the part of nack that happens in memory. The caller holds group.mu, which is released meanwhile.
func (cm *committer) nackInMemory(ctx context.Context, ses *session, n core.NackRequest) ([]*offsets.Log, error) {
	byLast := n.Ack == "" && len(n.Records) == 0
	if byLast {
		if err := ses.awaitReceived(ctx); err != nil {
			return nil, err
		}
	}
	cm.assigner.reassignUnacked(ses)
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
	if err := cm.checkRetryLimit(ses.group.name, list); err != nil {
		return nil, err
	}
	logs := map[*offsets.Log]struct{}{}
	for i := range list {
		logs[cm.scheduleRetry(ses, &list[i])] = struct{}{}
	}
	cm.metrics.nacked(len(list))
	return slices.Collect(maps.Keys(logs)), nil
}

// nackTargets finds the records that a nack is about in answers, oldest first, and refuses it when one of them is not the consumer's
// to refuse. Without names those of the last answer are meant. The caller holds group.mu.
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
		one := nackTarget{d: d, offset: r.Offset, delay: n.Delay, reason: n.Reason}
		if r.Delay != "" {
			one.delay = r.Delay
		}
		if r.Reason != "" {
			one.reason = r.Reason
		}
		list = append(list, one)
	}
	return list, nil
}

// wholeResponse lists all records of the last of answers, up to what may wait. The caller holds group.mu.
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

// retryLimitExceeded says that no more records may wait.
func (cm *committer) retryLimitExceeded(group string, d *delivery, n int) error {
	return fmt.Errorf("nack: %d records of group %q would await redelivery on %s/%d and the limit is %d (max-retries): %w; commit, or wait for redeliveries",
		n, group, d.sub.name, d.partition, cm.cfg.MaxRetries, errRetryLimit)
}

// checkRetryLimit refuses what would make more records wait than may.
func (cm *committer) checkRetryLimit(group string, list []nackTarget) error {
	added := map[*offsets.Log]int{}
	for i := range list {
		d := list[i].d
		l := d.sub.offsets.Partition(d.partition)
		if l.Retry(group, list[i].offset) == nil {
			added[l]++
		}
		if n := added[l] + l.RetryEntries(group); added[l] > 0 && n > cm.cfg.MaxRetries {
			return cm.retryLimitExceeded(group, d, n)
		}
	}
	return nil
}

// scheduleRetry schedules the redelivery of a nacked record. The caller holds group.mu.
func (cm *committer) scheduleRetry(ses *session, f *nackTarget) *offsets.Log {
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
	case old != nil && !old.Done:
		r.Deliveries = min(old.Deliveries+1, offsets.MaxDeliveries)
	default:
		r.Deliveries = 1
	}
	set, _ := cm.settings.get(group)
	delay, given, _ := core.ParseNackDelay(f.delay)
	if !given {
		delay = set.Delay(r.Deliveries)
	}
	if set.MaxDeliveries > 0 && r.Deliveries >= set.MaxDeliveries {
		delay = 0 // it is not delivered again
	}
	r.Due = now + delay.Milliseconds()
	if d.nacked == nil {
		d.nacked = map[topology.Offset]struct{}{}
	}
	d.nacked[f.offset] = struct{}{}
	if d.isRetryInFlight() {
		delete(d.cursor.retries, f.offset)
		d.sub.moveTo(d.partition, d.cursor, d.cursor.next)
	}
	cm.storeCursor(d.sub, d.partition, d.cursor)
	cm.store.SetRetry(l, group, f.offset, r)
	if r.Due <= now {
		d.sub.feed.set(d.partition)
	}
	ses.markUnflushed(l)
	return l
}
