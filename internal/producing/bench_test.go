package producing

import (
	"sync/atomic"
	"testing"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

func benchCoalescer(b *testing.B) (*testCoalescer, *fixture.NullStore) {
	store := fixture.NewNullStore()
	r := runCoalescer(b, CoalescerConfig{Replicator: fixture.Replicate(store)})
	return r, store
}

// BenchmarkCoalescer puts keyed records from several goroutines, 256 in flight each.
func BenchmarkCoalescer(b *testing.B) {
	for _, size := range fixture.Sizes {
		b.Run(size.Name, func(b *testing.B) {
			r, store := benchCoalescer(b)
			values := fixture.Payloads(size.Bytes)
			b.SetBytes(int64(size.Bytes))
			var next atomic.Int64
			pump := func(pb *testing.PB) {
				var flight [256]write
				var records [256][1]recordbatch.Record
				n := 0
				for pb.Next() {
					i := n % len(flight)
					w := &flight[i]
					if n++; n > len(flight) {
						<-w.span.done()
					}
					p := topology.Partition(next.Add(1) % 12)
					records[i][0] = recordbatch.Record{Timestamp: 1, Key: values[i][:8], Value: values[i]}
					*w = write{destination: destinationIn(&fixture.TopicA, p), requests: 1, records: records[i][:], bytes: int64(size.Bytes + recordOverhead)}
					if err := r.put(w); err != nil {
						b.Error(err)
						return
					}
				}
			}
			fixture.Measure(b, store, b.N, func() {
				b.RunParallel(pump)
				r.stop()
			})
		})
	}
}
