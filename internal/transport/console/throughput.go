package console

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/lag"
)

// sampleInterval is the resolution of the throughput chart while no page is open.
const sampleInterval = 15 * time.Second

// rate is produce throughput per second.
type rate struct{ Records, Bytes int64 }

// Throughput derives the cluster's produce rate from consecutive readings of the brokers' counters,
// and keeps it for an hour. Page views add readings to those of Run. The zero value is ready to use.
type Throughput struct {
	mu      sync.Mutex
	at      time.Time
	brokers []topology.BrokerStatus
	rates   map[topology.Ordinal]*rate // replaced, never modified
	records []lag.Point                // per second, in all brokers
}

// Run samples the brokers until ctx ends.
func (m *Throughput) Run(ctx context.Context, brokers func(context.Context) []topology.BrokerStatus) {
	for wait.Sleep(ctx, sampleInterval) {
		statuses := brokers(ctx)
		m.observe(time.Now(), statuses)
	}
}

// observe returns the rates of the brokers that have run since a reading within the last minute.
func (m *Throughput) observe(now time.Time, brokers []topology.BrokerStatus) map[topology.Ordinal]*rate {
	m.mu.Lock()
	defer m.mu.Unlock()
	elapsed := now.Sub(m.at)
	if elapsed < time.Second {
		return m.rates
	}
	perSecond := func(n int64) int64 { return int64(math.Round(float64(max(n, 0)) / elapsed.Seconds())) }
	m.rates = map[topology.Ordinal]*rate{}
	total := lag.Point{At: now.UnixMilli()}
	for i := range min(len(brokers), len(m.brokers)) {
		b, old := brokers[i], m.brokers[i]
		if elapsed < time.Minute && b.Usage != nil && old.Usage != nil && b.Started.Equal(old.Started) {
			m.rates[b.Ordinal] = &rate{
				Records: perSecond(b.Usage.ProducedRecords - old.Usage.ProducedRecords),
				Bytes:   perSecond(b.Usage.ProducedBytes - old.Usage.ProducedBytes),
			}
			total.Value += m.rates[b.Ordinal].Records
		}
	}
	m.at, m.brokers = now, brokers
	m.records = slices.DeleteFunc(m.records, func(p lag.Point) bool { return p.At < total.At-chartSpan.Milliseconds() })
	if len(m.rates) > 0 {
		m.records = append(m.records, total)
	}
	return m.rates
}

func (m *Throughput) chart() *chart {
	m.mu.Lock()
	defer m.mu.Unlock()
	return newChart(m.records)
}
