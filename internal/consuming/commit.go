package consuming

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/consuming/deliveries"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// committer commits and nacks the records that this broker delivered, and stores the results.
type committer struct {
	*env
	events eventAcker
}

// eventAcker translates the event ids of group streams into ordinary commits and nacks.
type eventAcker interface {
	ackEvent(ctx context.Context, ses *session, id string, part core.PartialCommit) error
	nackEvent(ctx context.Context, ses *session, n core.NackRequest) error
}

// errNotReceived rejects a commit without a poll id while receipt of the response is unconfirmed (D5).
var errNotReceived = fmt.Errorf("commit: cannot confirm that the client received the last response; pass its Skein-Poll-Id as ack: %w", topology.ErrUnavailable)

// commit commits the response that ack refers to, or part of it, and returns once that and the
// session's earlier commits are durable (D3). It returns the revoked partitions as topic/partition. If
// that is all of them, the error is core.ErrRevoked or a lease error.
//
// Other errors: core.ErrNotRegistered, core.ErrUnknownPoll, topology.ErrInvalid, and those of the
// Appender.
func (cm *committer) commit(ctx context.Context, ses *session, ack core.Ack, part core.PartialCommit) ([]string, error) {
	if isEventID(ack.ID) {
		return nil, cm.events.ackEvent(ctx, ses, ack.ID, part)
	}
	rejected, err := cm.commitAndFlush(ctx, ses, ack, part)
	names := make([]string, len(rejected))
	for i, p := range rejected {
		names[i] = p.String()
	}
	return names, err
}

func (cm *committer) commitAndFlush(ctx context.Context, ses *session, ack core.Ack, part core.PartialCommit) (rejected []core.PartitionName, err error) {
	g := ses.group
	last := &ses.deliveries.LastCommit
	g.mu.Lock()
	if ack.Kind == core.AckLast && ses.acksImplicitly(ctx) {
		if err := ses.awaitReceipt(ctx, ses.latest); err != nil {
			g.mu.Unlock()
			return nil, err
		}
	}
	ses.unflushed.dropFinished()
	previous := last.Number
	rejected, err = cm.commitInMemory(ctx, ses, ack, part)
	number := last.Number
	isNewResponse := number != previous
	if isNewResponse {
		rejected = append(rejected, ses.unflushed.dropFailed(cm.store)...)
		last.Rejected = rejected
	}
	flushing := maps.Clone(ses.unflushed)
	g.mu.Unlock()

	commitsNothing := part.Check || len(part.Release) > 0 // a failed flush is reported only once
	if err != nil || len(flushing) == 0 || commitsNothing {
		return rejected, err
	}
	logs := slices.Collect(maps.Keys(flushing))
	err = cm.store.Flush(ctx, logs)

	g.mu.Lock()
	defer g.mu.Unlock()
	if err != nil && isNewResponse && last.Number == number {
		moved := ses.unflushed.dropMoved(flushing, cm.store)
		if len(moved) > 0 {
			rejected = append(rejected, moved...)
			last.Rejected = rejected
			err = nil
		}
	}
	if offsets.IsPermanent(err) { // the records will be redelivered, so a repeated commit must fail
		ses.deliveries.ForgetCommit()
	}
	ses.unflushed.flushed(logs, err)
	return rejected, err
}

