package console

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core/topology"
)

const stepWait = 10 * time.Second

// SearchPool limits the running steps of searches, each of which keeps a processor busy. A step
// takes a slot of its principal and then one of the broker, which has more. Both queues are FIFO, so
// principals take turns, and so do the searches of each. A fair.Pool admits waiters in no order,
// which starves some searches while others return for step after step.
type SearchPool struct {
	limit      int // of one principal
	slots      chan struct{}
	rejections prometheus.Counter

	mu     sync.Mutex
	shares map[string]*searchShare // by principal
}

type searchShare struct {
	slots chan struct{}
	steps int // running or waiting; at 0 the share is deleted
}

// NewSearchPool returns a pool in which a principal may use half of the processors. r may be nil.
func NewSearchPool(processors int, r prometheus.Registerer) *SearchPool {
	limit := int64(max(1, processors/2))
	p := &SearchPool{limit: int(limit), slots: make(chan struct{}, fair.Bound(limit)), shares: map[string]*searchShare{}}
	p.rejections = fair.RegisterMetrics(r, "console_searches", limit, func() int64 { return int64(len(p.slots)) })
	return p
}

// run calls step when it is the principal's turn, or returns topology.ErrBusy after stepWait.
func (p *SearchPool) run(ctx context.Context, principal string, step func() error) error {
	share := p.count(principal, 1)
	defer p.count(principal, -1)
	timeout := time.After(stepWait)
	for _, slots := range []chan struct{}{share, p.slots} {
		select {
		case slots <- struct{}{}:
			defer func() { <-slots }()
		case <-timeout:
			p.rejections.Inc()
			return fmt.Errorf("%w: too many searches are running (pool console_searches)", topology.ErrBusy)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return step()
}

// count adds n to a principal's steps, and returns its slots.
func (p *SearchPool) count(principal string, n int) chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	share := p.shares[principal]
	if share == nil {
		share = &searchShare{slots: make(chan struct{}, p.limit)}
		p.shares[principal] = share
	}
	if share.steps += n; share.steps == 0 {
		delete(p.shares, principal)
	}
	return share.slots
}
