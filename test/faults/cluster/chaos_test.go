//go:build cluster

package cluster

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

var (
	recordsFlag = flag.Int("records", 0, "records of TestAtLeastOnce; default 60,000, with -long 2,000,000")
	chaosFlag   = flag.Duration("chaos", 0, "how long TestAtLeastOnce kills; default 18s, with -long 3m")
	stylesFlag  = flag.String("styles", "", "styles of consuming in TestAtLeastOnce, with commas between them; default all")
	faultsFlag  = flag.String("faults", "", "what happens to brokers in TestAtLeastOnce, with commas between it; default all")
	livesFlag   = flag.Duration("lives", 6*time.Second, "how long a member lives on average in TestAtLeastOnce")
)

// chaos kills, pauses and cuts off brokers, and knows when that is over.
type chaos struct {
	c     *harness.Cluster
	w     *harness.Disturbances
	rng   *rand.Rand
	count map[string]int
}

// fault does one thing at random and undoes it. What follows of it counts until the cluster is whole.
func (x *chaos) fault(t *testing.T) {
	t.Helper()
	i := x.rng.IntN(x.c.Size())
	away := 500*time.Millisecond + time.Duration(x.rng.Int64N(int64(2500*time.Millisecond)))
	longer := away + 2*time.Second // than failure-timeout and lease
	faults := []string{"killed", "killed", "paused", "paused", "cut off", "stopped", "not heard", "deaf", "hard to reach", "all killed"}
	if *faultsFlag != "" {
		faults = strings.Split(*faultsFlag, ",")
	}
	what := choose(x.rng, faults...)
	x.count[what]++
	end := x.w.Begin("", "broker "+what)
	switch what {
	case "killed":
		x.c.Kill(i)
		time.Sleep(away)
		x.c.Start(t, i)
	case "stopped":
		x.c.Stop(t, i)
		time.Sleep(away / 2)
		x.c.Start(t, i)
	case "all killed":
		x.c.Kill(0, 1, 2)
		x.c.StartAll(t)
	case "paused":
		x.c.Pause(i)
		time.Sleep(longer)
		x.c.Resume(i)
	case "cut off":
		x.c.Net.Isolate(t, i)
		time.Sleep(longer)
		x.c.Net.Heal(t)
	case "not heard", "deaf":
		for j := range x.c.Size() {
			if from, to := i, j; j != i {
				if what == "deaf" {
					from, to = j, i
				}
				x.c.Net.Cut(t, from, to)
			}
		}
		time.Sleep(longer)
		x.c.Net.Heal(t)
	case "hard to reach":
		x.c.Net.Loss(t, 100+x.rng.IntN(200))
		time.Sleep(longer)
		x.c.Net.Heal(t)
	}
	x.c.WaitServing(t, 30*time.Second)
	if x.rng.IntN(3) > 0 {
		x.c.WaitWhole(t, wholeWithin)
	} else {
		time.Sleep(time.Second) // and the next one hits what is not whole
	}
	end(2 * time.Second)
}

// TestAtLeastOnce: 6 members of one group and 2 of another, in all styles in which clients consume, that die and pause at
// every moment, at 3 brokers that are killed, paused and cut off under a load of keyed records. See harness.Deliveries for what
// may never be; repeated deliveries need an explanation (docs/internals/groups.md).
func TestAtLeastOnce(t *testing.T) {
	for _, policy := range []string{"always", "interval"} {
		t.Run(policy, func(t *testing.T) {
			t.Parallel()
			atLeastOnce(t, policy)
		})
	}
}

