package archiveview

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

const (
	pressureInterval = time.Second
	pressureTTL      = 3 * pressureInterval
	// maxPressureBytes is the free space from which no disk is under pressure, however large it is.
	maxPressureBytes = 5 << 30
)

// pressure records which disks are filling. Only leaders evict, so such a broker notifies all others.
type pressure struct {
	report call.Call[call.None, call.None]

	mu      sync.Mutex
	reports map[topology.Ordinal]time.Time // the latest of each broker
}

func newPressure(calls *call.Set) *pressure {
	p := &pressure{reports: map[topology.Ordinal]time.Time{}}
	p.report = call.NewFrom(calls, "archive/pressure", func(_ context.Context, from topology.Ordinal, none call.None) (call.None, error) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.reports[from] = time.Now()
		return none, nil
	})
	return p
}

func (p *pressure) affects(replicas []topology.Replica) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(replicas, func(r topology.Replica) bool { return time.Since(p.reports[r.Ordinal]) < pressureTTL })
}

// Run reports disk pressure while less than a tenth of the disk is left for produce requests, until
// ctx ends.
func (l *Logs) Run(ctx context.Context) error {
	for wait.Sleep(ctx, pressureInterval) {
		if u := l.DiskUsage(); l.cfg.Views.HasArchive && (u.Full || u.Free-u.Kept < min(u.Total/10, maxPressureBytes)) {
			calls, cancel := context.WithTimeout(ctx, pressureInterval)
			l.pressure.report.AtEach(calls, append(l.cfg.Live(), l.cfg.Views.Self), call.None{}) // the next round repeats it
			cancel()
		}
	}
	return nil
}
