package queues

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/catalog"
	"github.com/skeinmq/skein/internal/queues/history"
	"github.com/skeinmq/skein/internal/queues/ledger"
	"github.com/skeinmq/skein/internal/replication/statelog"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
)

// errNoQueue means that a ledger does not have a queue. Only its coordinator knows whether it exists.
var errNoQueue = fmt.Errorf("%w: the partition's leader does not have the queue", topology.ErrUnknownGroup)

// partition is the ledger of a data partition that this broker leads, or has led.
type partition struct {
	shard   *statelog.Shard[*ledger.Machine]
	log     topology.LogID // of the records
	token   token.Token
	stop    context.CancelFunc
	mayHold atomic.Bool // a transaction may hold records
	// unaudited means that the ledger was loaded, and has not been compared with the coordinators since.
	unaudited atomic.Bool
	cursors   sync.Map      // *cursor by queue
	servedIn  atomic.Uint32 // the last generation in which openServed has succeeded

	unfinished atomic.Bool     // see continueLater
	maintained topology.Offset // the high watermark at the last turn; only maintain uses it
	retention  retentionState
	restores   restoreBuffers
	watches    *jobWatches
}

type partitionSet struct {
	mu   sync.RWMutex
	open map[topology.LogID]*partition
}

func (ps *partitionSet) all() []*partition {
	ps.mu.RLock()
	defer ps.mu.RUnlock()
	return slices.Collect(maps.Values(ps.open))
}

