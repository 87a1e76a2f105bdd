package lifecycle

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/discovery"
)

// O10: broker 3 is listed again, but is no replica yet. The others are still copying its history.
func TestO10CanceledDrainOutlastsTheCopy(t *testing.T) {
	for name, tc := range map[string]struct {
		canceledAgo time.Duration
		copyTime    time.Duration
		want        time.Duration
	}{
		"the drain was just canceled": {time.Second, 2 * time.Minute, 2 * time.Minute},
		"the copy is nearly done":     {0, 0, rejoinTime},
		"a later restart":             {time.Hour, 2 * time.Minute, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			list, err := discovery.NewStatic(3, []string{"a", "b", "c", "d"})
			if err != nil {
				t.Fatal(err)
			}
			members := &Membership{Discoverer: list, Owner: &fakeOwner{}}
			settings := &conf.Settings{DrainTimeout: time.Hour}
			began := time.Now()
			rollout := &Rollout{Members: members, StopTimeout: time.Minute, Stopping: new(atomic.Bool)}
			rollout.Statuses = func(context.Context) []topology.BrokerStatus {
				statuses := healthyStatuses()
				if time.Since(began) < tc.copyTime {
					statuses[1].Ranges[0].Replicas[0].Missing = 7
					statuses[2].Ranges[0].Replicas[0].Missing = 7
				}
				return statuses
			}
			d := &Decommissioner{
				Settings: settings, Members: members, Deadline: NewStopDeadline(settings),
				IsUp: func(topology.Ordinal) bool { return true }, canceledAt: began.Add(-tc.canceledAgo),
			}
			d.AwaitSafeStop(t.Context(), rollout, false)
			if took := time.Since(began); took < tc.want || took > tc.want+2*stopCheckInterval {
				t.Errorf("%s: stopped after %v, want %v", name, took, tc.want)
			}
		})
	}
}
