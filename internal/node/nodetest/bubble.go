package nodetest

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
)

// bubbleStart is the time at which the test in a Bubble begins. A bubble's own clock starts in
// 2000, and brokers reject timestamps that are so old as being in the wrong unit.
var bubbleStart = time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC)

// Bubble runs test in virtual time, like synctest.Test. Time advances only while every goroutine
// waits, so computation and disk I/O take no time and the machine's load cannot cause a timeout.
//
// The clock stops for good if a goroutine waits for a real socket, or for a sync.Mutex whose holder
// waits for time to pass. Bubble panics in the second case; use wait.Mutex for such a lock.
//
// No other broker or Go client may run in the process at the same time, because their sync.Pools
// hold channels, which must not enter or leave a bubble. So t must not be parallel.
func Bubble(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	t.Setenv("NODETEST_BUBBLE", t.Name()) // panics if t is parallel
	recordbatch.Warm()
	emptyPools()
	defer emptyPools()
	done := make(chan struct{})
	defer close(done)
	go watchClock(done)
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(bubbleStart))
		// The clock stops when the test ends, so first let goroutines finish that only await a timer.
		t.Cleanup(func() { time.Sleep(5 * time.Minute) })
		test(t)
	})
}

// emptyPools empties every sync.Pool. A pooled value survives one collection.
func emptyPools() {
	runtime.GC()
	runtime.GC()
}
