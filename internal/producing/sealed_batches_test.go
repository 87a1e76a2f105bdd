package producing

import (
	"testing"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// leaderPerPartition routes partition p of a topic to broker p+1.
type leaderPerPartition struct {
	Router
	topic *topology.Topic
}

func (r leaderPerPartition) Route(start token.Token) (route topology.Route, _ bool) {
	route.Generation.Leader = topology.Ordinal(r.topic.PartitionOf(start)) + 1
	return route, true
}

func TestKeylessRecordsOfATransactionStayInTheZone(t *testing.T) {
	topic := &topology.Topic{Partitions: 6}
	c := &Coalescer{cfg: CoalescerConfig{Router: leaderPerPartition{topic: topic}}}
	fallback := topic.PartitionToken(1)
	if p := c.keylessPartition(topic, fallback); p != 1 {
		t.Errorf("without zones: partition %d, want 1", p)
	}
	c.cfg.Near = func(leader topology.Ordinal) bool { return leader == 5 }
	if p := c.keylessPartition(topic, fallback); p != 4 {
		t.Errorf("with zones: partition %d, want 4", p)
	}
}
