package cluster

import (
	"reflect"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestWatchIgnoresHeartbeatsAndDiskUsage(t *testing.T) {
	state := func(tick, lag int64) core.ClusterInfo {
		replica := topology.ReplicaStatus{LastHeard: time.Unix(tick, 0), LagRecords: lag}
		return stableState(core.ClusterInfo{
			Ranges:  []topology.RangeStatus{{Replicas: []topology.ReplicaStatus{replica}}},
			Storage: core.StorageInfo{Free: tick, Bytes: tick},
		})
	}
	if !reflect.DeepEqual(state(1, 0), state(2, 0)) || reflect.DeepEqual(state(1, 0), state(1, 5)) {
		t.Error("only replica lag should count as a change")
	}
}

func TestStatusFailsForImpairedBroker(t *testing.T) {
	slow := topology.BrokerStatus{Ordinal: 1, Ready: true, Impaired: &topology.Impairment{Cause: topology.CauseDiskSlow}}
	err := checkHealth(core.ClusterInfo{Brokers: []topology.BrokerStatus{{Ready: true}, slow}})
	if want := "broker 1 is impaired (disk-slow)"; err == nil || err.Error() != want {
		t.Errorf("got %v, want %q", err, want)
	}
}
