package producing

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/dedup"
)

// A batch is placed if a broker or the Go producer chose its partition, and then carries the partition
// count that was used. The leader of a topic that keeps key order checks each placed batch (T8):
//
//  1. A generation first learns the topic's current state from the leader of its name. It thus knows
//     every growth for which a predecessor may have reported an end.
//  2. Once this broker or a predecessor may have reported an end, the batch is rejected with errPaused
//     until that growth is over.
//  3. Unless it is a duplicate, a batch with an earlier count is rejected with errGrown. Counts only rise,
//     so no other attempt of it can be stored later.
//
// The sender then places the records again (growth_retry.go). A pipeline does not retry them, because
// that would delay the range's other topics, and the growth itself. It does wait for step 1, unless
// that delays a write to the topic log (yieldToTopicLog).

// errPaused means that a leader does not accept placed records now.
var errPaused = fmt.Errorf("%w: the topic keeps key order, and is getting more partitions or its state cannot be confirmed", topology.ErrUnavailable)

// errUnconfirmed means that step 1 is in progress.
var errUnconfirmed = fmt.Errorf("%w: the leader is confirming the state of the topic, which keeps key order", dedup.ErrBehind)

const (
	// refreshInterval separates the requests for the state of a topic that is growing or unreachable.
	refreshInterval = 50 * time.Millisecond
	// maxConfirmed bounds the generations that a topic remembers. Forgetting one only repeats step 1.
	maxConfirmed = 4096
)

// fence holds this broker's state for the topics that keep key order. It is safe for concurrent use.
type fence struct {
	topics Topics
	tasks  *tasks

	mu   sync.Mutex
	byID map[uuid.UUID]*fencedTopic
}

// fencedTopic is guarded by fence.mu. Its refreshes are numbered from 1, and run one at a time.
type fencedTopic struct {
	id     uuid.UUID
	name   string
	closed int // the latest attempt at a growth to which step 2 applies

	needs     map[topology.GenerationID]int // the first refresh that began within each generation
	newest    int                           // the highest of needs
	started   int
	wanted    int
	succeeded int
	running   bool
	failing   bool // the latest refresh has failed
}

// of returns the state of t. f.mu must be held.
func (f *fence) of(t *topology.Topic) *fencedTopic {
	ft := f.byID[t.ID]
	if ft == nil {
		ft = &fencedTopic{id: t.ID, name: t.Name, needs: map[topology.GenerationID]int{}}
		f.byID[t.ID] = ft
	}
	return ft
}

// admit runs steps 1 and 2 for a batch that was placed with that many partitions. It updates t for step 3.
// It returns errUnconfirmed or errPaused.
func (f *fence) admit(t *topology.Topic, gen topology.GenerationID, placedWith int) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	ft := f.of(t)
	if ft.needs[gen] == 0 {
		if len(ft.needs) >= maxConfirmed {
			clear(ft.needs)
		}
		ft.newest = ft.started + 1
		ft.needs[gen] = ft.newest
	}
	if ft.succeeded < ft.needs[gen] {
		f.want(ft, ft.needs[gen])
		if ft.failing {
			return errPaused
		}
		return errUnconfirmed
	}
	if now, _ := f.topics.Lookup(t.Name); now.ID == t.ID { // t may be older than the refresh
		*t = now
	}
	isClosed := t.IsGrowing() && ft.closed >= t.KeyOrder.Attempt
	if isClosed || placedWith > t.Partitions {
		f.want(ft, ft.started+1) // this broker may have missed the end of the growth
		return errPaused
	}
	return nil
}

// refresh updates this broker's view of t in the background.
func (f *fence) refresh(t *topology.Topic) {
	f.mu.Lock()
	defer f.mu.Unlock()
	ft := f.of(t)
	f.want(ft, ft.started+1)
}

// want makes sure that a refresh with at least the given number runs. f.mu must be held.
func (f *fence) want(ft *fencedTopic, number int) {
	if !ft.running {
		number = ft.started + 1
		ft.running = f.tasks.start(func(ctx context.Context) { f.runRefreshes(ctx, ft) })
	}
	ft.wanted = max(ft.wanted, number)
}

func (f *fence) runRefreshes(ctx context.Context, ft *fencedTopic) {
	for f.beginRefresh(ctx, ft) {
		current, err := f.topics.Current(ctx, ft.name)
		view, _ := f.topics.Lookup(ft.name)
		isLearned := view.ID == current.ID && view.Partitions >= current.Partitions && view.KeyOrderState().Attempt >= current.KeyOrderState().Attempt
		failed := err != nil || !isLearned
		f.endRefresh(ft, &current, failed)
		if failed || current.IsGrowing() {
			wait.Sleep(ctx, refreshInterval)
		}
	}
}

// beginRefresh reports whether another refresh is wanted.
func (f *fence) beginRefresh(ctx context.Context, ft *fencedTopic) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	ft.running = ft.started < ft.wanted && ctx.Err() == nil
	if ft.running {
		ft.started++
	}
	return ft.running
}

func (f *fence) endRefresh(ft *fencedTopic, current *topology.Topic, failed bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	ft.failing = failed || current.ID != ft.id
	if ft.failing {
		return
	}
	hasNewGeneration := ft.succeeded < ft.newest
	if hasNewGeneration && current.IsGrowing() {
		ft.closed = max(ft.closed, current.KeyOrder.Attempt)
	}
	ft.succeeded = ft.started
}

// close applies step 2 to the growth of t.
func (f *fence) close(t *topology.Topic) {
	f.mu.Lock()
	defer f.mu.Unlock()
	ft := f.of(t)
	ft.closed = max(ft.closed, t.KeyOrder.Attempt)
}

