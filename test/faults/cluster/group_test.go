//go:build cluster

package cluster

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// group is what members of a consumer group were given.
type group struct {
	name string

	mu        sync.Mutex
	delivered map[[2]int64]int // partition and offset: how often
	errors    map[string]int   // that polls got, while brokers come and go
}

func newGroup(name string) *group {
	return &group{name: name, delivered: map[[2]int64]int{}, errors: map[string]int{}}
}

// consume polls as one member through any broker until stop is closed. It commits an answer by the poll after it, with
// its id, so a record that was never handed to it is never committed by it.
func (g *group) consume(c *harness.Cluster, id string, stop chan struct{}) {
	registered := map[*harness.Broker]bool{} // processes that this member has said hello to
	last := "none"
	for n := rand.IntN(100); ; n++ {
		select {
		case <-stop:
			return
		default:
		}
		live := c.Live()
		if len(live) == 0 {
			time.Sleep(50 * time.Millisecond) // nobody to ask
			continue
		}
		b := live[n%len(live)]
		var err error
		if !registered[b] {
			err = b.TryRegister(id, g.name, topic)
			registered[b] = err == nil
		}
		var records []harness.PolledRecord
		if err == nil {
			var next string
			records, next, err = b.Poll(id, "maxRecords=500&wait=100ms&ack="+last)
			if last = next; next == "" {
				last = "none"
			}
		}
		g.mu.Lock()
		for _, r := range records {
			g.delivered[[2]int64{int64(r.Partition), r.Offset}]++
		}
		if err != nil {
			g.errors[fmt.Sprintf("%.60s", err)]++
			registered[b] = false
		}
		g.mu.Unlock()
		if err != nil {
			time.Sleep(50 * time.Millisecond) // it comes back or is left out
		}
	}
}

func (g *group) count() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.delivered)
}

// await waits for the delivery of the stored records. After a failure it logs what distinguishes a
// stalled partition from skipped records.
func (g *group) await(t *testing.T, c *harness.Cluster, stored map[[2]int64]bool) {
	t.Helper()
	defer func() {
		if !t.Failed() {
			return
		}
		g.mu.Lock()
		defer g.mu.Unlock()
		missing := map[int64][]int64{}
		for at := range stored {
			if g.delivered[at] == 0 {
				missing[at[0]] = append(missing[at[0]], at[1])
			}
		}
		for p, offsets := range missing {
			t.Logf("partition %d lacks %d deliveries between offsets %d and %d", p, len(offsets), slices.Min(offsets), slices.Max(offsets))
		}
		t.Logf("errors of polls: %v", g.errors)
		for _, b := range c.Live() {
			r, err := b.Do("GET", harness.AdminPort, "/v1/groups/"+g.name, nil)
			t.Logf("the group on %s: %s %v", b.Host, r.Body, err)
		}
	}()
	harness.Eventually(t, 30*time.Second, "all that is stored is delivered", func() bool { return g.count() >= len(stored) })
}

// TestGroupAcrossKills: three members of a group poll through any broker while brokers are killed and paused under load. Every
// record that is stored is delivered (docs/internals/groups.md: at least once), and most of them once.
//
//ci:gate
func TestGroupAcrossKills(t *testing.T) {
	t.Parallel()
	rng := random(t)
	c := start(t, harness.ClusterOptions{})
	l := startLoads(t, c)
	g := newGroup("g")
	stop := make(chan struct{})
	var wg sync.WaitGroup
	for i := range 3 {
		wg.Go(func() { g.consume(c, fmt.Sprintf("c%d", i), stop) })
	}
	harness.Eventually(t, 20*time.Second, "the group is given records", func() bool { return g.count() > 100 })
	for range 3 {
		victim := rng.IntN(c.Size())
		if rng.IntN(3) == 0 {
			c.Pause(victim)
			time.Sleep(3 * time.Second) // longer than failure-timeout and lease
			c.Resume(victim)
		} else {
			c.Kill(victim)
			time.Sleep(2 * time.Second) // away
			c.Start(t, victim)
		}
		time.Sleep(2 * time.Second) // all are there
		before := g.count()
		harness.Eventually(t, 20*time.Second, "the group is given records again", func() bool { return g.count() > before+100 })
	}
	l.stop(t)
	stored := map[[2]int64]bool{}
	for p, records := range c.Broker(0).ReadAll(t, topic, partitions) {
		for _, r := range records {
			stored[[2]int64{int64(p), r.Offset}] = true
		}
	}
	g.await(t, c, stored)
	close(stop)
	wg.Wait()
	twice := 0
	for at, n := range g.delivered {
		if !stored[at] {
			t.Errorf("%d@%d was delivered, and is not stored", at[0], at[1])
		}
		if n > 1 {
			twice++
		}
	}
	t.Logf("%d stored and delivered, %d of them more than once; errors of polls: %v", len(stored), twice, g.errors)
	if twice > len(stored)/2 {
		t.Errorf("%d of %d records were delivered more than once", twice, len(stored))
	}
}
