package upkeep

import (
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/upkeep/upkeeptest"
)

// viewWith returns the view of three brokers with these reports. Broker i leads range i.
func viewWith(t *testing.T, list reports) View {
	v := viewOf(t, upkeeptest.NewCluster(3))
	v.Brokers = list
	for i, s := range list {
		v.Surveys[s.Ordinal] = topology.Survey{BrokerStatus: s}
		v.Ranges[i] = s.Ranges[i]
	}
	return v
}

func TestPlansCountOnlyReplicasThatKeepUp(t *testing.T) {
	fault := func(f topology.ReplicaFault) func(reports) {
		return func(r reports) { r[2].Ranges[2].Replicas[2].Fault = &f }
	}
	fails := func(work topology.Work) func(reports) {
		return func(r reports) { r[1].Troubles = []topology.Trouble{{What: "its error", Fails: work}} }
	}
	// Every case concerns broker 1, which would take over from broker 0.
	for name, tc := range map[string]struct {
		change       func(reports)
		stops, leads bool
	}{
		"unwritable":   {fails(topology.WorkWrites), true, false},
		"expired":      {fails(topology.WorkPeers), true, false},
		"unreadable":   {fails(topology.WorkReads), false, true},
		"failing":      {fault(topology.ReplicaFault{Cause: topology.FaultFailing}), true, false},
		"keeps behind": {fault(topology.ReplicaFault{Cause: topology.FaultLagging, Lasting: true}), true, false},
		"brief lag":    {fault(topology.ReplicaFault{Cause: topology.FaultLagging}), false, false},
		"disconnected": {func(r reports) { r[2].Ranges[2].Replicas[2].Connected = false }, true, true},
	} {
		list := healthyReports(t, 3)
		tc.change(list)
		p, err := PlanRestart(viewWith(t, list), 0)
		if err != nil || len(p.Risks) == 0 || !strings.Contains(p.Risks[0].What, "broker 1") {
			t.Fatalf("%s: risks %v, error %v", name, p.Risks, err)
		}
		stops := slices.ContainsFunc(p.Risks, func(r Risk) bool { return r.Stops })
		if stops != tc.stops || (p.Moves[0].To == 1) != tc.leads {
			t.Errorf("%s: %+v", name, p)
		}
		r := NewRollout(3, list)
		if (r.SafeToStop(0) != nil) != tc.stops || r.SafeToStop(1) != nil {
			t.Errorf("%s: SafeToStop(0) = %v, SafeToStop(1) = %v", name, r.SafeToStop(0), r.SafeToStop(1))
		}
	}
}

func TestFailingBrokersDoNotWaitForEachOther(t *testing.T) {
	list := healthyReports(t, 3)
	for i := range list {
		list[i].Troubles = []topology.Trouble{{What: "its disk is full", Fails: topology.WorkWrites}}
	}
	if err := NewRollout(3, list).SafeToStop(0); err != nil {
		t.Error(err)
	}
}

func TestUnknownMissingRecordsAreAFinding(t *testing.T) {
	list := healthyReports(t, 3)
	list[0].Ranges[0].Replicas[1].Missing = -1
	v := viewWith(t, list)
	if found := checkComplete(&v); len(found) != 1 || found[0].Where != "broker 1" {
		t.Errorf("findings: %+v", found)
	}
}

func TestLostRecordsAreNotReplicatedButNeedNoWait(t *testing.T) {
	list := healthyReports(t, 3)
	list[1].Repair = &topology.RepairStatus{LostOffsets: 5}
	cluster := viewWith(t, list).Overview
	if !strings.Contains(Unreplicated(cluster), "5 offsets") || Unrepaired(cluster) != "" {
		t.Errorf("Unreplicated = %q, Unrepaired = %q", Unreplicated(cluster), Unrepaired(cluster))
	}
}
