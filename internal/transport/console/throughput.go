package console

import (
	"math"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

// rate is produce throughput per second.
type rate struct{ Records, Bytes int64 }

// rateMeter derives throughput from the brokers' counters in consecutive page views.
type rateMeter struct {
	mu      sync.Mutex
	at      time.Time
	brokers []topology.BrokerStatus
	rates   map[topology.Ordinal]*rate // replaced, never modified
}

// observe returns the rates of the brokers that have run since a view within the last minute.
func (m *rateMeter) observe(now time.Time, brokers []topology.BrokerStatus) map[topology.Ordinal]*rate {
	m.mu.Lock()
	defer m.mu.Unlock()
	elapsed := now.Sub(m.at)
	if elapsed < time.Second {
		return m.rates
	}
	perSecond := func(n int64) int64 { return int64(math.Round(float64(max(n, 0)) / elapsed.Seconds())) }
	m.rates = map[topology.Ordinal]*rate{}
	for i := range min(len(brokers), len(m.brokers)) {
		b, old := brokers[i], m.brokers[i]
		if elapsed < time.Minute && b.Usage != nil && old.Usage != nil && b.Started.Equal(old.Started) {
			m.rates[b.Ordinal] = &rate{
				Records: perSecond(b.Usage.ProducedRecords - old.Usage.ProducedRecords),
				Bytes:   perSecond(b.Usage.ProducedBytes - old.Usage.ProducedBytes),
			}
		}
	}
	m.at, m.brokers = now, brokers
	return m.rates
}
