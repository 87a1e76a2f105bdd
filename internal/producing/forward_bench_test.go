package producing

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// pair is two brokers in a process: everything is led by the second.
type pair struct {
	led  bool
	peer *Coalescer
}

func (p *pair) Route(token.Token) (topology.Route, bool) {
	return topology.Route{Generation: topology.Generation{Version: 1, Leader: 1}, Here: p.led}, true
}

func (p *pair) Changed() <-chan struct{} { return nil }

func (p *pair) Forward(ctx context.Context, _ topology.Ordinal, frame [][]byte, release func()) ([]byte, error) {
	var whole []byte
	for _, piece := range frame {
		whole = append(whole, piece...)
	}
	release()
	response := make(chan []byte, 1)
	if err := p.peer.Receive(whole, func(a []byte) { response <- a }); err != nil {
		return nil, err
	}
	select {
	case a := <-response:
		return a, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("forward: %w", ctx.Err())
	}
}

// BenchmarkForward puts keyed records at a broker that leads nothing, 256 in flight from each of several goroutines.
func BenchmarkForward(b *testing.B) {
	for _, size := range fixture.Sizes {
		b.Run(size.Name, func(b *testing.B) {
			store := fixture.NewNullStore()
			leader := runCoalescer(b, CoalescerConfig{Replicator: fixture.Replicate(store), Router: &pair{led: true}, Self: 1, Size: 3})
			origin := &pair{peer: leader.Coalescer}
			r := runCoalescer(b, CoalescerConfig{Replicator: fixture.Replicate(fixture.NewNullStore()), Router: origin, Forwarder: origin, Size: 3})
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
						if err := w.span.err(); err != nil {
							b.Error(err)
							return
						}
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
				leader.stop()
			})
		})
	}
}
