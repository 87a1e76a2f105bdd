package consuming

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// committer commits and nacks the records that this broker delivered. Every commit by a consumer
// passes checkHeld, and commitOffset then writes it to the offset store.
type committer struct {
	*env
	events eventAcker
}

// eventAcker translates the event ids of group streams into ordinary commits and nacks.
type eventAcker interface {
	ackEvent(ctx context.Context, ses *session, id string, part core.PartialCommit) error
	nackEvent(ctx context.Context, ses *session, n core.NackRequest) error
}

// commit commits the response that ack refers to, or part of it, and returns once that and the
// session's earlier commits are durable (D3). It returns the deliveries that ses no longer holds. If
// that is all of them, the error is core.ErrRevoked or a lease error.
//
// Other errors: core.ErrNotRegistered, core.ErrUnknownPoll, topology.ErrInvalid, and those of the
// Appender.
func (cm *committer) commit(ctx context.Context, ses *session, ack core.Ack, part core.PartialCommit) (rejected []delivery, err error) {
	if isEventID(ack.ID) {
		return nil, cm.events.ackEvent(ctx, ses, ack.ID, part)
	}
	g := ses.group
	g.mu.Lock()
	if ack.Kind == core.AckLast && ses.acksImplicitly(ctx) {
		if err := ses.awaitReceipt(ctx, &ses.latest); err != nil {
			g.mu.Unlock()
			return nil, err
		}
	}
	ses.unflushed.dropFinished()
	previous := ses.committed
	rejected, err = cm.commitInMemory(ctx, ses, ack, part)
	number := ses.committed
	isNewResponse := number != previous
	if isNewResponse {
		rejected = append(rejected, ses.unflushed.dropFailed(cm.store)...)
		ses.rejected = rejected
	}
	flushing := maps.Clone(ses.unflushed)
	logs := slices.Collect(maps.Keys(flushing))
	g.mu.Unlock()
	commitsNothing := part.Check || len(part.Release) > 0 // a failed flush is reported only once
	if err != nil || len(logs) == 0 || commitsNothing {
		return rejected, err
	}
	err = cm.store.Flush(ctx, logs)
	g.mu.Lock()
	defer g.mu.Unlock()
	if err != nil && isNewResponse && ses.committed == number {
		moved := ses.unflushed.dropMoved(flushing, cm.store)
		if len(moved) > 0 {
			rejected = append(rejected, moved...)
			ses.rejected = rejected
			err = nil
		}
	}
	if offsets.IsPermanent(err) {
		ses.lost, ses.committed = true, 0 // records will be redelivered, so a repeated commit must fail
	}
	ses.unflushed.flushed(logs, err)
	return rejected, err
}

// commitInMemory applies a commit without flushing it. The caller holds group.mu.
func (cm *committer) commitInMemory(ctx context.Context, ses *session, ack core.Ack, part core.PartialCommit) (rejected []delivery, err error) {
	a := ses.latest
	switch {
	case ack.Kind == core.AckID && part.IsWhole():
		a = ses.response(ack.ID)
	case ack.Kind == core.AckID:
		a = ses.responseContaining(ack.ID)
	}
	switch {
	case ses.closed:
		return nil, core.ErrNotRegistered
	case ack.Kind == core.AckNone:
		ses.releaseAll()
		return nil, nil
	case ses.lacksAck(ctx, ack) && part.IsWhole():
		return nil, errBareCommit
	case ses.lacksAck(ctx, ack):
		open := ses.responses()
		if len(open) == 0 {
			return nil, errNothingUnacked
		}
		return nil, cm.commitPartial(ses, open[len(open)-1], part)
	case ack.Kind == core.AckID && a == nil:
		switch n := ses.numberOf(ack.ID); {
		case n > 0 && n == ses.committed:
			return ses.rejected, nil
		case n > 0 && n == ses.empty:
			return nil, nil
		case ses.isOlder(ack.ID):
			return nil, core.ErrStalePoll
		}
		return nil, core.ErrUnknownPoll
	case ack.Kind == core.AckLast && a != nil && a.stale && part.IsWhole():
		return nil, core.ErrRevoked // the consumer re-registered; the records are redelivered
	case ack.Kind == core.AckLast && a != nil && !a.received(core.CallerFrom(ctx).Conn):
		return nil, errNotReceived
	case ses.lost && a == nil:
		ses.lost = false
		return nil, core.ErrRevoked
	case part.Check:
		return cm.revokedIn(ses, a), nil
	case len(part.Release) > 0:
		return nil, ses.releaseFrom(part.Release)
	case !part.IsWhole():
		return nil, cm.commitPartial(ses, a, part)
	case a == nil:
		return nil, nil
	}
	rejected, err = cm.commitResponses(ses, a, offsets.ByCommit)
	ses.lost = ack.Kind == core.AckLast && errors.Is(err, topology.ErrUnavailable) // the client will retry
	return rejected, err
}

