package replication

import (
	"testing"
	"time"
)

func TestBootClockCountsSuspendsButNotClockSteps(t *testing.T) {
	var suspended time.Duration
	reads := 0
	clock := &bootClock{suspendedTotal: func() time.Duration { reads++; return suspended }}
	for _, step := range []struct {
		name                             string
		monotonic, wall, suspended, want time.Duration // in seconds
		reads                            int
	}{
		{"start", 0, 0, 0, 0, 1},
		{"running", 5, 5, 0, 5, 1},
		{"suspended", 6, 66, 60, 66, 2},
		{"wall clock set back", 7, -100, 60, 67, 3},
		{"wall clock set forward", 8, 900, 60, 68, 4},
		{"low reading", 9, 0, 59, 69, 5},
	} {
		suspended = step.suspended * time.Second
		got := clock.elapsed(step.monotonic*time.Second, step.wall*time.Second)
		if want := step.want * time.Second; got != want || reads != step.reads {
			t.Errorf("%s: %v after %d reads, want %v after %d", step.name, got, reads, want, step.reads)
		}
	}
}
