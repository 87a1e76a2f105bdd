//go:build faults

package crashes

import (
	"os"
	"slices"
	"strconv"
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

	// Every partition has an expired record that its group has not read, which is the most work for retention.
	t.Run("idle CPU time with groups", func(t *testing.T) {
		old := startWithIdleGroups(t, released)
		current := startWithIdleGroups(t, "")
		awaitRetention(t, old, "probe")
		awaitRetention(t, current, "probe")
		time.Sleep(time.Minute) // until checkpoints and the lag monitor have caught up
		oldBefore := old.CPU(t)
		currentBefore := current.CPU(t)
		time.Sleep(2 * time.Minute)
		oldUsed := old.CPU(t) - oldBefore
		used := current.CPU(t) - currentBefore
		t.Logf("%v, and %v in the last release", used, oldUsed)
		if used > oldUsed*6/5 {
			t.Error("that is more than 1.2 times as much")
		}
	})
}

// startWithIdleGroups starts a broker with 10,000 partitions and 2,000 groups.
func startWithIdleGroups(t *testing.T, binary string) *harness.Broker {
	const topics, partitions = 2000, 5
	b := harness.Start(t, harness.Options{Binary: binary, Dir: smallDisk(t, 4096), Env: shortDefaultAge})
	for i := range topics {
		name := "topic-" + strconv.Itoa(i)
		b.CreateTopic(t, name, partitions, "")
		abandon(t, b, name)
		writeToPartitions(t, b, name, partitions, partitions)
	}
	return b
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
