package read

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Stream implements core.Streams for a request without a group.
func (s *Service) Stream(ctx context.Context, c core.Caller, q *core.StreamRequest, sink core.StreamSink) error {
	ctx = core.WithCaller(ctx, c)
	if err := s.findStreamPartitions(ctx, q); err != nil {
		return err
	}
	v, err := s.visitors.enter(c)
	if err != nil {
		return err
	}
	defer v.exit()
	st, err := s.OpenStream(c, q, sink)
	if err != nil {
		return err
	}
	defer st.ReleaseSlot()
	var positions []core.PartitionPosition
	err = v.inTurn(ctx, func() (err error) { // a start at a time searches the logs
		positions, err = s.startOffsets(ctx, &st.Topic, q)
		return err
	})
	if err != nil {
		return err
	}
	ps := &partitionStream{st: st, member: s.enterShared(st, q)}
	ps.member.writeOrWake = ps.writeOrWake
	defer s.exitShared(ps.member)
	ps.partitionReader = &partitionReader{
		s: s, topic: &st.Topic, encoding: q.Encoding, all: q.AllPartitions, sink: st, visitor: v,
		id: core.StreamPosition{Topic: core.TopicPrefix(st.Topic.ID), Partitions: positions}, checked: ps.member.wake,
	}
	st.CountEnd(st.serve(ctx, ps, false, func() string { return ps.run(ctx) }))
	return nil
}

// partitionStream is a stream without a group. Only the holder of Stream.writing uses it.
type partitionStream struct {
	*partitionReader // holds the stream's position; its loops run only in readAlone

	st     *Stream
	member *member
	isIdle bool  // it has joined its shared reader, and written all that it took from its queue
	err    error // of a shared reader's writer; it ends the stream
}

// run alternates between the stream's own reader and its shared reader, and returns why the stream ended.
func (ps *partitionStream) run(ctx context.Context) (why string) {
	for _, growth := range ps.topic.Boundaries() {
		why = ps.readUntil(ctx, growth)
		if why != "" {
			return why
		}
	}
	for why == "" {
		why = ps.readAlone(ctx)
		if why == "" {
			why = ps.follow(ctx)
		}
	}
	return why
}

// readUntil writes the records from before a growth, and no others. A key that has moved would otherwise
// show its later records first (T9).
func (ps *partitionStream) readUntil(ctx context.Context, growth topology.Boundary) (why string) {
	ps.until = &growth
	defer func() { ps.until = nil }()
	if ps.isAtBoundary() {
		return ""
	}
	stop := start(ctx, ps.catchUp)
	defer stop()
	for why == "" && !ps.isAtBoundary() && ps.topicKeeps(growth) {
		why = ps.st.step(ctx, ps.member.wake)
	}
	return why
}

// topicKeeps reports whether the topic still has a boundary as it is. An operator may turn key order off,
// and a failover may lower the boundary.
func (ps *partitionStream) topicKeeps(growth topology.Boundary) bool {
	current, _ := ps.s.cluster.Topics.ByID(ps.topic.ID)
	return slices.ContainsFunc(current.Boundaries(), func(b topology.Boundary) bool { return slices.Equal(b.Ends, growth.Ends) })
}

// readAlone runs the stream's own reader until the stream ends or can join its shared reader.
func (ps *partitionStream) readAlone(ctx context.Context) (why string) {
	if ps.member.tryJoin(ps.position()) {
		return ""
	}
	stop := start(ctx, ps.catchUp)
	defer stop()
	for {
		why = ps.st.step(ctx, ps.member.wake)
		if why != "" || ps.member.tryJoin(ps.position()) {
			return why
		}
	}
}

// catchUp runs the stream's own reader, once it is among the next few of its shared reader to start. After a
// restart, thousands of streams are slightly behind. Started together, their long polls would keep the
// brokers too busy for any to catch up.
func (ps *partitionStream) catchUp(ctx context.Context) {
	starting := ps.member.shared.starting
	select {
	case starting <- struct{}{}:
	case <-ctx.Done():
		return
	}
	release := sync.OnceFunc(func() { <-starting })
	defer release()
	timeout := time.AfterFunc(startingTime, release)
	defer timeout.Stop()
	ps.loops(ctx)
}

// follow writes the events that the shared reader queues, until the stream ends or the shared reader drops it.
func (ps *partitionStream) follow(ctx context.Context) (why string) {
	ps.s.metrics.sharedStreams.Inc()
	defer ps.s.metrics.sharedStreams.Dec()
	for why == "" {
		queue, isDropped := ps.member.takeQueue()
		if isDropped {
			ps.advance(ps.member.resumePosition())
			return ""
		}
		if err := ps.writeQueue(queue); err != nil {
			return writeFailureReason(ctx, err)
		}
		ps.isIdle = true
		why = ps.st.step(ctx, ps.member.wake)
		ps.isIdle = false
		if ps.err != nil {
			return writeFailureReason(ctx, ps.err)
		}
	}
	return why
}

