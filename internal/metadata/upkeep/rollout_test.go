package upkeep

import (
	"slices"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/upkeep/upkeeptest"
)

type reports = []topology.BrokerStatus

func healthyReports(t *testing.T, size int) reports {
	list := make(reports, size)
	for o, s := range viewOf(t, upkeeptest.NewCluster(size)).Surveys {
		for i := range s.Ranges {
			r := &s.Ranges[i]
			for _, replica := range r.Generation.Replicas {
				leads := r.Generation.Leader == o
				if leads || replica.Ordinal == o {
					r.Replicas = append(r.Replicas, topology.ReplicaStatus{Ordinal: replica.Ordinal, Connected: leads, InStep: leads})
				}
			}
		}
		list[o] = s.BrokerStatus
	}
	return list
}

func TestRollout(t *testing.T) {
	// With three brokers, range 2 has the replicas 2, 0 and 1. Every case impairs broker 0.
	for name, tc := range map[string]struct {
		size     int
		change   func(reports) reports
		caughtUp bool
		mayStop  []topology.Ordinal
	}{
		"healthy":          {3, func(r reports) reports { return r }, true, []topology.Ordinal{1, 2}},
		"down":             {3, func(r reports) reports { return r[1:] }, false, nil},
		"not ready":        {3, func(r reports) reports { r[0].Ready = false; return r }, false, nil},
		"new disk":         {3, func(r reports) reports { r[0].Disk = &uuid.Max; return r }, false, nil},
		"repairing":        {3, func(r reports) reports { r[0].Ranges[2].Replicas[0].Missing = 5; return r }, false, nil},
		"not scanned":      {3, func(r reports) reports { r[0].Ranges[2].Replicas[0].Missing = -1; return r }, false, nil},
		"lagging":          {3, func(r reports) reports { r[2].Ranges[2].Replicas[1].InStep = false; return r }, false, nil},
		"no shared range":  {6, func(r reports) reports { return r[1:] }, false, []topology.Ordinal{4}},
		"two brokers":      {2, func(r reports) reports { return r[1:] }, false, []topology.Ordinal{1}},
		"before bootstrap": {3, func(reports) reports { return reports{{Ready: true}} }, false, []topology.Ordinal{1, 2}},
	} {
		r := NewRollout(tc.size, tc.change(healthyReports(t, tc.size)))
		if err := r.CaughtUp(0); (err == nil) != tc.caughtUp {
			t.Errorf("%s: CaughtUp(0) = %v", name, err)
		}
		for o := topology.Ordinal(1); int(o) < tc.size; o++ {
			if err := r.SafeToStop(o); (err == nil) != slices.Contains(tc.mayStop, o) {
				t.Errorf("%s: SafeToStop(%d) = %v", name, o, err)
			}
		}
	}
}

func TestRolloutRecognizesFullShutdown(t *testing.T) {
	list := healthyReports(t, 3)
	for i := range list {
		list[i].StopRequested = true
		if r, all := NewRollout(3, list), i == 2; r.AllStopping() != all || r.AnyCaughtUp() == all {
			t.Errorf("%d stopping: AllStopping = %v, AnyCaughtUp = %v", i+1, r.AllStopping(), r.AnyCaughtUp())
		}
	}
}

func TestRestartPlanWarnsOfCatchUp(t *testing.T) {
	v := viewOf(t, upkeeptest.NewCluster(3))
	v.Ranges = healthyReports(t, 3)[0].Ranges
	v.Ranges[0].Replicas[1].Missing = 7
	for broker, want := range []int{1, 0, 1} {
		if p, err := PlanRestart(v, topology.Ordinal(broker)); err != nil || len(p.Risks) != want {
			t.Errorf("broker %d: risks %v, error %v; want %d risks", broker, p.Risks, err, want)
		}
	}
}
