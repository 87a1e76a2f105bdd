package node

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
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
