package cluster

import (
	"fmt"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestExitCodeOfStatus(t *testing.T) {
	for want, change := range map[string]func(*topology.BrokerStatus, *topology.RangeStatus){
		"<nil>": func(b *topology.BrokerStatus, _ *topology.RangeStatus) {
			b.Troubles = []topology.Trouble{{What: "its clock is wrong"}}
			b.Stalling = &topology.Impairment{Cause: topology.CauseCPU}
		},
		"broker 0: its disk rejects writes": func(b *topology.BrokerStatus, _ *topology.RangeStatus) {
			b.Troubles = []topology.Trouble{{What: "its disk rejects writes", Fails: topology.WorkWrites}}
		},
		"range 0 has no leader":    func(_ *topology.BrokerStatus, r *topology.RangeStatus) { r.State = topology.RangeBetween },
		"broker 0 is disconnected": func(_ *topology.BrokerStatus, r *topology.RangeStatus) { r.Replicas[0].Connected = false },
	} {
		info := core.ClusterInfo{
			Brokers: []topology.BrokerStatus{{Ready: true}},
			Ranges:  []topology.RangeStatus{{State: topology.RangeOpen, Replicas: []topology.ReplicaStatus{{Connected: true}}}},
		}
		change(&info.Brokers[0], &info.Ranges[0])
		if got := fmt.Sprint(checkHealth(info)); !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// Brokers 3 and 4 are the majority of a range when the cluster shrinks to three.
func TestStatusNamesTheVolumesOfAnUnfinishedHandover(t *testing.T) {
	generation := topology.Generation{Replicas: []topology.Replica{{Ordinal: 4}, {Ordinal: 1}, {Ordinal: 3}}}
	for name, tc := range map[string]struct {
		size     int
		responds topology.Ordinal
		want     string
	}{
		"both have stopped": {3, 1, "keep the volume of broker 3 and of broker 4; to resume it, scale to 5 brokers"},
		"one still drains":  {3, 4, "keep the volume of broker 3; to resume it, scale to 4 brokers"},
		"none was removed":  {5, 1, "has a quorum"},
	} {
		var info core.ClusterInfo
		info.Size = tc.size
		info.Brokers = []topology.BrokerStatus{{Ordinal: tc.responds, Ready: true}}
		info.Ranges = []topology.RangeStatus{{State: topology.RangeWaiting, Generation: generation}}
		got := fmt.Sprint(checkHealth(info))
		namesVolumes := strings.Contains(got, "volume")
		if !strings.Contains(got, tc.want) || namesVolumes != (tc.size == 3) {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}

func TestUnknownIsNotShownAsComplete(t *testing.T) {
	r := topology.RangeStatus{Replicas: []topology.ReplicaStatus{{Connected: true, InStep: true, Missing: -1}}}
	table := repairTable([]topology.BrokerStatus{{Repair: &topology.RepairStatus{Incomplete: true}}})
	for _, text := range []string{replicasText(r), table} {
		if !strings.Contains(text, "unknown") {
			t.Errorf("%q does not say unknown", text)
		}
	}
}
