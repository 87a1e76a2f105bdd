package admin

import (
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestRangeWaitsForAQuorumOfWorkingDisks(t *testing.T) {
	healthy := topology.BrokerStatus{Run: &uuid.UUID{1}}
	down := topology.BrokerStatus{}
	slow := topology.BrokerStatus{Run: &uuid.UUID{1}, Impaired: &topology.Impairment{Cause: topology.CauseDiskSlow}}
	stalled := topology.BrokerStatus{Run: &uuid.UUID{1}, Impaired: &topology.Impairment{Cause: topology.CauseDiskStalled}}
	for waits, brokers := range map[string][]topology.BrokerStatus{
		"":                               {stalled, slow, healthy},
		"broker 0: its disk has stalled": {stalled},
		"broker 0: its disk has stalled; broker 2: down":                 {stalled, healthy, down},
		"broker 1: its disk has stalled; broker 2: its disk has stalled": {healthy, stalled, stalled},
	} {
		r := topology.RangeStatus{State: topology.RangeOpen}
		for o := range topology.Ordinal(len(brokers)) {
			brokers[o].Ordinal = o
			r.Generation.Replicas = append(r.Generation.Replicas, topology.Replica{Ordinal: o})
		}
		markIfStalled(&r, brokers)
		if r.Waits != waits || (r.State == topology.RangeOpen) != (waits == "") {
			t.Errorf("the range is %s and waits for %q, want %q", r.State, r.Waits, waits)
		}
	}
}
