package nodetest

import (
	"regexp"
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
// goroutines are durably blocked. Otherwise it returns "". The first stack is the caller's.
//
// The runtime takes a goroutine out of its bubble while it works for the garbage collector, which
// can last seconds on a busy machine. So the goroutines outside the bubble must be idle too.
func mutexWaiters(stacks string) string {
	var waiters []string
	for _, stack := range strings.Split(stacks, "\n\n")[1:] {
		state, _, _ := strings.Cut(stack, "\n")
		inBubble := strings.Contains(state, "synctest bubble")
		switch {
		case inBubble && strings.Contains(state, "(durable)"):
		case inBubble && strings.Contains(state, "Mutex."):
			waiters = append(waiters, stack)
		case inBubble || !idleState.MatchString(state):
			return ""
		}
	}
	return strings.Join(waiters, "\n\n")
}

var idleState = regexp.MustCompile(`\[(chan |select|sleep|syscall|IO wait|sync\.|synctest\.)`)
