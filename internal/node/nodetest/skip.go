package nodetest

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"
)

// Skip advances the clock of a Bubble by d at no cost, as if all its machines had been suspended and
// their clocks had run on. Every timer that is due by then fires once, late. So a periodic loop runs
// once instead of millions of times, and every pending deadline passes.
//
// Package synctest always advances to the earliest timer, which the runtime caches. Skip overwrites that
// cache while nothing else can run, and the runtime repairs it when it fires the timers. Skip fails the
// test if a release of Go has moved these fields.
func Skip(t testing.TB, d time.Duration) {
	t.Helper()
	synctest.Wait()
	target := time.Now().Add(d).UnixNano()
	arrived := make(chan struct{})
	timer := (*runtimeTimer)(unsafe.Pointer(time.AfterFunc(d, func() { close(arrived) })))
	if timer.when != target || timer.heap == nil || timer.heap.earliest.Load() != timer.heap.entries[0].when {
		t.Fatal("runtimeTimer no longer matches runtime/time.go")
	}
	timer.heap.earliest.Store(target)
	timer.heap.earliestModified.Store(target)
	<-arrived
}

// runtimeTimer has the layout of runtime.timeTimer, up to the field ts.
type runtimeTimer struct {
	_    unsafe.Pointer // c
	_    bool           // init
	_    uintptr        // mu
	_    [3]uint32      // flags, blocked, rand
	when int64
	_    int64   // period
	_    func()  // f
	_    any     // arg
	_    uintptr // seq
	heap *runtimeTimerHeap
}

// runtimeTimerHeap has the layout of runtime.timers.
type runtimeTimerHeap struct {
	_       uintptr // mu
	entries []struct {
		_    unsafe.Pointer // timer
		when int64
	}
	_                [2]uint32 // len, zombies
	_                uintptr   // raceCtx
	earliest         atomic.Int64
	earliestModified atomic.Int64
}
