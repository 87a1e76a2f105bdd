package replication

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/data"
)

const (
	pacedReadBytes = 512 << 10 // small enough that its sync hardly delays a producer's
	maxReadBytes   = 4 << 20   // the most that a peer returns
	maxCredit      = bulkFetches * maxReadBytes
	maxPause       = 50 * time.Millisecond // after which the rate is read again
)

// pacer is the token bucket that limits the repair of user logs. It is safe for concurrent use.
//
// A read may be as large as the credit. If the disk falls behind the rate, reads therefore grow, and
// need fewer syncs for the same bytes. A read returns whole batches, so it may leave a debt.
type pacer struct {
	rate func() int64 // bytes per second; may change at any time

	mu      sync.Mutex
	credit  float64 // bytes; negative for a debt
	updated time.Time
	charged int64 // in total
}

// reserve charges up to limit bytes that may be read now. If there are none, it returns when to ask
// again.
func (p *pacer) reserve(limit int) (bytes int, pause time.Duration) {
	rate := float64(p.rate())
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	p.credit = min(p.credit+rate*now.Sub(p.updated).Seconds(), rate, maxCredit)
	p.updated = now

	needed := max(1, min(rate/4, pacedReadBytes))
	if p.credit >= needed {
		bytes = min(int(p.credit), limit)
		p.credit -= float64(bytes)
		return bytes, 0
	}
	seconds := min((needed-p.credit)/rate, maxPause.Seconds())
	return 0, max(time.Millisecond, time.Duration(seconds*float64(time.Second)))
}

// settle replaces a reservation with the bytes that were read.
func (p *pacer) settle(reserved, bytes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.credit -= float64(bytes - reserved)
	p.charged += int64(bytes)
}

// paid returns the bytes charged so far, less the debt. It grows evenly even if one batch takes
// minutes at the rate.
func (p *pacer) paid() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.charged + int64(min(p.credit, 0))
}

// rate returns the bytes per second at which user logs are fetched now.
func (r *repairer) rate() int64 {
	if override := r.override.Load(); override > 0 {
		return override
	}
	return max(r.configuredRate(), r.cfg.DrainRate())
}

// BaseRepairRate is the default rate of repair on a broker with few writes, in bytes per second.
const BaseRepairRate = 32 << 20

// configuredRate returns RepairRate, or by default half of the recent write rate. What a broker has
// missed then takes twice as long to repair as its absence lasted, at any load. The disk has sustained
// that write rate, so repair leaves producers at least half of what it can do.
func (r *repairer) configuredRate() int64 {
	if r.cfg.RepairRate > 0 {
		return r.cfg.RepairRate
	}
	return max(BaseRepairRate, r.writes.peak.Load()/2)
}

// peakMemory is the time constant with which a peak of the write rate fades. Repair thus keeps its pace
// when the burst that a broker missed has ended.
const peakMemory = 5 * time.Minute

// writeRate measures the bytes that a broker stores as a leader or follower.
type writeRate struct {
	bytes atomic.Int64 // since the last sample
	peak  atomic.Int64 // bytes per second
}

// add counts the batches that were stored.
func (w *writeRate) add(batches []*data.Append) {
	var bytes int64
	for _, a := range batches {
		if a.Err == nil {
			bytes += int64(len(a.Batch))
		}
	}
	w.bytes.Add(bytes)
}

// sample ends an interval of the given length. Calls must not overlap.
func (w *writeRate) sample(elapsed time.Duration) {
	latest := float64(w.bytes.Swap(0)) / elapsed.Seconds()
	faded := float64(w.peak.Load()) * math.Exp(-elapsed.Seconds()/peakMemory.Seconds())
	w.peak.Store(int64(max(latest, faded)))
}

// SetRepairRate replaces RepairRate and DrainRate, also for a running copy. 0 restores them.
func (r *Runner) SetRepairRate(bytesPerSecond int64) {
	r.repair.override.Store(bytesPerSecond)
	r.repair.speed.Store(0) // unknown until it is measured again
}

// maxBacklog implements CoreConfig.MaxBacklog: a catch-up may send a second's worth of the rate.
func (r *repairer) maxBacklog() int64 {
	rate := r.override.Load()
	if rate == 0 {
		rate = r.configuredRate()
	}
	return max(rate, readBytes)
}
