package ledger

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
)

// BenchmarkDrain works off a backlog, including the encoding of the ledger's records. An operation is a job.
func BenchmarkDrain(b *testing.B) {
	workloads := []struct {
		name, settings string
		produce        func(w *world, i int)
		failures       int
	}{
		{"plain", "", func(w *world, _ int) { w.produce(0, 0) }, 0},
		{"retried", "", func(w *world, _ int) { w.produce(0, 0) }, 1},
		{"delayed", "", func(w *world, i int) { w.produce(0, time.Duration(1+i*7919%3000)*time.Second) }, 0},
		{"ordered", `{"ordering":"key"}`, func(w *world, i int) { w.produce(uint64(1+i%100), 0) }, 0},
		{"latest", latestOnly, func(w *world, i int) { w.produce(uint64(1+i), 0) }, 0},
		{"tenants=1", `{"maxPerKey":4}`, func(w *world, _ int) { w.produceFor("one", 1, 0) }, 0},
		{"tenants=20", `{"maxPerKey":4}`, func(w *world, i int) { w.produceFor(fmt.Sprint(i%20), 1, 0) }, 0},
		{"tenants=200", `{"maxPerKey":4}`, func(w *world, i int) { w.produceFor(fmt.Sprint(i%200), 1, 0) }, 0},
		{"tenants=all", `{"maxPerKey":4}`, func(w *world, i int) { w.produceFor(fmt.Sprint(i), 1, 0) }, 0},
	}
	for _, load := range workloads {
		for _, batch := range []int{1, 100} {
			b.Run(fmt.Sprintf("%s/batch=%d", load.name, batch), func(b *testing.B) {
				w := newWorld(b, load.settings)
				for i := range b.N {
					load.produce(w, i)
				}
				b.ReportAllocs()
				b.ResetTimer()
				for left := b.N; left > 0; {
					left -= w.work(batch, load.failures)
				}
			})
		}
	}
}

// work runs one response, in which each job fails its first deliveries. It returns how many have succeeded.
func (w *world) work(batch, failures int) int {
	if w.q().MaxPerKey > 0 && w.leases%uint64(MaxPage/batch) == 0 {
		w.prepare(MaxPage, MaxPage) // as the driver does in the background
	}
	var succeeded, failed []Ref
	for _, d := range w.lease(w.prepare(batch, MaxPage), false) {
		if d.count > failures {
			succeeded = append(succeeded, d.Ref)
		} else {
			failed = append(failed, d.Ref)
		}
	}
	w.q().Settle(succeeded, core.Settlement{Verdict: core.VerdictAck})
	w.q().Settle(failed, core.Settlement{Verdict: core.VerdictNack})
	w.write()
	if len(succeeded)+len(failed) == 0 {
		w.advance(time.Hour)
	}
	w.advance(time.Millisecond)
	return len(succeeded)
}

// BenchmarkExtend extends 1,600 leases once a second, in requests of 16. An operation is one request.
func BenchmarkExtend(b *testing.B) {
	w := newWorld(b, "")
	w.produceMany(1600, 0, 0)
	var refs []Ref
	for _, d := range w.lease(w.prepare(1600, MaxPage), false) {
		refs = append(refs, d.Ref)
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		first := i * 16 % len(refs)
		w.q().Settle(refs[first:first+16], core.Settlement{Verdict: core.VerdictExtend})
		w.write()
		w.advance(10 * time.Millisecond)
	}
}

// BenchmarkReplace works off a backlog of 1,000 keys, of which only the latest jobs run. An operation is a job.
func BenchmarkReplace(b *testing.B) {
	w := newWorld(b, latestOnly)
	for i := range b.N {
		w.produce(uint64(1+i%1000), 0)
	}
	b.ReportAllocs()
	b.ResetTimer()
	w.settleAll(core.Settlement{Verdict: core.VerdictAck})
}

// BenchmarkDelayedJobs reports the memory that a delayed job keeps.
func BenchmarkDelayedJobs(b *testing.B) {
	liveBytes := func() float64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC() // which empties sync.Pools
		runtime.ReadMemStats(&stats)
		return float64(stats.HeapAlloc)
	}
	w := newWorld(b, "")
	for i := range b.N {
		w.produce(0, time.Duration(1+i*7919%3000)*time.Second)
	}
	before := liveBytes()
	w.prepare(1, MaxPage)
	w.write()
	w.log = nil
	b.ReportMetric((liveBytes()-before)/float64(b.N), "live-B/job")
	runtime.KeepAlive(w)
}

// BenchmarkPurge purges 200,000 jobs of 200 keys, and lets the queue pass them.
func BenchmarkPurge(b *testing.B) {
	for _, c := range []struct{ maxPerKey, inARow int }{{0, 1}, {4, 1}, {4, 1000}} {
		b.Run(fmt.Sprintf("maxPerKey=%d,inARow=%d", c.maxPerKey, c.inARow), func(b *testing.B) {
			for b.Loop() {
				b.StopTimer()
				w := newWorld(b, fmt.Sprintf(`{"maxPerKey":%d}`, c.maxPerKey))
				for i := range 200_000 {
					if c.maxPerKey == 0 {
						w.produce(0, 0)
					} else {
						w.produceFor(fmt.Sprint(i/c.inARow%200), 1, 0)
					}
				}
				w.prepare(1, MaxPage)
				b.StartTimer()
				w.purge(PurgeOptions{})
				w.receive()
			}
		})
	}
}