// open returns the ledger of a partition, and starts its shard if necessary.
func (ld *Leader) open(t *topology.Topic, p topology.Partition) (*partition, error) {
	ps := &ld.partitions
	ps.mu.RLock()
	pt := ps.open[t.Log(p)]
	ps.mu.RUnlock()
	if pt != nil {
		return pt, nil
	}
	if p < 0 || int(p) >= t.Partitions {
		return nil, fmt.Errorf("%w: this broker does not know partition %d of %s", topology.ErrUnavailable, p, t.Name)
	}
	if _, err := ld.cfg.Cluster.Lead(t.PartitionToken(p)); err != nil {
		return nil, err
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if pt = ps.open[t.Log(p)]; pt != nil {
		return pt, nil
	}
	pt = &partition{log: t.Log(p), token: t.PartitionToken(p), watches: newJobWatches(ld.waker)}
	pt.shard = statelog.NewShard(&ld.cfg.Config, &statelog.Spec[*ledger.Machine]{
		Name: feature, Topic: topology.Topic{ID: topology.LedgersTopic(t.ID), FixedLayout: t.Layout()},
		Perform: func(ctx context.Context, effect any) error {
			l := effect.(*ledger.Letter)
			l.Err = ld.writeLetter(ctx, pt.log, l)
			return nil
		},
		New: func(topology.Partition) *ledger.Machine {
			pt.mayHold.Store(true)
			pt.unaudited.Store(true)
			pt.retention.floor.Store(nil)
			return ledger.New(ledger.Config{
				Parked: ld.parked, Surveys: ld.surveys, Outcomes: ld.outcomes,
				Self: ld.cfg.Self, Memory: ld.memory, MinLogBytes: minLogBytes, OnReady: func(queue string) { ld.feeds.mark(pt.log, queue) },
				IsServing: func() bool {
					_, err := ld.cfg.Cluster.Serve(pt.token)
					return err == nil
				},
				OnEvents:   func(q *topology.Queue, events []history.Event) { ld.history.Record(q, pt.log, events) },
				OnReplaced: func(q *topology.Queue, jobs int64) { ld.history.CountReplaced(time.Now(), q, jobs) },
				OnEnd:      pt.watches.wake,
			})
		},
	}, p)
	ctx, stop := context.WithCancel(ld.tasks.ctx)
	if pt.stop = stop; !ld.tasks.start(func(context.Context) { pt.shard.Run(ctx) }) {
		stop()
		return nil, topology.ErrShuttingDown
	}
	ps.open[pt.log] = pt
	return pt, nil
}

// hasLedger reports whether a queue was ever defined on a partition that this broker leads. ledgers is
// the topic's topology.LedgersTopic.
func (ld *Leader) hasLedger(t *topology.Topic, ledgers uuid.UUID, p topology.Partition) bool {
	exists, _ := ld.findLedger(t, ledgers, p)
	return exists
}

// findLedger is like hasLedger. known is false unless this broker still leads the partition, and has its
// internal logs.
func (ld *Leader) findLedger(t *topology.Topic, ledgers uuid.UUID, p topology.Partition) (exists, known bool) {
	log := topology.LogID{Topic: ledgers, Partition: p}
	begin, known := ld.cfg.Cluster.Begin(log, t.PartitionToken(p))
	return begin > 0 || ld.cfg.Logs.Info(log).End > 0, known
}

// followLeadership keeps the ledgers that this broker leads open, so that their timers run, until ctx
// ends. It looks again at growing intervals after a change, because a new leader may still be copying
// the logs.
func (ld *Leader) followLeadership(ctx context.Context) {
	for backoff := (wait.Backoff{Min: 250 * time.Millisecond, Max: 30 * time.Second}); ; {
		changed := ld.cfg.Cluster.Changed()
		ld.closeAndOpen()
		select {
		case <-changed:
			backoff.Reset()
		case <-time.After(backoff.Next(0)):
		case <-ctx.Done():
		}
		if !wait.Sleep(ctx, 50*time.Millisecond) { // changes come in bursts
			return
		}
	}
}

func (ld *Leader) closeAndOpen() {
	for _, pt := range ld.partitions.all() {
		// Only another leader proves that the generation is over. Otherwise a second shard could replay
		// the log while an append of the first is in flight.
		leader, err := pt.shard.Leader()
		if _, exists := ld.cfg.Topics.ByID(pt.log.Topic); !exists || err == nil && leader != ld.cfg.Self {
			pt.stop()
			ld.partitions.mu.Lock()
			delete(ld.partitions.open, pt.log)
			ld.partitions.mu.Unlock()
			pt.expireCursors(true)
		}
	}
	ld.openLed()
}

// openLed opens the ledgers of the partitions that this broker leads.
func (ld *Leader) openLed() {
	for _, t := range ld.cfg.Topics.List() {
		ledgers := topology.LedgersTopic(t.ID)
		if !ld.cfg.HasLogs(ledgers) {
			continue
		}
		for p := range topology.Partition(t.Partitions) {
			if _, err := ld.cfg.Cluster.Lead(t.PartitionToken(p)); err == nil && ld.hasLedger(&t, ledgers, p) {
				_, _ = ld.open(&t, p) // a request or the next pass tries again
			}
		}
	}
}

// openedRanges records that the ledgers of some ranges were opened after the last change of leadership.
type openedRanges struct {
	ranges  call.Ranges
	changed <-chan struct{} // replaced at the next change
}

// eachIn calls fn for every ledger in some ranges that this broker serves. A new leader opens them first.
func (ld *Leader) eachIn(ranges call.Ranges, fn func(*partition, *topology.Topic)) {
	changed := ld.cfg.Cluster.Changed()
	last := ld.opened.Load()
	if last == nil || last.changed != changed || !slices.Equal(last.ranges, ranges) {
		ld.openLed()
		ld.opened.Store(&openedRanges{ranges, changed})
	}
	for _, pt := range ld.partitions.all() {
		t, exists := ld.cfg.Topics.ByID(pt.log.Topic)
		if exists && ranges.Contains(pt.token) {
			fn(pt, &t)
		}
	}
}

// findTimeout is how long eachOfQueue waits for a coordinator.
const findTimeout = 100 * time.Millisecond

// eachOfQueue is eachIn for the ledgers of one queue's topics, so that its cost does not depend on the
// other queues. While the queue's coordinator is unavailable, any ledger may have the queue.
func (ld *Leader) eachOfQueue(ctx context.Context, queue string, ranges call.Ranges, fn func(*partition, *topology.Topic)) {
	ctx, cancel := context.WithTimeout(ctx, findTimeout)
	defer cancel()
	var d *catalog.Definition
	coordinator, err := ld.coordinatorOf(queue).Leader()
	if err == nil {
		d, err = ld.find.At(ctx, coordinator, queue)
	}
	switch {
	case err != nil:
		ld.eachIn(ranges, fn)
	case d != nil:
		for _, t := range ld.existingTopics(d) {
			ld.eachOfTopic(&t, ranges, fn)
		}
	}
}

// eachOfTopic is eachIn for the ledgers of one topic.
func (ld *Leader) eachOfTopic(t *topology.Topic, ranges call.Ranges, fn func(*partition, *topology.Topic)) {
	ledgers := topology.LedgersTopic(t.ID)
	for p := range topology.Partition(t.Partitions) {
		if !ranges.Contains(t.PartitionToken(p)) || !ld.hasLedger(t, ledgers, p) {
			continue
		}
		pt, err := ld.open(t, p)
		if err == nil { // otherwise this broker has lost the range, which the query notices
			fn(pt, t)
		}
	}
}

// eachServed calls fn for the open ledgers whose lease this broker holds.
func (ld *Leader) eachServed(fn func(*partition, *topology.Topic)) {
	for _, pt := range ld.partitions.all() {
		t, exists := ld.cfg.Topics.ByID(pt.log.Topic)
		if _, err := ld.cfg.Cluster.Serve(pt.token); exists && err == nil {
			fn(pt, &t)
		}
	}
}

// with calls fn with a queue. fn sees changes that are not stored yet.
func (pt *partition) with(ctx context.Context, queue string, fn func(*ledger.Queue)) error {
	failure := errNoQueue
	err := pt.shard.With(ctx, func(m *ledger.Machine) {
		if q := m.Queue(time.Now(), queue); q != nil {
			failure = nil
			fn(q)
		}
	})
	return cmp.Or(err, failure)
}

// pending is the outcome of a change to a ledger.
type pending <-chan error

// wait returns nil once the change, and every earlier one, is on a quorum (Q1).
func (p pending) wait(ctx context.Context) error {
	select {
	case err := <-p:
		return err
	case <-ctx.Done():
		if len(p) > 0 {
			return <-p
		}
		return fmt.Errorf("%w: the queue's state was not stored in time", topology.ErrOutcomeUnknown)
	}
}

// submit calls fn with a queue, or with nil if the ledger does not have it. Changes to several
// partitions that are submitted before the first wait share a commit.
func (pt *partition) submit(ctx context.Context, queue string, fn func(*ledger.Machine, *ledger.Queue)) pending {
	done := make(chan error, 1)
	err := pt.shard.With(ctx, func(m *ledger.Machine) {
		fn(m, m.Queue(time.Now(), queue))
		journal.Hold(m.Journal(), func(_ struct{}, err error) { done <- err })(struct{}{}, nil)
	})
	if err != nil {
		done <- err
	}
	return done
}

// submitTo is like partition.submit, and opens the ledger first.
func (ld *Leader) submitTo(ctx context.Context, t *topology.Topic, p topology.Partition, queue string, fn func(*ledger.Machine, *ledger.Queue)) pending {
	pt, err := ld.open(t, p)
	if err != nil {
		failed := make(chan error, 1)
		failed <- err
		return failed
	}
	return pt.submit(ctx, queue, fn)
}

// waitAll returns the first error, but prefers an unknown outcome.
func waitAll(ctx context.Context, changes []pending) (failure error) {
	for _, change := range changes {
		failure = worse(failure, change.wait(ctx))
	}
	return failure
}
