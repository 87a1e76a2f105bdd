//go:build integration

package client

import (
	"bytes"
	"context"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
)

// slowCall just outlasts a turn of 20 ms. If both ended at the same instant, the scheduler would decide
// whether a turn has one call or two.
const slowCall = 21 * time.Millisecond

// receiveWith starts a member that takes about 20 ms a record, and reads "t" and "quiet".
var receiveWith = map[string]func(*scene, client.ConsumerConfig){
	"Consume": func(s *scene, cfg client.ConsumerConfig) { s.join(cfg, taking(slowCall)) },
	"Concurrency": func(s *scene, cfg client.ConsumerConfig) {
		cfg.Concurrency = 2
		s.join(cfg, taking(slowCall))
	},
	"Poll": func(s *scene, cfg client.ConsumerConfig) {
		cfg.Group = "g"
		cfg.StartAt = client.Earliest
		cfg.Commit = client.ManualCommit
		k, err := s.client.Consumer(cfg)
		s.check(err)
		ctx, cancel := context.WithCancel(s.Context())
		m := &member{cancel: cancel, done: make(chan struct{})}
		s.members = append(s.members, m)
		go func() {
			defer close(m.done)
			for ctx.Err() == nil {
				records, _ := k.Poll(ctx, 2) // a failure shows in the counts
				for _, r := range records {
					time.Sleep(10 * time.Millisecond)
					s.note(r)
				}
				if err := k.Commit(s.Context()); err != nil {
					s.Error(err)
				}
			}
		}()
	},
}

func TestEveryPartitionGetsATurn(t *testing.T) {
	integration.Simulation(t)
	for name, c := range map[string]struct {
		partitions, records, valueBytes, maxBytes int
		via                                       string
	}{
		"Consume":                {12, 2000, 1, 0, "Consume"},
		"Concurrency":            {12, 2000, 1, 0, "Concurrency"},
		"Poll":                   {12, 2000, 1, 0, "Poll"},
		"200 partitions":         {200, 200, 50, 256 << 10, "Consume"},
		"batches fill memory":    {30, 500, 50, 32 << 10, "Concurrency"},
		"records fill the queue": {12, 15000, 1, 0, "Consume"},
	} {
		t.Run(name, func(t *testing.T) {
			withScene(t, 1, func(s *scene) {
				s.broker.Create("t", c.partitions)
				s.produce("t", c.partitions, c.records, bytes.Repeat([]byte("v"), c.valueBytes))
				s.create("quiet", 1, 0)
				receiveWith[c.via](s, client.ConsumerConfig{Topics: []string{"t", "quiet"}, MaxBytes: c.maxBytes})
				time.Sleep(3 * time.Second)
				s.produce("quiet", 1, 1, []byte("order"))

				before := make([]int, c.partitions)
				for range 2 {
					time.Sleep(8 * time.Second)
					if len(s.offsets("quiet", 0)) != 1 {
						t.Fatal("the quiet topic had no turn")
					}
					for p := range before {
						got := s.offsets("t", p)
						if len(got) == before[p] || !isSequence(got) {
							t.Fatalf("partition %d had no turn, or lost its order: %v", p, got)
						}
						before[p] = len(got)
					}
				}
				for _, p := range s.broker.Group("g").Partitions {
					if p.Committed == nil || *p.Committed == 0 {
						t.Fatalf("nothing of %s/%d is committed", p.Topic, p.Partition)
					}
				}
			})
		})
	}
}
