package leader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/deliveries"
	"github.com/skeinmq/skein/internal/consuming/groupstate"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// nackTarget is one record to nack.
type nackTarget struct {
	deliveries.Record
	delay  string
	reason string
}

// Nack schedules records of open responses for redelivery, all or none, and returns once that is on
// a quorum.
//
// Errors: core.ErrNotRegistered, core.ErrUnknownPoll, core.ErrRevoked, topology.ErrInvalid for a
// record that was not delivered, topology.ErrBusy at the retry limit, and those of Leadership and
// Appender.
func (cm *Committer) Nack(ctx context.Context, ses *LocalSession, n core.NackRequest) error {
	if n.Dead {
		err := cm.checkDeadLetters(ctx, ses.Group.Name)
		if err != nil {
			return err
		}
	}
	if isEventID(n.Ack) {
		return cm.cfg.Events.NackEvent(ctx, ses, n)
	}
	g := ses.Group
	g.Lock()
	logs, err := cm.nackInMemory(ctx, ses, n)
	g.Unlock()
	if err != nil || len(logs) == 0 {
		return err
	}
	if err := cm.cfg.Store.Flush(ctx, logs); err != nil {
		return fmt.Errorf("nack: %w", err)
	}
	return nil
}

// nackInMemory applies a nack and returns the logs to flush. The caller holds the group's lock, which may
// be released during the call.
func (cm *Committer) nackInMemory(ctx context.Context, ses *LocalSession, n core.NackRequest) ([]*offsets.Log, error) {
	isImplicit := n.Ack == "" && len(n.Records) == 0
	if isImplicit {
		if err := ses.AwaitReceipt(ctx, ses.Latest); err != nil {
			return nil, err
		}
	}
	var last *deliveries.Response
	switch {
	case n.Ack == "":
		last = ses.Deliveries.Newest()
	case len(n.Records) == 0:
		last = ses.Deliveries.Find(n.Ack)
	default:
		last = ses.Deliveries.FindContaining(n.Ack)
	}
	switch {
	case ses.Closed:
		return nil, core.ErrNotRegistered
	case last == nil && ses.isOlder(n.Ack):
		return nil, core.ErrStalePoll
	case last == nil, isImplicit && !ses.Latest().Received(core.CallerFrom(ctx).Conn):
		return nil, core.ErrUnknownPoll
	}
	list, err := cm.nackTargets(ses, last, n)
	if err != nil {
		return nil, err
	}
	if err := cm.checkRetryLimit(ses, list); err != nil {
		return nil, err
	}
	logs := map[*offsets.Log]struct{}{}
	for i := range list {
		l := cm.scheduleRetry(ses, &list[i], &n)
		logs[l] = struct{}{}
	}
	cm.metrics.nacks.Add(float64(len(list)))
	return slices.Collect(maps.Keys(logs)), nil
}

// checkDeadLetters returns an error unless group is known to have a limit on deliveries. A broker
// that has just started waits for the group's settings.
func (cm *Committer) checkDeadLetters(ctx context.Context, group string) error {
	ctx, cancel := context.WithTimeout(ctx, 3*groupstate.SettingsRetryDelay)
	defer cancel()
	set, known := cm.cfg.Settings.Get(group)
	for !known && wait.Sleep(ctx, groupstate.SettingsRetryDelay/20) {
		set, known = cm.cfg.Settings.Get(group)
	}
	switch {
	case !known:
		return fmt.Errorf("nack: %w: the settings of group %q are not loaded yet", topology.ErrUnavailable, group)
	case set.MaxDeliveries == 0:
		return core.Invalid("nack: group %q has no dead letters, because its maxDeliveries is 0", group)
	}
	return nil
}