// sweep forgets the deleted topics.
func (f *fence) sweep() {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.byID, func(id uuid.UUID, ft *fencedTopic) bool {
		t, _ := f.topics.Lookup(ft.name)
		return t.ID != id
	})
}

// admitPlaced runs steps 1 and 2 for rb. If it returns false, rb is postponed or rejected.
func (pl *pipeline) admitPlaced(rb *batch, t *topology.Topic, gen topology.GenerationID) bool {
	if rb.placedWith == 0 || !t.Config.KeepsKeyOrder() {
		return true
	}
	err := pl.c.producer.Load().fence.admit(t, gen, rb.placedWith)
	if errors.Is(err, errPaused) {
		pl.blocked = append(pl.blocked, rb.dest.log)
		pl.reject(rb, err)
	} else if err != nil {
		pl.blockLog(rb, err)
	}
	return err == nil
}

// yieldToTopicLog rejects the batches that wait for step 1, and the later ones of their logs, if a write
// to the topic log waits for them. That write holds a lock which step 1 may need, so neither would end
// before the produce timeout. todo has the unsettled batches of gc, and the result those that remain.
func (pl *pipeline) yieldToTopicLog(gc *groupCommit, todo []*batch) []*batch {
	isUnconfirmed := func(rb *batch) bool { return errors.Is(rb.err, errUnconfirmed) }
	if !slices.ContainsFunc(todo, isUnconfirmed) || !pl.delaysTopicLog(gc) {
		return todo
	}
	rejected := map[topology.LogID]bool{}
	for _, rb := range todo {
		if isUnconfirmed(rb) || rejected[rb.dest.log] {
			rejected[rb.dest.log] = true
			pl.reject(rb, errPaused)
		}
	}
	return slices.DeleteFunc(todo, isSettled)
}

// delaysTopicLog reports whether gc or a queued group commit has a write to the topic log.
func (pl *pipeline) delaysTopicLog(gc *groupCommit) bool {
	isTopicLog := func(b *logBatches) bool { return b.log.Topic == topology.TopicsTopic.ID }
	writesTopicLog := func(gc *groupCommit) bool { return slices.ContainsFunc(gc.order, isTopicLog) }
	pl.mu.Lock()
	defer pl.mu.Unlock()
	return writesTopicLog(gc) || writesTopicLog(pl.filling) || slices.ContainsFunc(pl.full, writesTopicLog)
}

// rejectOutdated runs step 3 for rb, which is no duplicate, and reports whether it was rejected.
func (pl *pipeline) rejectOutdated(rb *batch, t *topology.Topic) bool {
	if rb.placedWith == 0 || !t.IsOutdated(rb.placedWith) {
		return false
	}
	if rb.sequenced {
		pl.c.sequences.Settle(rb.dest.log, rb.producer(), 0, 0, errGrown)
	}
	pl.reject(rb, errGrown)
	return true
}

// Flush waits until the writes that are queued on this broker have finished, or ctx ends.
func (p *Producer) Flush(ctx context.Context) {
	var queued []<-chan struct{}
	for _, pl := range p.cfg.Coalescer.pipelines.Load().all {
		if done := pl.lastQueued(); done != nil {
			queued = append(queued, done)
		}
	}
	for _, done := range queued {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
}

// CloseForGrowth rejects placed writes to t until its growth is over. It returns the committed ends of
// the partitions, which this broker must lead. The caller checks that the generations have not changed.
func (p *Producer) CloseForGrowth(ctx context.Context, t *topology.Topic, partitions []topology.Partition) ([]topology.PartitionEnd, error) {
	p.fence.close(t)
	ends, err := p.assignedEnds(ctx, t, partitions)
	if err != nil {
		return nil, err
	}
	for _, e := range ends {
		for p.cfg.Coalescer.committedEnd(t.Log(e.Partition)) < e.End {
			if !wait.Sleep(ctx, endPollEvery) {
				return nil, fmt.Errorf("%w: the last records of partition %d are not committed yet", topology.ErrUnavailable, e.Partition)
			}
		}
	}
	return ends, nil
}

// assignedEnds returns the next offset of each partition, once every batch that has passed the fence has
// its offsets. It queues a placed append (M1) behind those, at an offset that no log reaches.
func (p *Producer) assignedEnds(ctx context.Context, t *topology.Topic, partitions []topology.Partition) ([]topology.PartitionEnd, error) {
	if len(partitions) == 0 {
		return nil, nil
	}
	co := p.cfg.Coalescer
	empty := recordbatch.AppendHole(nil, 0, 1, co.now())
	probes := make([]*batch, len(partitions))
	for i, partition := range partitions {
		dest := destinationIn(t, partition)
		dest.internal = true // exempt from the limits on clients' writes
		dest.expected = new(topology.Offset(math.MaxInt64))
		route, _ := co.cfg.Router.Route(dest.start) // without one, the probe is rejected
		probes[i] = &batch{dest: &dest, sealed: copyOf(empty), records: 1, pipelined: true, sentFor: route.Generation.Version}
	}
	results := co.submit(probes, &inbound{}) // the paused writes may hold all memory
	select {
	case <-results.here:
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: earlier writes have not finished", topology.ErrUnavailable)
	}
	ends := make([]topology.PartitionEnd, len(probes))
	for i, rb := range probes {
		mismatch, ok := errors.AsType[*topology.OffsetMismatch](rb.err)
		if !ok {
			return nil, fmt.Errorf("%w: partition %d: %v", topology.ErrUnavailable, partitions[i], rb.err)
		}
		ends[i] = topology.PartitionEnd{Partition: partitions[i], End: mismatch.End}
	}
	return ends, nil
}
