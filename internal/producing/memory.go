package producing

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

// The order of memory pools (P23).
//
// A write holds memory at the broker that received it until its leader responds, and the leader
// needs memory to store it. If both came from one pool, a burst would fill that pool at every broker
// with writes that wait for each other. The pools therefore have an order, and a write waits only
// for pools that come after all that it holds, on whichever broker:
//
//  1. Coalescer.budget has the bodies of clients' requests. The transports' pools come before it.
//  2. Coalescer.workspace has their parsed records (record_list.go).
//  3. Coalescer.leaderRecords has the writes with an idempotency key that other brokers forwarded.
//  4. Coalescer.leaderBatches has the sealed batches that other brokers forwarded, and those of
//     HTTP transactions and schedules.
//
// A leader never forwards a write a second time: it rejects it, and the sender finds the next leader.
// But after a leader change, a write may be queued behind a group commit that the pipeline now
// forwards. The pipeline rejects such sealed batches before it waits (rejectQueuedInbound), so pool 4
// waits only for disks. Records cannot leave their group commit, so pool 3 may wait for pool 4 at
// the new leader. That is why these are two pools.
//
// Internal logs, transaction markers and the probes of a growth take no pool. Writes that hold
// memory wait for them, and their callers bound them.
//
// A leader does not queue frames for memory, since they would occupy it meanwhile. It rejects them,
// and they wait at their senders (forward_queue.go).
const (
	leaderPoolDivisor = 2 // pools 3 and 4 each have this fraction of the budget
	minLeaderPool     = 8 << 20
)

// leaderPool bounds the memory of writes that this broker stores for others. It admits a write of
// any size while the other writes hold less than its limit. A large write thus has the same chance
// as a small one, and the pool exceeds its limit by at most one write. It is safe for concurrent use.
type leaderPool struct {
	name       string
	limit      int64
	rejections prometheus.Counter

	mu   sync.Mutex
	used int64 // under mu
}

// newLeaderPool returns an empty pool. name is its label in the metrics, and r may be nil.
func newLeaderPool(r prometheus.Registerer, name string, budget int64) *leaderPool {
	p := &leaderPool{name: name, limit: max(budget/leaderPoolDivisor, minLeaderPool)}
	p.rejections = fair.RegisterMetrics(r, name, p.limit, p.usedBytes)
	return p
}

func (p *leaderPool) usedBytes() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.used
}

// reserve returns a lease of n bytes, or topology.ErrBusy.
func (p *leaderPool) reserve(n int64) (*leaderLease, error) {
	lease := &leaderLease{pool: p}
	if err := lease.grow(n); err != nil {
		return nil, err
	}
	return lease, nil
}

// await is reserve for a write that did not come in a frame. It retries as a sender would, until
// timeout expires or ctx ends.
func (p *leaderPool) await(ctx context.Context, n int64, timeout time.Duration) (*leaderLease, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for delay := minRetryDelay; ; delay = min(2*delay, maxRetryDelay) {
		lease, err := p.reserve(n)
		if err == nil || !wait.Sleep(ctx, delay) {
			return lease, err
		}
	}
}

// leaderLease is the part of a leaderPool that one write holds.
type leaderLease struct {
	pool *leaderPool
	held int64 // under pool.mu
}

// grow adds n bytes to the lease, or returns topology.ErrBusy. It never waits.
func (l *leaderLease) grow(n int64) error {
	p := l.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.used-l.held >= p.limit {
		p.rejections.Inc()
		return fmt.Errorf("%w: the pool %s is full", topology.ErrBusy, p.name)
	}
	p.used += n
	l.held += n
	return nil
}

// release empties the lease.
func (l *leaderLease) release() {
	l.pool.mu.Lock()
	defer l.pool.mu.Unlock()
	l.pool.used -= l.held
	l.held = 0
}
