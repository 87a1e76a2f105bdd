//go:build integration

package nodetest

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestSkipFiresEachDueTimerOnce(t *testing.T) {
	Bubble(t, func(t *testing.T) {
		const day = 24 * time.Hour
		var ticks, fired atomic.Int64
		go func() {
			for tick := time.Tick(time.Second); ; {
				select {
				case <-tick:
					ticks.Add(1)
				case <-t.Context().Done():
					return
				}
			}
		}()
		count := func() { fired.Add(1) }
		time.AfterFunc(day/2, count)
		time.AfterFunc(3*day, count).Reset(time.Hour)
		time.AfterFunc(time.Hour, count).Reset(day + time.Second)
		time.AfterFunc(time.Hour, count).Stop()
		want := func(elapsed time.Duration, wantTicks, wantFired int64) {
			t.Helper()
			synctest.Wait()
			if time.Since(bubbleStart) != elapsed || ticks.Load() != wantTicks || fired.Load() != wantFired {
				t.Fatalf("%d ticks and %d timers after %v, want %d and %d after %v",
					ticks.Load(), fired.Load(), time.Since(bubbleStart), wantTicks, wantFired, elapsed)
			}
		}

		Skip(t, day)
		want(day, 1, 2)
		time.Sleep(3 * time.Second)
		want(day+3*time.Second, 4, 3)
	})
}
