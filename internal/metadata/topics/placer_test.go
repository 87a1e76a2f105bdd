package topics

import (
	"slices"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestSmallTopicsAreSpread(t *testing.T) {
	for _, brokers := range []int{3, 4, 5, 9} {
		for _, partitions := range []int{1, 2, 3, 7} {
			pl := newPlacer(&Config{Brokers: func() int { return brokers }})
			pl.leader = func(start token.Token) topology.Ordinal { // several ranges each, in uneven shares
				return topology.Ordinal(token.Index(48, start) % brokers)
			}
			load := make([]int, brokers)
			for i := range 90 {
				topic := topology.Topic{ID: uuid.UUID{byte(i)}, Partitions: partitions}
				pl.place(&topic)
				if i%3 == 0 {
					pl.resize(&topic, 0) // deleted
					continue
				}
				for p := range topology.Partition(partitions) {
					load[pl.leader(topic.PartitionToken(p))]++
				}
				if slices.Max(load)-slices.Min(load) > partitions {
					t.Fatalf("topics of %d partitions: leader counts %v", partitions, load)
				}
			}
		}
	}
}