// writeOrWake lets a shared reader's writer send the queue of an idle stream. Any other stream is woken instead.
func (ps *partitionStream) writeOrWake() {
	if !ps.st.writing.TryLock() {
		wait.Signal(ps.member.wake)
		return
	}
	defer ps.st.writing.Unlock()
	if ps.isIdle {
		ps.isIdle = false
		queue, _ := ps.member.takeQueue() // a drop has emptied it, and woken the stream
		ps.err = ps.writeQueue(queue)
		ps.isIdle = ps.err == nil
	}
	if !ps.isIdle {
		wait.Signal(ps.member.wake)
	}
}

// writeQueue writes and flushes the deliveries. It releases all of them, also after an error.
func (ps *partitionStream) writeQueue(queue []*delivery) (err error) {
	for i, d := range queue {
		if err == nil {
			ps.advance(d.from)
			err = ps.st.write(d.events)
		}
		queue[i] = nil
		ps.member.shared.release(d)
	}
	if err != nil || len(queue) == 0 {
		return err
	}
	return ps.st.out.Flush()
}

// AppendID implements Tracker. The id of a heartbeat passes the records that the shared reader has found not to match.
func (ps *partitionStream) AppendID(b []byte) []byte {
	if ps.isIdle {
		ps.advance(ps.member.resumePosition())
	}
	return ps.partitionReader.AppendID(b)
}

// findStreamPartitions updates q.Topic until it has the partitions that q names. A stream of all
// partitions names those of its resumed position: one that it added later would start over.
func (s *Service) findStreamPartitions(ctx context.Context, q *core.StreamRequest) error {
	if !q.AllPartitions || q.Resume == nil {
		return s.findPartitions(ctx, &q.Topic, q.Partitions...)
	}
	for _, position := range q.Resume.Partitions {
		err := s.findPartitions(ctx, &q.Topic, position.Partition)
		if errors.Is(err, topology.ErrInvalid) {
			break // the stream ignores positions in partitions that it does not read
		}
		if err != nil {
			return err
		}
	}
	for p := len(q.Partitions); p < q.Topic.Partitions; p++ {
		q.Partitions = append(q.Partitions, topology.Partition(p))
	}
	return nil
}

// startOffsets returns the first offset to read in each partition.
func (s *Service) startOffsets(ctx context.Context, t *topology.Topic, q *core.StreamRequest) ([]core.PartitionPosition, error) {
	positions := make([]core.PartitionPosition, 0, len(q.Partitions))
	var open []topology.Partition
	for _, p := range q.Partitions {
		if q.Resume != nil {
			if i, ok := q.Resume.Find(p); ok {
				positions = append(positions, q.Resume.Partitions[i])
				continue
			}
			if q.AllPartitions && t.InitialPartitions != 0 && int(p) >= t.InitialPartitions { // added since
				positions = append(positions, core.PartitionPosition{Partition: p})
				continue
			}
		}
		open = append(open, p)
	}
	for until := time.Now().Add(streamOpenTimeout); ; {
		found, err := s.resolveOffsets(ctx, t, open, &q.Start)
		if err == nil {
			err = s.checkResumed(ctx, t, positions)
		}
		if err == nil {
			positions = append(positions, found...)
			break
		}
		if !errors.Is(err, topology.ErrUnavailable) || time.Now().After(until) || !wait.Sleep(ctx, StreamRetryDelay) {
			return nil, fmt.Errorf("stream of %s: %w", t.Name, err)
		}
	}
	slices.SortFunc(positions, func(a, b core.PartitionPosition) int { return int(a.Partition) - int(b.Partition) })
	return positions, nil
}

// checkResumed fails while this broker would deliver records that were deleted without its knowledge.
func (s *Service) checkResumed(ctx context.Context, t *topology.Topic, positions []core.PartitionPosition) error {
	since := s.startQueries.Load()
	for _, p := range positions {
		log := t.Log(p.Partition)
		if p.Next >= s.cluster.Logs.Info(log).HighWatermark {
			continue
		}
		start, err := s.sharedLogStart(ctx, t, p.Partition, since)
		if err != nil {
			return err
		}
		if start > max(p.Next, s.cluster.Logs.Info(log).Start) {
			return fmt.Errorf("%w: this broker has not applied the start of partition %d yet", topology.ErrUnavailable, p.Partition)
		}
	}
	return nil
}

