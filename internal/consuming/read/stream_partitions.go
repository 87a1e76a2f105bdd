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

// A stream without a group reads each partition locally until it runs out of local records. It then
// switches to the leader, where new records are visible first.

// partitionStream is the state of a stream without a group.
type partitionStream struct {
	st  *Stream
	all bool // see core.StreamRequest.AllPartitions

	mu      sync.Mutex
	id      core.StreamPosition                // under mu
	scratch []byte                             // under mu
	sources []topology.Ordinal                 // under mu: source broker for each of id.Partitions
	running map[topology.Ordinal]chan struct{} // under mu: signaled when the partitions of that readLoop change
	recheck chan struct{}                      // signaled to recompute sources
}

// loops runs a readLoop for each source broker until ctx ends.
func (f *partitionStream) loops(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	tick := time.NewTicker(StreamCheckInterval)
	defer tick.Stop()
	for {
		for _, o := range f.assign() {
			changed := make(chan struct{}, 1)
			f.mu.Lock()
			f.running[o] = changed
			f.mu.Unlock()
			running.Go(func() { f.readLoop(ctx, o, changed) })
		}
		select {
		case <-f.recheck:
		case <-tick.C:
			if !f.st.TopicExists() {
				f.st.Finish(EndTopic)
			} else if f.all {
				f.addPartitions()
			}
		case <-ctx.Done():
			return
		}
	}
}

// assign selects the source of each partition. It notifies the affected loops and returns the
// brokers that need a new one.
func (f *partitionStream) assign() (start []topology.Ordinal) {
	s, t := f.st.s, &f.st.Topic
	f.mu.Lock()
	defer f.mu.Unlock()
	changed := map[topology.Ordinal]bool{}
	if len(f.running) == 0 {
		changed[s.cluster.Self] = true
	}
	for i := range f.id.Partitions {
		p := &f.id.Partitions[i]
		o := f.sources[i]
		if log := t.Log(p.Partition); o == s.cluster.Self && s.cluster.Logs.Info(log).HighWatermark > p.Next && !s.isBelowCopy(log, p.Next) {
			continue // local records remain
		}
		if to, err := s.sourceOf(t, p.Partition); err == nil && to != o {
			changed[o], changed[to] = true, true
			f.sources[i] = to
		}
	}
	for o := range changed {
		if loop := f.running[o]; loop != nil {
			wait.Signal(loop)
		} else {
			start = append(start, o)
		}
	}
	return start
}

// part returns the positions of the partitions that are read from o.
func (f *partitionStream) part(o topology.Ordinal) core.StreamPosition {
	f.mu.Lock()
	defer f.mu.Unlock()
	id := core.StreamPosition{Topic: f.id.Topic}
	for i, src := range f.sources {
		if src == o {
			id.Partitions = append(id.Partitions, f.id.Partitions[i])
		}
	}
	return id
}

// readLoop reads from broker o until ctx ends.
func (f *partitionStream) readLoop(ctx context.Context, o topology.Ordinal, changed <-chan struct{}) {
	for turn := 0; ctx.Err() == nil; turn++ {
		var err error
		if o == f.st.s.cluster.Self {
			err = f.readLocal(ctx, changed, turn)
		} else {
			err = f.readPeer(ctx, o, changed)
		}
		if err != nil {
			wait.Sleep(ctx, StreamRetryDelay)
		}
	}
}