// commitResponses commits the open responses of ses up to a, in memory, and closes them. It returns the
// deliveries that ses no longer holds, and an error if that is all of them. The caller holds
// group.mu.
func (cm *committer) commitResponses(ses *session, a *response, why offsets.Reason) (rejected []delivery, err error) {
	list := ses.responses()
	n := slices.Index(list, a) + 1
	if n == 0 {
		return nil, nil
	}
	ses.closeOldest(n)
	var last error
	done := 0
	for _, a := range list[:n] {
		for i := range a.deliveries {
			d := &a.deliveries[i]
			if d.shortened && d.to <= d.cursor.committed { // the next owner may have taken over
				done++
				continue
			}
			if err := cm.checkHeld(d, ses); err != nil {
				d.rewind()
				rejected, last = append(rejected, *d), err
				continue
			}
			cm.commitOffset(ses, d, d.to, why)
			done++
		}
	}
	cm.metrics.committed(why, done, len(rejected))
	if done == 0 {
		return rejected, last
	}
	ses.committed, ses.rejected = a.number, rejected
	return rejected, nil
}

// commitPartial atomically commits part of the open responses up to last. The rest stays open. The
// caller holds group.mu.
func (cm *committer) commitPartial(ses *session, last *response, part core.PartialCommit) error {
	list := ses.responses()
	open := byPartition(list[:slices.Index(list, last)+1])
	if len(open) == 0 {
		return errNothingUnacked
	}
	var again []*delivery // retries to commit
	for _, p := range part.Records {
		d := last.retryAt(&p)
		if d == nil {
			return ses.notDeliveredError(&p)
		}
		if err := cm.checkHeld(d, ses); err != nil {
			return err
		}
		again = append(again, d)
	}
	for _, p := range part.Offsets {
		at := open[topicPartition{p.Topic, p.Partition}]
		if at != nil && part.Records != nil {
			at.retried = nil
		}
		if at == nil || len(at.all()) == 0 {
			return ses.notDeliveredError(&p)
		}
		for _, d := range at.all() {
			if err := cm.checkHeld(d, ses); err != nil {
				return err
			}
		}
		if from, to := at.bounds(); p.Offset < from || p.Offset > to {
			return fmt.Errorf("%w commit: offset %d of %s/%d is outside the delivered range, %d to %d",
				topology.ErrInvalid, p.Offset, p.Topic, p.Partition, from, to)
		}
		for _, d := range at.retried {
			if d.to <= p.Offset {
				again = append(again, d)
			}
		}
	}
	for _, d := range again {
		cm.commitOffset(ses, d, d.to, offsets.ByCommit)
	}
	for _, p := range part.Offsets {
		if d := open[topicPartition{p.Topic, p.Partition}].run; d != nil && p.Offset >= d.cursor.committed {
			cm.commitOffset(ses, d, min(p.Offset, d.to), offsets.ByCommit)
		}
	}
	cm.metrics.committed(offsets.ByCommit, len(part.Offsets)+len(part.Records), 0)
	return nil
}

// commitOffset commits d up to offset. Only a reset can move the offset backwards. The caller holds
// group.mu and has called checkHeld.
func (cm *committer) commitOffset(ses *session, d *delivery, offset topology.Offset, why offsets.Reason) {
	if d.retry != nil {
		cm.commitRetry(ses, d, why)
		return
	}
	if offset <= d.cursor.committed && d.cursor.stored && why != offsets.ByReset {
		return
	}
	d.sub.commitTo(d.partition, d.cursor, offset)
	l := cm.store.Set(d.sub.offsets, d.partition, ses.group.name, offsets.Change{Entry: offsets.Entry{
		Offset: offset, Version: d.version, Timestamp: cm.cfg.Now().UnixMilli(), Reason: why, Member: ses.id,
	}})
	if _, failed := d.nacked[offset-1]; len(d.nacked) < d.records && (offset == d.to || !failed) {
		l.CountSuccess(ses.group.name)
	}
	ses.unflushed.add(l, d, why == offsets.ByCommit)
}

// checkHeld returns nil if ses may still commit d (D2). core.ErrRevoked is final: the records were
// released, their handover has timed out, or the leader or generation is new, and they will be redelivered.
// topology.ErrUnavailable means that this broker has no lease now, or that a transaction holds earlier
// records (H1). The caller holds group.mu.
func (cm *committer) checkHeld(d *delivery, ses *session) error {
	sub := d.sub
	if ses.closed || !d.isCurrent() {
		return core.ErrRevoked
	}
	v, err := cm.cluster.Lease.Serve(d.start)
	if errors.Is(err, clusterview.ErrLeaseRenewing) {
		err = nil // the offset log fences the commit, and a rejection would cause duplicates
	}
	switch {
	case errors.Is(err, topology.ErrNotLeader), err == nil && v != d.cursor.version:
		return fmt.Errorf("%w (the leader of %s/%d changed; its records will be redelivered)", core.ErrRevoked, sub.name, d.partition)
	case err != nil:
		return fmt.Errorf("commit %s/%d: %w", sub.name, d.partition, err)
	case sub.hold(d.partition) != nil:
		return errPartitionHeld
	}
	return nil
}

