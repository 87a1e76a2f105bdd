// Package diskpressure finds the ranges with a replica whose disk is filling. Only leaders can relieve it,
// by evicting archived records or by rejecting those that a queue would keep. A broker that is short of
// space therefore notifies all others.
package diskpressure

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/ownership"
)

const (
	interval  = time.Second
	reportTTL = 3 * interval
	// ampleBytes is the free space from which no disk is short, however large it is.
	ampleBytes = 5 << 30
)

// Config holds the dependencies of a Monitor.
type Config struct {
	Disk  *data.Store
	Calls *call.Set
	Live  func() []topology.Ordinal // the other brokers that respond
	Route func(token.Token) (ownership.Route, bool)
}

// Monitor is safe for concurrent use.
type Monitor struct {
	cfg    Config
	report call.Call[call.None, call.None]

	mu      sync.Mutex
	reports map[topology.Ordinal]time.Time // the latest of each broker
}

// New returns a Monitor, which notifies the other brokers while Run is running.
func New(cfg Config) *Monitor {
	m := &Monitor{cfg: cfg, reports: map[topology.Ordinal]time.Time{}}
	m.report = call.NewFrom(cfg.Calls, "archive/pressure", func(_ context.Context, from topology.Ordinal, none call.None) (call.None, error) {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.reports[from] = time.Now()
		return none, nil
	})
	return m
}

// isShort reports whether less than a tenth of a disk is left for produce requests.
func isShort(u data.DiskUsage) bool {
	return u.Full || u.Free-u.Kept < min(u.Total/10, ampleBytes)
}

// IsShort reports whether a replica of a range that this broker leads is short of space. It does not block.
func (m *Monitor) IsShort(start token.Token) bool {
	if isShort(m.cfg.Disk.LastDiskUsage()) { // unlike DiskUsage, it does not wait for the disk
		return true
	}
	route, _ := m.cfg.Route(start)
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.ContainsFunc(route.Generation.Replicas, func(r topology.Replica) bool {
		return time.Since(m.reports[r.Ordinal]) < reportTTL
	})
}

// Run notifies the other brokers while this one is short of space, until ctx ends.
func (m *Monitor) Run(ctx context.Context) error {
	for wait.Sleep(ctx, interval) {
		if isShort(m.cfg.Disk.DiskUsage()) {
			calls, cancel := context.WithTimeout(ctx, interval)
			m.report.AtEach(calls, m.cfg.Live(), call.None{}) // a lost report is repeated
			cancel()
		}
	}
	return nil
}