// readLocal delivers one batch of local events, waiting for it if necessary.
func (f *partitionStream) readLocal(ctx context.Context, changed <-chan struct{}, turn int) error {
	s, t := f.st.s, &f.st.Topic
	wake, stop := s.Reader.WatchTopic(t.ID)
	defer stop()
	for {
		part := f.part(s.cluster.Self)
		b, err := s.readLocal(ctx, t, f.st.Encoding, part.Partitions, StreamBatch, turn)
		if b != nil {
			f.st.Deliver(ctx, b.Bytes)
			b.Release()
		}
		f.caughtUp()
		if b != nil {
			return nil
		}
		if err != nil {
			return err
		}
		select {
		case <-wake:
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// caughtUp triggers assign, which moves exhausted partitions to their leaders.
func (f *partitionStream) caughtUp() {
	if len(f.st.s.cluster.Peers.Live()) > 0 {
		wait.Signal(f.recheck)
	}
}

// readPeer long-polls broker o and delivers the events. It returns early if its partitions change.
func (f *partitionStream) readPeer(ctx context.Context, o topology.Ordinal, changed <-chan struct{}) error {
	s := f.st.s
	part := f.part(o)
	if len(part.Partitions) == 0 {
		select {
		case <-changed:
		case <-ctx.Done():
		}
		return nil
	}
	request, cancel := context.WithCancel(ctx)
	defer cancel()
	result := make(chan error, 1)
	var events []byte
	var mem *fetch.Reservation
	defer func() { mem.Release() }()
	go func() {
		var err error
		r := core.EventsRequest{FetchLimits: core.FetchLimits{Wait: StreamWait, MaxBytes: StreamBatch}, Topic: f.st.Topic, Partitions: part.Partitions, Encoding: f.st.Encoding}
		mem, err = s.WithBudget(request, &r.FetchLimits, func(ctx context.Context, reserve func(int) error) (_ int, err error) {
			events, err = s.cfg.Forwarder.FetchEvents(ctx, o, r, reserve)
			return len(events), err
		})
		result <- err
	}()
	select {
	case err := <-result:
		if err != nil {
			return err
		}
	case <-changed:
		cancel()
		<-result
		return nil
	case <-ctx.Done():
		<-result
		return nil
	}
	if len(events) > 0 {
		f.st.Deliver(ctx, events)
	}
	return nil
}

// Take implements Tracker.
func (f *partitionStream) Take(it core.Event) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	i, ok := f.id.Find(it.Partition)
	if !ok || it.Offset < f.id.Partitions[i].Next {
		return false
	}
	f.id.Partitions[i].Next = it.Offset + 1
	return true
}

// Moved implements Tracker.
func (f *partitionStream) Moved(p topology.Partition, next topology.Offset) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if i, ok := f.id.Find(p); ok {
		f.id.Partitions[i].Next = next
	}
}

// AppendID implements Tracker.
func (f *partitionStream) AppendID(b []byte) []byte {
	f.mu.Lock()
	defer f.mu.Unlock()
	b, f.scratch = f.id.Append(b, f.scratch)
	return b
}

// Stream implements core.Streams for a request without a group.
func (s *Service) Stream(ctx context.Context, c core.Caller, q core.StreamRequest, sink core.StreamSink) error {
	ctx = core.WithCaller(ctx, c)
	if err := s.findStreamPartitions(ctx, &q); err != nil {
		return err
	}
	st, err := s.OpenStream(c, &q, sink)
	if err != nil {
		return err
	}
	defer st.ReleaseSlot()
	positions, err := s.startOffsets(ctx, &st.Topic, &q)
	if err != nil {
		return err
	}
	f := &partitionStream{st: st, all: q.AllPartitions, id: core.StreamPosition{Topic: core.TopicPrefix(st.Topic.ID), Partitions: positions}, running: map[topology.Ordinal]chan struct{}{}, recheck: make(chan struct{}, 1)}
	f.sources = make([]topology.Ordinal, len(positions))
	for i := range f.sources {
		f.sources[i] = s.cluster.Self
	}
	st.CountEnd(st.Run(ctx, f, false, f.loops))
	return nil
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
	for _, p := range positions {
		log := t.Log(p.Partition)
		if p.Next >= s.cluster.Logs.Info(log).HighWatermark {
			continue
		}
		start, err := s.cluster.LogStart(ctx, t, p.Partition)
		if err != nil {
			return err
		}
		if start > max(p.Next, s.cluster.Logs.Info(log).Start) {
			return fmt.Errorf("%w: this broker has not applied the start of partition %d yet", topology.ErrUnavailable, p.Partition)
		}
	}
	return nil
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
	return s.Reader.ReadEvents(ctx, t, e, ready, maxBytes, func(p topology.Partition) bool { return s.cluster.Leads(*t, p) })
}

// addPartitions extends a stream of all partitions if the topic has grown.
func (f *partitionStream) addPartitions() {
	s := f.st.s
	t, _ := s.cluster.Topics.ByID(f.st.Topic.ID)
	if t.Partitions > s.cfg.Streams.Partitions {
		f.st.Finish(EndError) // the reconnect is rejected with the limit
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for p := len(f.id.Partitions); p < t.Partitions; p++ {
		f.id.Partitions = append(f.id.Partitions, core.PartitionPosition{Partition: topology.Partition(p)})
		f.sources = append(f.sources, s.cluster.Self)
		wait.Signal(f.running[s.cluster.Self])
	}
}
