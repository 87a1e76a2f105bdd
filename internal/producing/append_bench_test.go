package producing

import (
	"strconv"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// BenchmarkAppend sends one record at a time, to its leader or to a broker that forwards it.
func BenchmarkAppend(b *testing.B) {
	kinds := map[string]func(p *Producer, in *core.AppendRequest, key string) error{
		"plain": func(p *Producer, in *core.AppendRequest, _ string) error {
			_, err := p.Append(b.Context(), core.Caller{}, in)
			return err
		},
		"idempotent": func(p *Producer, in *core.AppendRequest, key string) error {
			in.IdempotencyKey = key
			_, err := p.Append(b.Context(), core.Caller{}, in)
			return err
		},
		"joint": func(p *Producer, in *core.AppendRequest, key string) error {
			in.IdempotencyKey = key
			return p.AppendWrites(b.Context(), core.Caller{}, core.WritesRequest{Writes: []*core.AppendRequest{in}})[0].Err
		},
	}
	for _, kind := range []string{"plain", "idempotent", "joint"} {
		for _, route := range []string{"local", "forwarded"} {
			b.Run(kind+"/"+route, func(b *testing.B) {
				cfg := CoalescerConfig{Replicator: fixture.Replicate(fixture.NewNullStore()), Router: &pair{led: true}, Self: 1, Size: 3, Linger: -1}
				receiver := newTestProducer(b, cfg, nil)
				if route == "forwarded" {
					origin := &pair{peer: receiver.Coalescer}
					receiver = newTestProducer(b, CoalescerConfig{Router: origin, Forwarder: origin, Size: 3, Linger: -1}, nil)
				}
				in := requestFor(0, "", "value")
				b.ReportAllocs()
				for i := 1000; b.Loop(); i++ {
					if err := kinds[kind](receiver.producer, in, strconv.Itoa(i)); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}
