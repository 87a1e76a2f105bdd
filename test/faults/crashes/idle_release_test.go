//go:build faults

package crashes

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// The start time and idle CPU time of `broker dev` depend on the machine, so their bounds are relative
// to the last release on the same machine.
func TestCostsAgainstLastRelease(t *testing.T) {
	if os.Getenv("SKEIN_SOAK") == "" {
		t.Skip("needs SKEIN_SOAK=1 and the machine to itself")
	}
	released := harness.ReleasedBroker(t, harness.LastRelease)

	t.Run("start time", func(t *testing.T) {
		timeStart := func(binary string) time.Duration {
			b, firstAck := startDev(t, binary)
			b.Kill()
			return firstAck
		}
		var old, current []time.Duration
		for range 9 {
			old = append(old, timeStart(released))
			current = append(current, timeStart(""))
		}
		wantNoRegression(t, medianDuration(old), medianDuration(current))
	})

	t.Run("idle CPU time", func(t *testing.T) {
		old, _ := startDev(t, released)
		current, _ := startDev(t, "")
		time.Sleep(5 * time.Second) // until the work of starting is over
		oldBefore := old.CPU(t)
		currentBefore := current.CPU(t)
		time.Sleep(30 * time.Second)
		wantNoRegression(t, old.CPU(t)-oldBefore, current.CPU(t)-currentBefore)
	})
}

// wantNoRegression allows half as much again, plus a few clock ticks.
func wantNoRegression(t *testing.T, old, current time.Duration) {
	t.Helper()
	limit := old*3/2 + 50*time.Millisecond
	t.Logf("%v, and %v in the last release", current, old)
	if current > limit {
		t.Errorf("%v is above the limit of %v", current, limit)
	}
}

func medianDuration(samples []time.Duration) time.Duration {
	return slices.Sorted(slices.Values(samples))[len(samples)/2]
}