// commitInMemory applies a commit without flushing it. The caller holds group.mu.
func (cm *committer) commitInMemory(ctx context.Context, ses *session, ack core.Ack, part core.PartialCommit) (rejected []core.PartitionName, err error) {
	consumer := ses.deliveries
	switch {
	case ses.closed:
		return nil, core.ErrNotRegistered
	case ack.Kind == core.AckNone:
		consumer.ReleaseAll()
		return nil, nil
	case ses.lacksAck(ctx, ack) && part.IsWhole():
		return nil, errBareCommit
	case ses.lacksAck(ctx, ack):
		return nil, cm.commitPart(ses, consumer.Newest(), part)
	case ack.Kind == core.AckLast:
		return cm.commitImplicitly(ctx, ses, part)
	}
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

// commitImplicitly commits all or part of the latest response. The caller holds group.mu.
func (cm *committer) commitImplicitly(ctx context.Context, ses *session, part core.PartialCommit) (rejected []core.PartitionName, err error) {
	consumer, latest := ses.deliveries, ses.latest()
	switch {
	case latest == nil && consumer.Lost:
		consumer.Lost = false
		return nil, core.ErrRevoked
	case latest == nil && part.IsWhole():
		return nil, nil
	case latest == nil:
		return cm.commitResponse(ses, nil, part)
	case latest.stale && part.IsWhole():
		return nil, core.ErrRevoked // the consumer re-registered; the records are redelivered
	case !latest.received(core.CallerFrom(ctx).Conn):
		return nil, errNotReceived
	}
	rejected, err = cm.commitResponse(ses, &latest.Response, part)
	if part.IsWhole() {
		consumer.Lost = errors.Is(err, topology.ErrUnavailable) // the client will retry
	}
	return rejected, err
}

// commitResponse applies a commit request to r, which may be nil unless part is whole. The caller
// holds group.mu.
func (cm *committer) commitResponse(ses *session, r *deliveries.Response, part core.PartialCommit) (rejected []core.PartitionName, err error) {
	switch {
	case part.Check:
		return r.Revoked(), nil
	case len(part.Release) > 0:
		return nil, ses.deliveries.ReleaseFrom(part.Release)
	case !part.IsWhole():
		return nil, cm.commitPart(ses, r, part)
	}
	return cm.commitUpTo(ses, r, offsets.ByCommit)
}

// commitUpTo commits and closes the open responses up to last, in memory. The caller holds group.mu.
func (cm *committer) commitUpTo(ses *session, last *deliveries.Response, why offsets.Reason) (rejected []core.PartitionName, err error) {
	committed, rejected, err := ses.deliveries.Commit(last, why, func(w deliveries.Write) { cm.write(ses, w) })
	cm.metrics.committed(why, committed, len(rejected))
	return rejected, err
}

// commitPart commits part of the open responses up to last, in memory. The caller holds group.mu.
func (cm *committer) commitPart(ses *session, last *deliveries.Response, part core.PartialCommit) error {
	err := ses.deliveries.CommitPart(last, part, func(w deliveries.Write) { cm.write(ses, w) })
	if err == nil {
		cm.metrics.committed(offsets.ByCommit, len(part.Offsets)+len(part.Records), 0)
	}
	return err
}

// commitIfReceived commits the latest response in memory if the client is known to have it.
func (cm *committer) commitIfReceived(ses *session) {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	if latest := ses.latest(); latest.received(nil) {
		_, _ = cm.commitUpTo(ses, &latest.Response, offsets.ByPoll)
	}
}

// settleLatest is like commitIfReceived, but first waits briefly for the receipt. With durable set, it
// is a commit request, which fails if the receipt of a direct response is unconfirmed.
func (cm *committer) settleLatest(ctx context.Context, ses *session, durable bool) (rejected []string, _ error) {
	g := ses.group
	g.mu.Lock()
	if err := ses.awaitReceipt(ctx, ses.latest); err != nil {
		g.mu.Unlock()
		return nil, err
	}
	latest := ses.latest()
	isDirect, isReceived := latest.isDirect(), latest.received(nil)
	if isReceived && !durable {
		_, _ = cm.commitUpTo(ses, &latest.Response, offsets.ByPoll)
	}
	g.mu.Unlock()
	switch {
	case durable && isReceived:
		return cm.commit(ctx, ses, core.Ack{Kind: core.AckLast}, core.PartialCommit{})
	case durable && isDirect:
		return nil, errNotReceived
	}
	return nil, nil
}

// write passes a commit to the offset store, without flushing it. The caller holds group.mu.
func (cm *committer) write(ses *session, w deliveries.Write) {
	g := ses.group
	sub := g.subs[w.Topic]
	var l *offsets.Log
	if w.IsRetry {
		l = cm.settleRetry(sub, w.Partition, w.Offset)
	} else {
		entry := offsets.Entry{Offset: w.Offset, Version: w.Version, Timestamp: cm.cfg.Now().UnixMilli(), Reason: w.Reason, Member: ses.id, Epoch: g.epoch}
		l = cm.store.Set(sub.offsets, w.Partition, g.name, offsets.Change{Entry: entry})
	}
	if w.Success {
		l.CountSuccess(g.name)
	}
	if l != nil {
		ses.unflushed.add(l, w.PartitionName, w.Reason == offsets.ByCommit)
	}
}

// settleRetry settles a stored retry. It returns the partition's log, or nil if that is not loaded.
func (cm *committer) settleRetry(sub *subscription, p topology.Partition, offset topology.Offset) *offsets.Log {
	group := sub.group.name
	l := sub.offsets.Lookup(p)
	if l == nil {
		return nil
	}
	if r := l.Retry(group, offset); r != nil && !r.Done {
		l.CountSuccess(group)
		cm.takeOverImport(sub, l)
		cm.store.SettleRetry(l, group, r)
	}
	return l
}

// takeOverImport marks an imported offset as consumed here, because a link would otherwise undo the
// change to a retry that follows (M16). The caller holds group.mu.
func (cm *committer) takeOverImport(sub *subscription, l *offsets.Log) {
	group := sub.group.name
	entry, exists := l.Get(group)
	if !exists || entry.IsConsumed() {
		return
	}
	t, _ := cm.cfg.Topics.ByID(l.Source.Topic)
	if t.Import.Closed() {
		entry.Reason = offsets.ByCommit
		entry.Timestamp = cm.cfg.Now().UnixMilli()
		cm.store.Set(sub.offsets, l.Source.Partition, group, offsets.Change{Entry: entry})
	}
}

// isOlder reports whether id names a local poll before the latest one. The caller holds group.mu.
func (ses *session) isOlder(id string) bool {
	n := ses.deliveries.NumberOf(id)
	return n > 0 && n < ses.polls
}
