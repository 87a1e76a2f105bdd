package node

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/health"
	"github.com/skeinmq/skein/internal/ownership"
)

func TestShutdownIsAbandonedOnlyWithStalledDisk(t *testing.T) {
	for stalled, want := range map[bool]error{false: nil, true: errStalledShutdown} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			run := func() error {
				time.Sleep(time.Hour)
				return nil
			}
			probe := func() error {
				if stalled {
					time.Sleep(time.Minute)
				}
				return nil
			}
			err := abandonIfStalled(ctx, run, probe, func() time.Duration { return time.Second })
			if !errors.Is(err, want) || ctx.Err() == nil {
				t.Errorf("stalled %v: got %v, want %v after the stop signal", stalled, err, want)
			}
			time.Sleep(time.Hour)
		})
	}
}

func TestO22ReplacementBeginsWithTheVerdict(t *testing.T) {
	const self, peer = 0, 1
	for _, tc := range []struct {
		impaired, leader topology.Ordinal
		cause            topology.ImpairmentCause
		want             replacementStage
	}{
		{peer, peer, topology.CauseCPU, notReplaced},
		{self, self, topology.CauseCPU, beingReplaced},
		{self, peer, topology.CauseCPU, replaced},
		{self, self, topology.CauseDiskStalled, notReplaced}, // it may be the only broker
	} {
		a := health.Assessment{Impaired: map[topology.Ordinal]topology.Impairment{tc.impaired: {Cause: tc.cause}}}
		routes := []ownership.Route{{Generation: topology.Generation{Leader: tc.leader}}}
		if got := replacementStageOf(self, a, routes); got != tc.want {
			t.Errorf("%+v: got stage %d", tc, got)
		}
	}
}
