//go:build cluster

package cluster

import (
	"fmt"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// TestStorm draws faults from the seed, one after the other and two at a time: kills, pauses, cuts in one direction or
// both, lost packets, restarts, a lost disk once all was whole again. Between them it waits until writes go on.
func TestStorm(t *testing.T) {
	t.Parallel()
	rng := random(t)
	c := start(t, harness.ClusterOptions{Network: true, Size: *sizeFlag})
	l := startLoads(t, c)
	n := c.Size()
	moment := func() time.Duration { return 100*time.Millisecond + time.Duration(rng.Int64N(int64(3*time.Second))) }
	faults := []struct {
		name  string
		begin func(i int)
		end   func(i int)
	}{
		{"killed", func(i int) { c.Kill(i) }, func(i int) { c.Start(t, i) }},
		{"killed for a moment", func(i int) { c.Kill(i); c.Start(t, i) }, func(int) {}},
		{"stopped", func(i int) { c.Stop(t, i) }, func(i int) { c.Start(t, i) }},
		{"paused", func(i int) { c.Pause(i) }, func(i int) { c.Resume(i) }},
		{"cut off", func(i int) { c.Net.Isolate(t, i) }, func(int) { c.Net.Heal(t) }},
		{"cut off from one", func(i int) { c.Net.Isolate(t, i, (i+1)%n) }, func(int) { c.Net.Heal(t) }},
		{"heard by one only", func(i int) { c.Net.Cut(t, i, (i+1)%n) }, func(int) { c.Net.Heal(t) }},
		{"heard by nobody", func(i int) {
			for j := range n {
				if j != i {
					c.Net.Cut(t, i, j)
				}
			}
		}, func(int) { c.Net.Heal(t) }},
		{"losing packets", func(int) { c.Net.Loss(t, 100) }, func(int) { c.Net.Heal(t) }},
		{"robbed of its disk", func(i int) {
			c.WaitWhole(t, time.Minute)
			c.Kill(i)
			c.Wipe(t, i)
			c.Start(t, i)
		}, func(int) { c.WaitWhole(t, time.Minute) }},
	}
	for begin := time.Now(); time.Since(begin) < long(25*time.Second, 5*time.Minute); {
		first, second := faults[rng.IntN(len(faults))], faults[rng.IntN(len(faults)-1)] // the last one alone
		i, j := rng.IntN(n), rng.IntN(n)
		said := fmt.Sprintf("broker %d is %s", i, first.name)
		two := rng.IntN(2) == 0 && i != j && first.name != "robbed of its disk"
		if two {
			said += fmt.Sprintf(", broker %d is %s", j, second.name)
		}
		t.Logf("%s: %s", time.Now().Format("05.000"), said)
		first.begin(i)
		time.Sleep(moment())
		if two {
			second.begin(j)
			time.Sleep(moment())
			second.end(j)
		}
		first.end(i)
		l.writesGoOn(t, 30*time.Second)
		time.Sleep(moment() / 3)
	}
	l.stop(t)
}