func atLeastOnce(t *testing.T, policy string) {
	rng := random(t)
	seed := rng.Uint64()
	records, during := int(long(60_000, 2_000_000)), long(18*time.Second, 3*time.Minute)
	if *recordsFlag > 0 {
		records = *recordsFlag
	}
	if *chaosFlag > 0 {
		during = *chaosFlag
	}
	const idle = 4 * time.Second
	c := harness.StartCluster(t, harness.ClusterOptions{Network: true, Env: map[string]string{
		"SKEIN_FLUSH": policy, "SKEIN_CONSUMER_IDLE_TIMEOUT": idle.String(),
	}})
	c.Broker(0).CreateTopic(t, topic, partitions, "")
	at := placesOf(c.Broker(0), c.Broker(0).Topic(t, topic).Logs)
	w := &harness.Disturbances{}
	only := styles
	if *stylesFlag != "" {
		only = strings.Split(*stylesFlag, ",")
	}
	var crowds []*crowd
	for i, members := range []int{6, 2} {
		name := []string{"six", "two"}[i]
		g := &crowd{
			c: c, d: harness.NewDeliveries(name, partitions, w), w: w, at: at, idle: idle, life: *livesFlag, only: only,
			stop: make(chan struct{}), odd: map[string]int{}, died: map[string]int{},
		}
		g.calm.Store(true)
		g.start(members, seed+uint64(i))
		crowds = append(crowds, g)
	}
	calm := func(is bool) {
		for _, g := range crowds {
			g.calm.Store(is)
		}
	}
	load := startNumbered(c, seed, 12, 1200, records, during+5*time.Second)
	time.Sleep(3 * time.Second) // without a fault: nothing may come again
	x := &chaos{c: c, w: w, rng: rng, count: map[string]int{}}
	for begin, n := time.Now(), 0; time.Since(begin) < during; n++ {
		calm(n%4 == 3) // then what comes again has but one reason
		x.fault(t)
		for _, b := range c.Live() {
			for _, g := range crowds {
				checkPositions(g.d, b, false)
			}
		}
	}
	calm(true)
	load.finish(t, time.Minute)
	c.WaitWhole(t, wholeWithin)
	ends := make([]int64, partitions)
	harness.Eventually(t, 10*time.Second, "all that was stored can be read", func() bool {
		sum := int64(0)
		for _, b := range c.Live() {
			for p, l := range b.Topic(t, topic).Logs {
				ends[p] = max(ends[p], l.HighWatermark)
			}
		}
		for _, end := range ends {
			sum += end
		}
		return sum >= load.stored.Load() // more would have been delivered as records that are doubled
	})
	for _, g := range crowds {
		why, since := "", time.Now()
		for why = g.d.Lacks(ends); why != "" && time.Since(since) < 15*time.Second; time.Sleep(50 * time.Millisecond) {
			if now := g.d.Lacks(ends); now != why {
				why, since = now, time.Now()
			}
		}
		if why != "" {
			t.Errorf("nothing comes any more, and %s\n  %s", why, g.d.Latest())
		}
	}
	want := map[int]int64{}
	for p, end := range ends {
		want[p] = end
	}
	for _, g := range crowds {
		for _, b := range c.Live() {
			var got map[int]int64
			for began := time.Now(); time.Since(began) < 15*time.Second; time.Sleep(50 * time.Millisecond) {
				if got = committed(b, g.d.Group); maps.Equal(got, want) {
					break
				}
			}
			if !maps.Equal(got, want) {
				t.Errorf("%s shows positions %v of group %s, want %v\n  %s", b.Host, got, g.d.Group, want, g.d.Latest())
				break
			}
		}
	}
	for _, g := range crowds {
		g.end()
		for _, b := range c.Live() {
			checkPositions(g.d, b, true)
		}
	}
	w.NoteChanges(c)
	t.Logf("flush=%s, %d records, brokers: %v", policy, load.stored.Load(), x.count)
	for _, g := range crowds {
		t.Log(g.d)
		t.Logf("group %s: %v", g.d.Group, g.died)
		t.Logf("group %s: %v", g.d.Group, g.odd)
		for _, f := range slices.Concat(g.d.Faults(), g.bad) {
			t.Errorf("group %s: %s", g.d.Group, f)
		}
		last, wrong := g.d.Last(), 0
		for key, n := range load.count {
			if last[key] != n-1 {
				wrong++
			}
		}
		if wrong > 0 {
			t.Errorf("group %s was not given the last records of %d keys of %d", g.d.Group, wrong, len(load.count))
		}
	}
	if t.Failed() {
		t.Logf("again with -run 'TestAtLeastOnce/%s$' -chaos %v -records %d -lives %v", policy, during, records, *livesFlag)
	}
}

// checkPositions compares the positions that a broker shows with what was delivered.
func checkPositions(d *harness.Deliveries, b *harness.Broker, all bool) {
	for p, offset := range committed(b, d.Group) {
		d.CheckPosition(fmt.Sprint("the broker ", b.Host), p, offset, all)
	}
}