// nackTargets finds the records of n in the open responses up to last, and fails unless all may be
// nacked. A nack without records selects those of last. The caller holds the group's lock.
func (cm *Committer) nackTargets(ses *LocalSession, last *deliveries.Response, n core.NackRequest) (list []nackTarget, _ error) {
	if len(n.Records) == 0 {
		records, err := ses.Deliveries.RecordsOf(last, cm.cfg.MaxRetries)
		if long, ok := errors.AsType[*deliveries.LongRunError](err); ok {
			return nil, cm.retryLimitExceeded(ses.Group.Name, long.PartitionName, long.Records)
		}
		for _, record := range records {
			list = append(list, nackTarget{Record: record, delay: n.Delay, reason: n.Reason})
		}
		return list, err
	}
	for _, r := range n.Records {
		record, err := ses.Deliveries.FindRecord(last, core.PartitionOffset{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset})
		if err != nil {
			return nil, err
		}
		list = append(list, nackTarget{Record: record, delay: cmp.Or(r.Delay, n.Delay), reason: cmp.Or(r.Reason, n.Reason)})
	}
	return list, nil
}

func (cm *Committer) retryLimitExceeded(group string, at core.PartitionName, n int) error {
	return fmt.Errorf("nack: %d records of group %q would await redelivery on %s/%d and the limit is %d (max-retries): %w; commit, or wait for redeliveries",
		n, group, at.Topic, at.Partition, cm.cfg.MaxRetries, groupstate.ErrRetryLimit)
}

// checkRetryLimit rejects a nack that would exceed MaxRetries on any partition, or the principal's
// share of all retries.
func (cm *Committer) checkRetryLimit(ses *LocalSession, list []nackTarget) error {
	group := ses.Group.Name
	added := map[*offsets.Log]int{}
	bytes := 0
	for i := range list {
		at := list[i].Delivery.Cursor.Name()
		l := ses.Group.Subs[at.Topic].Offsets.Partition(at.Partition)
		if old := l.Retry(group, list[i].Offset); old == nil {
			added[l]++
			bytes += groupstate.RetryBytes + len(list[i].reason)
		} else {
			bytes += max(0, len(list[i].reason)-max(len(old.Reason), groupstate.ReasonAllowance))
		}
		if n := added[l] + l.RetryEntries(group); added[l] > 0 && n > cm.cfg.MaxRetries {
			return cm.retryLimitExceeded(group, at, n)
		}
	}
	return cm.cfg.Ledger.AddRetries(ses.Owner, group, int64(bytes))
}

// scheduleRetry schedules the redelivery of a nacked record. The caller holds the group's lock.
func (cm *Committer) scheduleRetry(ses *LocalSession, f *nackTarget, n *core.NackRequest) *offsets.Log {
	group := ses.Group.Name
	cursor := f.Delivery.Cursor
	sub := ses.Group.Subs[cursor.Name().Topic]
	l := sub.Offsets.Partition(cursor.Partition)
	now := cm.cfg.Now().UnixMilli()
	r := &offsets.Retry{Offset: f.Offset, FailedAt: now, Reason: f.reason}
	old := l.Retry(group, f.Offset)
	isRepeated := f.Nack()
	switch {
	case isRepeated && (old == nil || old.Done):
		return l // a repeated nack must not revive a record that was dead-lettered meanwhile
	case isRepeated: // it counts once
		r.Deliveries = old.Deliveries
		r.FailedAt = old.FailedAt
		r.Attempts = old.Attempts
	case old != nil && !old.Done:
		r.Deliveries = min(old.Deliveries+1, offsets.MaxDeliveries)
	default:
		r.Deliveries = 1
	}
	set, _ := cm.cfg.Settings.Get(group)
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
	if !isRepeated {
		l.CountFailure(group, f.Offset, now)
	}
	sub.StoreCursor(cursor)
	cm.takeOverImport(sub, l)
	cm.cfg.Store.SetRetry(l, group, f.Offset, r)
	if r.Due <= now {
		sub.MarkReady(cursor.Partition)
	}
	ses.unflushed.add(l, cursor.Name(), false)
	return l
}
