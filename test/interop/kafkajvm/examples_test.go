//go:build kafka

package kafkajvm

import (
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// Each example prints its own order and the other's, and commits both before it exits.
func TestExamples(t *testing.T) {
	c := startCluster(t, harness.ClusterOptions{})
	for group, example := range map[string]*jvm{
		"java-kafka": c.java(clientJars, "KafkaOrders"),
		"java-http":  c.java(clientJars, "HttpOrders"),
	} {
		example.awaitOutput(`customer-7 {"source":"java-kafka"}`, `customer-7 {"source":"java-http"}`)
		example.stop()
		c.live().WantKeyPartition(t, "orders", "customer-7")
		state, committed := c.group(group), 0
		for _, p := range state.Partitions {
			committed += p.Committed
		}
		if committed != 2 || len(state.Members) > 0 {
			t.Errorf("%s: got %+v, want 2 committed records and no members", group, state)
		}
	}
}
