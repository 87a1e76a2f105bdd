//go:build integration

package client

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/base/seeds"
)

// Members with slow and failing calls come and go under live traffic, and some gather batches. No record may
// be skipped. With even seeds no broker fails, and then none may be repeated either.
func TestConsumeThroughRandomEvents(t *testing.T) {
	integration.Simulation(t)
	const partitions = 8
	for _, seed := range seeds.Range(0, 1) {
		seed++
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			withScene(t, 3, func(s *scene) {
				events := rand.New(rand.NewPCG(seed, 0))
				s.connect(client.Via(seed / 2 % 2))
				end := 40
				s.create("t", partitions, end)

				var mu sync.Mutex
				var next [partitions]int64
				handler := func(_ context.Context, r *client.Record) error {
					fate := rand.New(rand.NewPCG(seed, uint64(r.Offset)<<8|uint64(r.Partition))).IntN(100)
					time.Sleep(time.Duration(fate) * time.Millisecond)
					if fate == 0 {
						time.Sleep(5 * time.Second)
					}
					if fate >= 97 && r.Failures < 3 {
						return errDatabase
					}
					mu.Lock()
					defer mu.Unlock()
					if r.Offset > next[r.Partition] {
						t.Errorf("partition %d skipped from %d to %d", r.Partition, next[r.Partition], r.Offset)
					}
					next[r.Partition] = max(next[r.Partition], r.Offset+1)
					return nil
				}

				config := func(concurrency int) client.ConsumerConfig {
					cfg := client.ConsumerConfig{Concurrency: concurrency}
					if events.IntN(2) == 0 {
						cfg.MaxBatchRecords = 2 + events.IntN(20)
						cfg.MaxBatchWait = time.Duration(events.IntN(4)) * time.Second
					}
					return cfg
				}
				live := []*member{s.join(config(3), handler)}
				brokersFail := seed%2 == 1
				for step := range 24 {
					time.Sleep(time.Duration(events.IntN(1000)) * time.Millisecond)
					s.produce("t", partitions, 2, []byte("live"))
					end += 2
					switch event := events.IntN(6); {
					case brokersFail && step == 12:
						s.cluster.Kill(1 + events.IntN(2))
					case event == 0:
						live = append(live, s.join(config(events.IntN(5)), handler))
					case event == 1 && len(live) > 1:
						live[0].cancel()
						live = live[1:]
					}
				}

				time.Sleep(60 * time.Second)
				for p := range partitions {
					s.wantCommitted(end, p)
					if !brokersFail {
						s.wantHandled(end, p)
					}
				}
			})
		})
	}
}
