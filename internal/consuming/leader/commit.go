package leader

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/consuming/deliveries"
	"github.com/skeinmq/skein/internal/consuming/members"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Committer commits and nacks the records that this broker delivered, and stores the results.
type Committer struct {
	*env
}

// EventAcker translates the event ids of group streams into ordinary commits and nacks.
type EventAcker interface {
	AckEvent(ctx context.Context, ses *LocalSession, id string, part core.PartialCommit) error
	NackEvent(ctx context.Context, ses *LocalSession, n core.NackRequest) error
}

// ErrBareCommit rejects a commit in explicit mode that names nothing (D4).
var ErrBareCommit = core.Invalid("commit: pass the Skein-Poll-Id as ack, or a body with positions")

// ErrNotReceived rejects a commit without a poll id while receipt of the response is unconfirmed (D5).
var ErrNotReceived = fmt.Errorf("commit: cannot confirm that the client received the last response; pass its Skein-Poll-Id as ack: %w", topology.ErrUnavailable)

// Commit commits the response that ack refers to, or part of it, and returns once that and the
// session's earlier commits are durable (D3). It returns the revoked partitions as topic/partition. If
// that is all of them, the error is core.ErrRevoked or a lease error.
//
// Other errors: core.ErrNotRegistered, core.ErrUnknownPoll, topology.ErrInvalid, and those of the
// Appender.
func (cm *Committer) Commit(ctx context.Context, ses *LocalSession, ack core.Ack, part core.PartialCommit) ([]string, error) {
	if isEventID(ack.ID) {
		return nil, cm.cfg.Events.AckEvent(ctx, ses, ack.ID, part)
	}
	rejected, err := cm.commitAndFlush(ctx, ses, ack, part)
	names := make([]string, len(rejected))
	for i, p := range rejected {
		names[i] = p.String()
	}
	return names, err
}

func (cm *Committer) commitAndFlush(ctx context.Context, ses *LocalSession, ack core.Ack, part core.PartialCommit) (rejected []core.PartitionName, err error) {
	g := ses.Group
	last := &ses.Deliveries.LastCommit
	g.Lock()
	if ack.Kind == core.AckLast && ses.AcksImplicitly(ctx) {
		if err := ses.AwaitReceipt(ctx, ses.Latest); err != nil {
			g.Unlock()
			return nil, err
		}
	}
	ses.unflushed.dropFinished()
	previous := last.Number
	rejected, err = cm.commitInMemory(ctx, ses, ack, part)
	number := last.Number
	isNewResponse := number != previous
	if isNewResponse {
		rejected = append(rejected, ses.unflushed.dropFailed(cm.cfg.Store)...)
		last.Rejected = rejected
	}
	flushing := maps.Clone(ses.unflushed)
	g.Unlock()

	commitsNothing := part.Check || len(part.Release) > 0 // a failed flush is reported only once
	if err != nil || len(flushing) == 0 || commitsNothing {
		return rejected, err
	}
	logs := slices.Collect(maps.Keys(flushing))
	err = cm.cfg.Store.Flush(ctx, logs)

	g.Lock()
	defer g.Unlock()
	if err != nil && isNewResponse && last.Number == number {
		moved := ses.unflushed.dropMoved(flushing, cm.cfg.Store)
		if len(moved) > 0 {
			rejected = append(rejected, moved...)
			last.Rejected = rejected
			err = nil
		}
	}
	if offsets.IsPermanent(err) { // the records will be redelivered, so a repeated commit must fail
		ses.Deliveries.ForgetCommit()
	}
	ses.unflushed.flushed(logs, err)
	return rejected, err
}

// commitInMemory applies a commit without flushing it. The caller holds the group's lock.
func (cm *Committer) commitInMemory(ctx context.Context, ses *LocalSession, ack core.Ack, part core.PartialCommit) (rejected []core.PartitionName, err error) {
	consumer := ses.Deliveries
	switch {
	case ses.Closed:
		return nil, core.ErrNotRegistered
	case ack.Kind == core.AckNone:
		consumer.ReleaseAll()
		return nil, nil
	case ses.LacksAck(ctx, ack) && part.IsWhole():
		return nil, ErrBareCommit
	case ses.LacksAck(ctx, ack):
		return nil, cm.commitPart(ses, consumer.Newest(), part)
	case ack.Kind == core.AckLast:
		return cm.commitImplicitly(ctx, ses, part)
	}
	consumer.ConfirmLosses(ack.ID)
	r := consumer.Find(ack.ID)
	if !part.IsWhole() {
		r = consumer.FindContaining(ack.ID)
	}
	if r != nil {
		if part.IsWhole() {
			consumer.Lost = false
		}
		return cm.commitResponse(ses, r, part)
	}
	switch n := consumer.NumberOf(ack.ID); {
	case n > 0 && n == consumer.LastCommit.Number:
		return consumer.LastCommit.Rejected, nil
	case consumer.WasEmpty(n):
		return nil, nil
	case ses.isOlder(ack.ID):
		return nil, core.ErrStalePoll
	}
	return nil, core.ErrUnknownPoll
}

// commitImplicitly commits all or part of the latest response. The caller holds the group's lock.
func (cm *Committer) commitImplicitly(ctx context.Context, ses *LocalSession, part core.PartialCommit) (rejected []core.PartitionName, err error) {
	consumer, latest := ses.Deliveries, ses.Latest()
	switch {
	case latest == nil && consumer.Lost:
		consumer.Lost = false
		return nil, core.ErrRevoked
	case latest == nil && part.IsWhole():
		return nil, nil
	case latest == nil:
		return cm.commitResponse(ses, nil, part)
	case latest.Stale && part.IsWhole():
		return nil, core.ErrRevoked // the consumer re-registered; the records are redelivered
	case !latest.Received(core.CallerFrom(ctx).Conn):
		return nil, ErrNotReceived
	}
	rejected, err = cm.commitResponse(ses, &latest.Response, part)
	if part.IsWhole() {
		consumer.Lost = errors.Is(err, topology.ErrUnavailable) // the client will retry
	}
	return rejected, err
}

