package upkeep

import (
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestOnlyRelayMustNotStop(t *testing.T) {
	for _, test := range []struct {
		size    int
		stopped topology.Ordinal
		isSafe  bool
	}{
		{size: 3, stopped: 0, isSafe: true},
		{size: 3, stopped: 1, isSafe: true},
		{size: 3, stopped: 2, isSafe: false},
		{size: 4, stopped: 2, isSafe: true},
		{size: 4, stopped: 3, isSafe: true},
	} {
		list := healthyReports(t, test.size)
		list[0].Troubles = []topology.Trouble{{RelayedPeer: new(topology.Ordinal(1))}}
		rollout := NewRollout(test.size, list)
		err := rollout.SafeToStop(test.stopped)
		if (err == nil) != test.isSafe {
			t.Errorf("%+v: SafeToStop returns %v", test, err)
		}

		plan, err := PlanRestart(rollout.view, test.stopped)
		if err != nil {
			t.Fatal(err)
		}
		stops := slices.ContainsFunc(plan.Risks, func(r Risk) bool {
			return r.Stops && strings.Contains(r.What, "between brokers 0 and 1")
		})
		if stops == test.isSafe {
			t.Errorf("%+v: the plan's risks are %+v", test, plan.Risks)
		}
	}
}
