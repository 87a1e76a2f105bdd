//go:build integration

package nodetest

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestClusterKeepsRecordsThroughFaults(t *testing.T) {
	integration.Simulation(t)
	for name, fault := range map[string]func(*Cluster){
		"slow":       func(c *Cluster) { c.Slow(1, 300*time.Millisecond) },
		"isolated":   func(c *Cluster) { c.Isolate(1) },
		"stopped":    func(c *Cluster) { c.Stop(1) },
		"killed":     func(c *Cluster) { c.Kill(1) },
		"new disk":   func(c *Cluster) { c.ReplaceDisk(1) },
		"scaled out": func(c *Cluster) { c.Scale(5) },
		"scaled in":  func(c *Cluster) { c.Scale(2) },
	} {
		t.Run(name, func(t *testing.T) {
			Bubble(t, func(t *testing.T) { writeThroughFault(t, fault) })
		})
	}
}

// writeThroughFault writes to each partition before and during a fault, and reads after it.
func writeThroughFault(t *testing.T, fault func(*Cluster)) {
	const partitions = 3
	c := StartCluster(t, 3)
	c.Broker(0).Create("events", partitions)
	write := func(value string) {
		for p := range partitions {
			c.Broker(0).Add("events", p, client.Record{Value: []byte(value)})
		}
	}
	write("before")
	fault(c)
	write("during")
	c.Network.Heal()
	if !c.Broker(1).Running() {
		c.Start(1)
	}
	c.AwaitSettled()

	consumer := c.Kafka(kgo.ConsumeTopics("events"), kgo.ConsumerGroup("readers"))
	for read := 0; read < 2*partitions; {
		fetches := consumer.PollFetches(t.Context())
		c.must(fetches.Err())
		for _, r := range fetches.Records() {
			if want := []string{"before", "during"}[r.Offset]; string(r.Value) != want {
				t.Errorf("partition %d has %q at offset %d, want %q", r.Partition, r.Value, r.Offset, want)
			}
			read++
		}
	}
}
