package lifecycle

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestShutdownWaitsForTheOtherReplicas(t *testing.T) {
	const timeout = time.Minute
	for name, tc := range map[string]struct {
		absentFor time.Duration // broker 2
		from, to  time.Duration
	}{
		"healthy":    {0, 0, 0},
		"restarting": {10 * time.Second, 10 * time.Second, 10*time.Second + 2*stopCheckInterval},
		"gone":       {time.Hour, timeout, timeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			r := &Rollout{Members: memberOfThree(t, 0), StopTimeout: timeout, Stopping: new(atomic.Bool)}
			r.Statuses = func(context.Context) []topology.BrokerStatus {
				if time.Since(began) < tc.absentFor {
					return healthyStatuses()[:2]
				}
				return healthyStatuses()
			}
			r.AwaitSafeStop(t.Context())
			if took := time.Since(began); took < tc.from || took > tc.to {
				t.Errorf("%s: waited %v, want %v to %v", name, took, tc.from, tc.to)
			}
		})
	}
}

func TestProbePassesWithoutCatchUpOnlyOnKnowledge(t *testing.T) {
	leader := topology.Ordinal(0)
	for name, tc := range map[string]struct {
		up       bool // the leader, which sends no report
		troubles []topology.Trouble
		passes   bool
	}{
		"down":        {passes: true},
		"silent":      {up: true},
		"TLS failure": {troubles: []topology.Trouble{{Peer: &leader, Fails: topology.WorkPeers}}},
	} {
		synctest.Test(t, func(t *testing.T) {
			statuses := healthyStatuses()[1:]
			statuses[0].Troubles = tc.troubles
			r := &Rollout{
				Members: memberOfThree(t, 1), Started: time.Now(),
				Statuses: func(context.Context) []topology.BrokerStatus { return statuses },
				IsUp:     func(topology.Ordinal) bool { return tc.up },
			}
			time.Sleep(peerConnectGrace)
			if err := r.CheckCaughtUp(t.Context()); (err == nil) != tc.passes {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}

func TestProbeDoesNotPassDuringAChangeOfLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		statuses := healthyStatuses()
		statuses[1].Ranges[0].Replicas[0].Missing = 7
		r := &Rollout{Members: memberOfThree(t, 1), Started: time.Now(), Statuses: func(context.Context) []topology.BrokerStatus { return statuses }}
		time.Sleep(time.Minute)
		for _, state := range []string{topology.RangeOpen, topology.RangeBetween} {
			statuses[0].Ranges[0].State = state
			if r.CheckCaughtUp(t.Context()) == nil {
				t.Errorf("the probe passes while the range is %s", state)
			}
		}
	})
}