// commitResponse applies a commit request to r, which may be nil unless part is whole. The caller
// holds the group's lock.
func (cm *Committer) commitResponse(ses *LocalSession, r *deliveries.Response, part core.PartialCommit) (rejected []core.PartitionName, err error) {
	switch {
	case part.Check:
		return r.Revoked(), nil
	case len(part.Release) > 0:
		return nil, ses.Deliveries.ReleaseFrom(part.Release)
	case !part.IsWhole():
		return nil, cm.commitPart(ses, r, part)
	}
	return cm.commitUpTo(ses, r, offsets.ByCommit)
}

// commitUpTo commits and closes the open responses up to last, in memory. The caller holds the group's lock.
func (cm *Committer) commitUpTo(ses *LocalSession, last *deliveries.Response, why offsets.Reason) (rejected []core.PartitionName, err error) {
	committed, rejected, err := ses.Deliveries.Commit(last, why, func(w deliveries.Write) { cm.write(ses, w) })
	cm.metrics.committed(why, committed, len(rejected))
	return rejected, err
}

// commitPart commits part of the open responses up to last, in memory. The caller holds the group's lock.
func (cm *Committer) commitPart(ses *LocalSession, last *deliveries.Response, part core.PartialCommit) error {
	err := ses.Deliveries.CommitPart(last, part, func(w deliveries.Write) { cm.write(ses, w) })
	if err == nil {
		cm.metrics.committed(offsets.ByCommit, len(part.Offsets)+len(part.Records), 0)
	}
	return err
}

// CommitIfReceived commits the latest response in memory if the client is known to have it.
func (cm *Committer) CommitIfReceived(ses *LocalSession) {
	ses.Group.Lock()
	defer ses.Group.Unlock()
	if latest := ses.Latest(); latest.Received(nil) {
		_, _ = cm.commitUpTo(ses, &latest.Response, offsets.ByPoll)
	}
}

// SettleLatest is like CommitIfReceived, but first waits briefly for the receipt. With durable set, it
// is a commit request, which fails if the receipt of a direct response is unconfirmed.
func (cm *Committer) SettleLatest(ctx context.Context, ses *LocalSession, durable bool) (rejected []string, _ error) {
	g := ses.Group
	g.Lock()
	if err := ses.AwaitReceipt(ctx, ses.Latest); err != nil {
		g.Unlock()
		return nil, err
	}
	latest := ses.Latest()
	isDirect, isReceived := latest.IsDirect(), latest.Received(nil)
	if isReceived && !durable {
		_, _ = cm.commitUpTo(ses, &latest.Response, offsets.ByPoll)
	}
	g.Unlock()
	switch {
	case durable && isReceived:
		return cm.Commit(ctx, ses, core.Ack{Kind: core.AckLast}, core.PartialCommit{})
	case durable && isDirect:
		return nil, ErrNotReceived
	}
	return nil, nil
}

// write passes a commit to the offset store, without flushing it. The caller holds the group's lock.
func (cm *Committer) write(ses *LocalSession, w deliveries.Write) {
	g := ses.Group
	sub := g.Subs[w.Topic]
	var l *offsets.Log
	if w.IsRetry {
		l = cm.settleRetry(sub, w.Partition, w.Offset)
	} else {
		entry := offsets.Entry{Offset: w.Offset, Version: w.Version, Timestamp: cm.cfg.Now().UnixMilli(), Reason: w.Reason, Member: ses.ID}
		l = cm.cfg.Store.Set(sub.Offsets, w.Partition, g.Name, offsets.Change{Entry: entry})
	}
	if w.Success {
		l.CountSuccess(g.Name)
	}
	if l != nil {
		ses.unflushed.add(l, w.PartitionName, w.Reason == offsets.ByCommit)
	}
}

// settleRetry settles a stored retry. It returns the partition's log, or nil if that is not loaded.
func (cm *Committer) settleRetry(sub *members.Subscription, p topology.Partition, offset topology.Offset) *offsets.Log {
	group := sub.Group.Name
	l := sub.Offsets.Lookup(p)
	if l == nil {
		return nil
	}
	if r := l.Retry(group, offset); r != nil && !r.Done {
		l.CountSuccess(group)
		cm.takeOverImport(sub, l)
		cm.cfg.Store.SettleRetry(l, group, r)
	}
	return l
}

// takeOverImport marks an imported offset as consumed here, because a link would otherwise undo the
// change to a retry that follows (M16). The caller holds the group's lock.
func (cm *Committer) takeOverImport(sub *members.Subscription, l *offsets.Log) {
	group := sub.Group.Name
	entry, exists := l.Get(group)
	if !exists || entry.IsConsumed() {
		return
	}
	t, _ := cm.cfg.Topics.ByID(l.Source.Topic)
	if t.Import.Closed() {
		entry.Reason = offsets.ByCommit
		entry.Timestamp = cm.cfg.Now().UnixMilli()
		cm.cfg.Store.Set(sub.Offsets, l.Source.Partition, group, offsets.Change{Entry: entry})
	}
}

// EventIDMarker follows the broker ordinal in an event id. Poll ids have a hex digit in place of s.
const EventIDMarker = ".s"

// isEventID reports whether an ack names an event of a group stream.
func isEventID(id string) bool { return strings.Contains(id, EventIDMarker) }
