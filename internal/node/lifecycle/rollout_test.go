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
