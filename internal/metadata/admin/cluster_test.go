package admin

import (
	"context"
	"testing"

	"github.com/skeinmq/skein/internal/core/placement"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/discovery"
)

// anyLogs can be embedded, while a field named Logs would hide the method of that name.
type anyLogs = Logs

type emptyDisk struct{ anyLogs }

func (emptyDisk) LastDiskUsage() data.DiskUsage { return data.DiskUsage{} }

type idleRepair struct{ Repair }

func (idleRepair) RepairStatus() topology.RepairStatus { return topology.RepairStatus{} }

// If the status omitted the broker, it would look as if its drain had finished.
func TestWithdrawnBrokerIsListedWhileDecommissioning(t *testing.T) {
	members, err := discovery.NewStatic(0, []string{"a", "b", "c"})
	if err != nil {
		t.Fatal(err)
	}
	stalled := topology.Impairment{Cause: topology.CauseDiskStalled}
	peer := topology.BrokerStatus{Ordinal: 1, ImpairedPeers: map[topology.Ordinal]topology.Impairment{3: stalled}}
	a := &Admin{cfg: Config{
		Broker:        Broker{Ports: func() map[string]int { return nil }},
		Members:       members,
		Logs:          emptyDisk{},
		Repair:        idleRepair{},
		StoredBytes:   func() int64 { return 0 },
		Produced:      func() (int64, int64) { return 0, 0 },
		StopRequested: func() bool { return false },
		DialError:     func(topology.Ordinal) error { return nil },
		Troubles:      func() []topology.Trouble { return nil },
		Zones:         func() (none placement.Zones) { return none },
		Ranges:        func() []topology.RangeStatus { return nil },
		Others:        func(context.Context) []topology.BrokerStatus { return []topology.BrokerStatus{peer} },
	}}

	list := a.brokers(t.Context(), members.Cluster())
	if len(list) != 4 {
		t.Fatalf("the status lists %d brokers, want 4", len(list))
	}
	if b := list[3]; b.Ordinal != 3 || !b.Leaving || b.Impaired == nil || *b.Impaired != stalled {
		t.Errorf("got %+v", b)
	}
}

func TestALastingFaultNamesTheFollower(t *testing.T) {
	brokers := []topology.BrokerStatus{{Ordinal: 0}, {Ordinal: 1}, {Ordinal: 2}}
	nameFaultyFollowers(brokers, []topology.RangeStatus{{Replicas: []topology.ReplicaStatus{
		{Ordinal: 1, Fault: &topology.ReplicaFault{Detail: "it lags", Lasting: true}},
		{Ordinal: 2, Fault: &topology.ReplicaFault{Detail: "it lagged once"}},
	}}})
	trouble, _ := brokers[1].Failure(topology.WorkReplication)
	if trouble.What != "it does not keep up with broker 0: it lags" || brokers[0].IsFailing() || brokers[2].IsFailing() {
		t.Errorf("%+v", brokers)
	}
}
