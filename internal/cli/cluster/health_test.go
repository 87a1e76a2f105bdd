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

func TestUnknownIsNotShownAsComplete(t *testing.T) {
	r := topology.RangeStatus{Replicas: []topology.ReplicaStatus{{Connected: true, InStep: true, Missing: -1}}}
	table := repairTable([]topology.BrokerStatus{{Repair: &topology.RepairStatus{Incomplete: true}}})
	for _, text := range []string{replicasText(r), table} {
		if !strings.Contains(text, "unknown") {
			t.Errorf("%q does not say unknown", text)
		}
	}
}
