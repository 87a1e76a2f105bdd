package queues

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/ledger"
)

const (
	// maxSeenWorkers bounds the pairs of a queue and a worker that a broker remembers.
	maxSeenWorkers = 20_000
	// workerMemory is how long a worker stays listed after its last receive has ended.
	workerMemory = 30 * time.Second
)

// seenWorkers remembers who has asked this broker for jobs, so that idle workers are listed too. A worker
// for which there is no room is served all the same.
type seenWorkers struct {
	pool *fair.Pool

	mu    sync.Mutex
	byKey map[workerKey]*seenWorker
}

type workerKey struct{ queue, name string }

type seenWorker struct {
	principal string
	receiving int       // requests in progress
	last      time.Time // when one ended
}

// enter records a receive until leave is called.
func (sw *seenWorkers) enter(c core.Caller, queue, name string) (leave func()) {
	key := workerKey{queue, name}
	sw.mu.Lock()
	defer sw.mu.Unlock()
	w := sw.byKey[key]
	if w == nil {
		if name == "" || sw.pool.Reserve(c.Principal, 1) != nil {
			return func() {}
		}
		w = &seenWorker{principal: c.Principal}
		sw.byKey[key] = w
	}
	w.receiving++
	return func() {
		sw.mu.Lock()
		defer sw.mu.Unlock()
		w.receiving--
		w.last = time.Now()
	}
}

// forget removes a worker whose session has ended.
func (sw *seenWorkers) forget(queue, name string) {
	key := workerKey{queue, name}
	sw.mu.Lock()
	defer sw.mu.Unlock()
	if w := sw.byKey[key]; w != nil && w.receiving == 0 {
		sw.pool.Release(w.principal, 1)
		delete(sw.byKey, key)
	}
}

func (sw *seenWorkers) expire() {
	sw.mu.Lock()
	defer sw.mu.Unlock()
	for key, w := range sw.byKey {
		if w.receiving == 0 && time.Since(w.last) > workerMemory {
			sw.pool.Release(w.principal, 1)
			delete(sw.byKey, key)
		}
	}
}

func (sw *seenWorkers) list(queue string) (list []topology.Worker) {
	sw.mu.Lock()
	defer sw.mu.Unlock()
	for key, w := range sw.byKey {
		if key.queue != queue {
			continue
		}
		last := w.last
		if w.receiving > 0 {
			last = time.Now()
		}
		list = append(list, topology.Worker{Name: key.name, LastReceive: last.UTC()})
	}
	return list
}

// workersResult is what one broker knows of a queue's workers. A name can occur more than once.
type workersResult struct {
	Workers    []topology.Worker `json:"workers,omitempty"`
	Partitions int               `json:"partitions"` // whose leases it has counted
}

// Workers implements core.Jobs. It fails with topology.ErrUnavailable if a partition has no leader.
func (j *Jobs) Workers(ctx context.Context, _ core.Caller, queue string) ([]topology.Worker, error) {
	d, _, err := j.topicsOf(ctx, queue, nil)
	if err != nil {
		return nil, err
	}
	var leaders []call.Part[workersResult]
	err = j.peers.untilDefined(ctx, d, func() (ledgers int, _ error) {
		gathered := j.workers.Gather(ctx, call.All, queue, 0)
		if slices.ContainsFunc(gathered.Missing, j.peers.rangesOf(d)) {
			return 0, gathered.Err()
		}
		leaders = gathered.Parts
		for _, leader := range leaders {
			ledgers += leader.Value.Partitions
		}
		return ledgers, nil
	})
	if err != nil {
		return nil, err
	}

	byName := map[string]topology.Worker{}
	others := append(j.peers.cfg.Cluster.Live(), j.peers.cfg.Self)
	for _, leader := range leaders {
		others = slices.DeleteFunc(others, func(o topology.Ordinal) bool { return o == leader.Broker })
		for _, w := range leader.Value.Workers {
			byName[w.Name] = mergeWorker(byName[w.Name], w)
		}
	}
	// An idle worker is known only to the broker that it asks, which need not lead a range.
	for _, other := range j.workers.AtEach(ctx, others, queue) {
		for _, w := range other.Value.Workers {
			w.Leased = 0 // the leaders have counted them
			byName[w.Name] = mergeWorker(byName[w.Name], w)
		}
	}
	return slices.SortedFunc(maps.Values(byName), func(a, b topology.Worker) int { return cmp.Compare(a.Name, b.Name) }), nil
}

func mergeWorker(sum, w topology.Worker) topology.Worker {
	w.Leased += sum.Leased
	w.LastReceive = wait.Later(w.LastReceive, sum.LastReceive)
	return w
}

// ActiveWorkers returns the names of the workers that hold jobs or have recently asked for some, as far as
// the brokers respond. Only the queue's coordinator may call it, because that would list idle members to others.
func (j *Jobs) ActiveWorkers(ctx context.Context, queue string) map[string]bool {
	cfg := &j.peers.cfg
	workers := j.leader.listWorkers(ctx, queue, call.Served(ctx, cfg.Ring, cfg.Self, call.InternalLogs)).Workers
	for _, peer := range j.workers.AtEach(ctx, cfg.Cluster.Live(), queue) {
		workers = append(workers, peer.Value.Workers...)
	}
	active := map[string]bool{}
	for _, w := range workers {
		active[w.Name] = true
	}
	return active
}

func (ld *Leader) listWorkers(ctx context.Context, queue string, ranges call.Ranges) workersResult {
	leased, partitions := ld.countLeases(ctx, queue, ranges)
	result := workersResult{Workers: ld.seen.list(queue), Partitions: partitions}
	for name, count := range leased {
		result.Workers = append(result.Workers, topology.Worker{Name: name, Leased: count})
	}
	return result
}

// handleWorkers omits partitions as handleInspect does.
func (s *Service) handleWorkers(ctx context.Context, queue string, ranges call.Ranges) (workersResult, error) {
	result := s.Leader.listWorkers(ctx, queue, ranges)
	for _, member := range s.Coordinator.members(queue) {
		result.Workers = append(result.Workers, topology.Worker{Name: topology.WorkerName(member.ID), LastReceive: member.LastSeen})
	}
	return result, nil
}

// countLeases returns the number of running jobs of each worker, and how many partitions that covers.
func (ld *Leader) countLeases(ctx context.Context, queue string, ranges call.Ranges) (leased map[string]int64, partitions int) {
	leased = map[string]int64{}
	ld.eachOfQueue(ctx, queue, ranges, func(pt *partition, _ *topology.Topic) {
		err := pt.with(ctx, queue, func(q *ledger.Queue) { q.CountLeases(leased) })
		if err == nil {
			partitions++
		}
	})
	return leased, partitions
}