// sharedLogStart is LogStart, but streams that resume at the same time share a query of the replicas.
// A result counts only if its query began after Service.startQueries had the value since (P12).
func (s *Service) sharedLogStart(ctx context.Context, t *topology.Topic, p topology.Partition, since uint64) (topology.Offset, error) {
	type query struct {
		number uint64
		start  topology.Offset
	}
	for ctx.Err() == nil {
		result, err, _ := s.startQuery.Do(fmt.Sprint(t.ID, p), func() (_ any, err error) {
			q := query{number: s.startQueries.Add(1)}
			q.start, err = s.cluster.LogStart(context.WithoutCancel(ctx), t, p) // it has its own timeouts
			return q, err
		})
		if q := result.(query); q.number > since {
			return q.start, err
		}
	}
	return 0, ctx.Err()
}

// resolveOffsets resolves from at the source broker of each partition.
func (s *Service) resolveOffsets(ctx context.Context, t *topology.Topic, list []topology.Partition, from *core.Start) ([]core.PartitionPosition, error) {
	byPeer := map[topology.Ordinal][]topology.Partition{}
	for _, p := range list {
		o, err := s.sourceOf(t, p)
		if err != nil {
			return nil, err
		}
		byPeer[o] = append(byPeer[o], p)
	}
	var out []core.PartitionPosition
	for o, part := range byPeer {
		var positions []core.PartitionPosition
		var err error
		if o == s.cluster.Self {
			positions, err = s.ListOffsets(ctx, core.CallerFrom(ctx), *t, part, *from)
		} else {
			call, cancel := context.WithTimeout(ctx, ForwardGrace)
			positions, err = s.cfg.Forwarder.ListOffsets(call, o, *t, part, *from)
			cancel()
		}
		if err != nil {
			return nil, err
		}
		out = append(out, positions...)
	}
	return out, nil
}

// sourceOf returns the live leader of p, or else this broker if it has records of p.
func (s *Service) sourceOf(t *topology.Topic, p topology.Partition) (topology.Ordinal, error) {
	if leader, err := s.cluster.Leaders.Leader(t.PartitionToken(p)); err == nil && s.cluster.IsUp(leader) {
		return leader, nil
	}
	if s.cluster.Logs.Info(t.Log(p)).End > 0 {
		return s.cluster.Self, nil
	}
	return 0, fmt.Errorf("%w: partition %d of topic %q has no live leader", topology.ErrUnavailable, p, t.Name)
}

// FetchEvents implements core.Streams.
func (s *Service) FetchEvents(ctx context.Context, c core.Caller, r core.EventsRequest, respond core.Responder[core.Payload]) error {
	ctx = core.WithCaller(ctx, c)
	r.Clamp(core.FetchLimits{Wait: StreamWait, MaxBytes: StreamBatch})
	t := &r.Topic
	for _, position := range r.Partitions {
		if err := s.findPartitions(ctx, t, position.Partition); err != nil {
			return err
		}
	}
	wake, stop := s.Reader.WatchTopic(t.ID)
	defer stop()
	timeout := time.NewTimer(r.Wait)
	defer timeout.Stop()
	for {
		b, err := s.readLocal(ctx, t, r.Encoding, r.Partitions, r.MaxBytes, int(s.rotation.Add(1)))
		if b != nil {
			defer b.Release()
			s.Responded(respond(new(b.Payload())))
			return nil
		}
		if err != nil {
			return fmt.Errorf("stream of %s: %w", t.Name, err)
		}
		select {
		case <-wake:
			continue
		case <-timeout.C:
		case <-core.CallerFrom(ctx).Draining:
		case <-ctx.Done():
		}
		s.Responded(respond(&core.Payload{}))
		return nil
	}
}

// readLocal reads about maxBytes of events from positions; turn rotates the first partition. The
// response is nil if there are none; otherwise the caller must release it, even after an error.
func (s *Service) readLocal(ctx context.Context, t *topology.Topic, e core.Encoding, positions []core.PartitionPosition, maxBytes, turn int) (b *fetch.Response, err error) {
	var ready []core.PartitionPosition
	now := time.Now()
	for i := range positions {
		p := positions[(i+turn)%len(positions)]
		info := s.cluster.Logs.Info(t.Log(p.Partition))
		if p.Next < info.HighWatermark {
			if p.Next < s.Reader.EstimateBounds(ctx, t.Log(p.Partition), info).Stable {
				ready = append(ready, p)
			}
		} else if p.Next > info.End && s.cluster.HoldsLease(t, p.Partition) {
			if info, err := s.cluster.ConfirmedInfo(ctx, t, p.Partition, now); err == nil && p.Next > info.End {
				ready = append(ready, p)
			}
		}
	}
	if len(ready) == 0 {
		return nil, nil
	}
	// The logs of a deleted topic look empty, which must not be reported as skipped records.
	leads := func(p topology.Partition) bool { return s.cluster.Leads(*t, p) && s.topicExists(t) }
	return s.Reader.ReadEvents(ctx, t, e, ready, maxBytes, leads)
}
