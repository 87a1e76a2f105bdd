//go:build integration

package nodetest

import (
	"strings"
	"testing"
)

func TestOnlyAnIdleProcessHasAStoppedClock(t *testing.T) {
	const waiter = "goroutine 4 [sync.Mutex.Lock, synctest bubble 1]:\nmain.wait()"
	for holder, want := range map[string]string{
		"sleep (durable), synctest bubble 1": waiter,
		"runnable, synctest bubble 1":        "",
		"GC assist wait":                     "",
		"runnable":                           "",
		"semacquire":                         "",
	} {
		stacks := []string{
			"goroutine 1 [running]:\nmain.watch()",
			"goroutine 2 [chan receive, 2 minutes]:\nmain.main()",
			"goroutine 3 [" + holder + "]:\nmain.hold()",
			waiter,
		}
		got := mutexWaiters(strings.Join(stacks, "\n\n"))
		if got != want {
			t.Errorf("with a holder in %q: got %q, want %q", holder, got, want)
		}
	}
}
