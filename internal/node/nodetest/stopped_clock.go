package nodetest

import (
	"runtime"
	"strings"
	"time"
)

// watchClock panics if a bubble's clock has stopped for good, instead of letting the test time out.
// It runs outside the bubble until done is closed. A busy machine cannot trigger it, because it
// requires that no goroutine of the bubble can run.
func watchClock(done <-chan struct{}) {
	ticker := time.NewTicker(4 * time.Second)
	defer ticker.Stop()
	var previous string
	for {
		select {
		case <-done:
			return
		case <-ticker.C:
		}
		stacks := make([]byte, 16<<20)
		stacks = stacks[:runtime.Stack(stacks, true)]
		waiters := mutexWaiters(string(stacks))
		if waiters != "" && waiters == previous {
			panic("virtual time has stopped: the holder of this mutex is blocked; see wait.Mutex\n\n" + waiters)
		}
		previous = waiters
	}
}

// mutexWaiters returns the stacks of a bubble's goroutines that wait for a mutex, if all its other
// goroutines are durably blocked. Otherwise it returns "".
func mutexWaiters(stacks string) string {
	var waiters []string
	for stack := range strings.SplitSeq(stacks, "\n\n") {
		state, _, _ := strings.Cut(stack, "\n")
		if !strings.Contains(state, "synctest bubble") || strings.Contains(state, "(durable)") {
			continue
		}
		if !strings.Contains(state, "Mutex.") {
			return ""
		}
		waiters = append(waiters, stack)
	}
	return strings.Join(waiters, "\n\n")
}
