package upkeep

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/upkeep/upkeeptest"
)

func TestPlansAvoidImpairedBroker(t *testing.T) {
	for _, cause := range topology.ImpairmentCauses {
		t.Run(string(cause), func(t *testing.T) {
			v := viewOf(t, upkeeptest.NewCluster(3))
			v.Brokers = reports{{Ordinal: 1, Impaired: &topology.Impairment{Cause: cause}}}
			restart, err := PlanRestart(v, 0)
			if err != nil {
				t.Fatal(err)
			}
			if len(restart.Risks) != 3 {
				t.Errorf("risks = %v, want one for each range", restart.Risks)
			}
			for _, risk := range restart.Risks {
				named := strings.Contains(risk.What, fmt.Sprintf("broker 1 is impaired (%s)", cause))
				if !named || risk.Stops != (cause == topology.CauseDiskStalled) {
					t.Errorf("risk = %+v", risk)
				}
			}
			scale, err := PlanScale(v, 4)
			if err != nil {
				t.Fatal(err)
			}
			for _, move := range slices.Concat(restart.Moves, scale.Moves) {
				if move.To == 1 {
					t.Errorf("the impaired broker would lead: %+v", move)
				}
			}
			if findings := checkBrokers(&v); len(findings) != 1 || !strings.Contains(findings[0].What, string(cause)) {
				t.Errorf("findings = %v, want the impairment", findings)
			}
		})
	}
}

func TestRolloutDoesNotCountOnStalledBroker(t *testing.T) {
	stalled := topology.Impairment{Cause: topology.CauseDiskStalled}
	responding := healthyReports(t, 3)
	responding[0].Impaired = &stalled
	withdrawn := healthyReports(t, 3)[1:]
	withdrawn[0].ImpairedPeers = map[topology.Ordinal]topology.Impairment{0: stalled}

	for _, list := range []reports{responding, withdrawn} {
		r := NewRollout(3, list)
		for _, err := range []error{r.CaughtUp(0), r.SafeToStop(1)} {
			if want := "broker 0 is impaired (disk-stalled)"; fmt.Sprint(err) != want {
				t.Errorf("%d reports: got %v, want %q", len(list), err, want)
			}
		}
	}
}

func TestRolloutCountsOnSlowBrokerWhileInSync(t *testing.T) {
	list := healthyReports(t, 3)
	list[0].Impaired = &topology.Impairment{Cause: topology.CauseDiskSlow}
	if err := NewRollout(3, list).SafeToStop(1); err != nil {
		t.Errorf("in sync: %v", err)
	}
	list[2].Ranges[2].Replicas[1].InStep = false
	if err := NewRollout(3, list).SafeToStop(1); !strings.Contains(fmt.Sprint(err), "disk-slow") {
		t.Errorf("lagging: got %v, want the cause", err)
	}
}