// revokedIn returns the deliveries of a that ses can no longer commit, as after a seek. The caller
// holds group.mu.
func (cm *committer) revokedIn(ses *session, a *response) (revoked []delivery) {
	for _, d := range a.deliveries {
		err := cm.checkHeld(&d, ses)
		if errors.Is(err, core.ErrRevoked) && !d.shortened {
			revoked = append(revoked, d)
		}
	}
	return revoked
}

// commitRetry settles the retry in d unless it was nacked again. The caller holds group.mu and has
// called checkHeld.
func (cm *committer) commitRetry(ses *session, d *delivery, why offsets.Reason) {
	offset := d.to - 1
	if !d.isRetryInFlight() {
		return // nacked since, and possibly redelivered
	}
	delete(d.cursor.retries, offset)
	d.sub.moveTo(d.partition, d.cursor, d.cursor.next)
	l := d.sub.offsets.Lookup(d.partition)
	if l == nil {
		return
	}
	if r := l.Retry(ses.group.name, offset); r != nil && !r.Done {
		l.CountSuccess(ses.group.name)
		cm.takeOverImport(l, d)
		cm.store.SettleRetry(l, ses.group.name, r)
	}
	ses.unflushed.add(l, d, why == offsets.ByCommit)
}

// takeOverImport marks an imported offset as consumed here, because a link would otherwise undo the
// change to a retry that follows (M16). The caller holds group.mu.
func (cm *committer) takeOverImport(l *offsets.Log, d *delivery) {
	group := d.sub.group.name
	entry, exists := l.Get(group)
	if !exists || entry.IsConsumed() {
		return
	}
	t, _ := cm.cfg.Topics.ByID(l.Source.Topic)
	if t.Import.Closed() {
		entry.Reason = offsets.ByCommit
		entry.Timestamp = cm.cfg.Now().UnixMilli()
		cm.store.Set(d.sub.offsets, d.partition, group, offsets.Change{Entry: entry})
	}
}

// storeCursor stores the committed offset of c if the group has none on p, because every retry needs
// one beside it. The caller holds group.mu.
func (cm *committer) storeCursor(sub *subscription, p topology.Partition, c *cursor) {
	if !c.stored {
		c.stored = true
		cm.store.Set(sub.offsets, p, sub.group.name, offsets.Change{Entry: offsets.Entry{
			Offset: c.committed, Timestamp: cm.cfg.Now().UnixMilli(), Reason: offsets.ByRegister,
		}})
	}
}

// recordAck records which broker forwarded the latest ack. The caller holds group.mu.
func (cm *committer) recordAck(ctx context.Context, ses *session) {
	ses.ackedBy, ses.ackedAt = peerOf(ctx), cm.cfg.Now()
}

// errNothingUnacked means that a commit names offsets, but all deliveries were already committed or
// released, for example after an idle timeout.
var errNothingUnacked = fmt.Errorf("%w: this consumer has no unacknowledged records", core.ErrUnknownPoll)

// isOlder reports whether id names a local poll before the latest one. The caller holds group.mu.
func (ses *session) isOlder(id string) bool {
	n := ses.numberOf(id)
	return n > 0 && n < ses.polls
}

// notDeliveredError returns the error for a commit on a partition without open deliveries.
func (ses *session) notDeliveredError(p *core.PartitionOffset) error {
	if slices.Contains(ses.topics, p.Topic) { // released, for example by a rebalance
		return fmt.Errorf("%w: this consumer has no unacknowledged records on %s/%d", core.ErrUnknownPoll, p.Topic, p.Partition)
	}
	return fmt.Errorf("%w commit: this consumer is not registered for topic %.250q", topology.ErrInvalid, p.Topic)
}

// retryAt returns the redelivery of record p in a, or nil.
func (a *response) retryAt(p *core.PartitionOffset) *delivery {
	for i := range a.deliveries {
		if d := &a.deliveries[i]; d.retry != nil && d.to-1 == p.Offset && d.partition == p.Partition && d.sub.name == p.Topic {
			return d
		}
	}
	return nil
}

type topicPartition struct {
	topic     string
	partition topology.Partition
}

// partitionDeliveries holds the open deliveries of one partition.
type partitionDeliveries struct {
	run     *delivery   // nil when there are only retries
	retried []*delivery // one record each
}

func (o *partitionDeliveries) all() []*delivery {
	if o.run == nil {
		return o.retried
	}
	return append(slices.Clone(o.retried), o.run)
}

// bounds returns the inclusive range of offsets that a commit may name.
func (o *partitionDeliveries) bounds() (from, to topology.Offset) {
	from, to = math.MaxInt64, 0
	if o.run != nil {
		from, to = o.run.cursor.committed, o.run.to
	}
	for _, d := range o.retried {
		from, to = min(from, d.to), max(to, d.to)
	}
	return from, to
}

// partitionNames formats each delivery as topic/partition.
func partitionNames(list []delivery) []string {
	out := make([]string, 0, len(list))
	for i := range list {
		out = append(out, fmt.Sprintf("%s/%d", list[i].sub.name, list[i].partition))
	}
	return out
}
