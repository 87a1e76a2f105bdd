//go:build integration

package truth

import (
	"fmt"
	"maps"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

const (
	// latency lets elections and handovers take time, so that reads can fall into them.
	latency = 5 * time.Millisecond
	// sampling is how long the lag monitor may take to reflect a change: two refreshes.
	sampling = 21 * time.Second
)

func TestEveryStatusIsRightOrIncomplete(t *testing.T) {
	integration.Simulation(t)
	defer debug.SetGCPercent(debug.SetGCPercent(300)) // the test is mostly short-lived requests
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		r := &run{t: t, cluster: c, world: buildWorld(t, c), wrong: map[string][]string{}}
		defer r.report()
		r.healed("the start")
		r.faults(0, 1, 2)
		r.resize(6)
		r.faults(3, 0, 1)
		r.resize(3)
	})
}

// run is a cluster under test, and the wrong responses that it has given.
type run struct {
	t       *testing.T
	cluster *nodetest.Cluster
	world   world

	mu                       sync.Mutex
	wrong                    map[string][]string // by probe and mistake, where and when it was made
	right, incomplete, total int
}

// faults stops, crashes and pauses one broker each, and then takes a range's quorum away.
func (r *run) faults(stopped, crashed, paused int) {
	c := r.cluster

	r.addLatency()
	var stopping sync.WaitGroup
	stopping.Go(func() { c.Stop(stopped) })
	r.watch("a stop", nil)
	stopping.Wait()
	c.Start(stopped)
	r.watch("a failback", nil)

	c.AwaitSettled()
	c.Kill(crashed)
	r.watch("a crash", []int{crashed})
	c.Start(crashed)
	c.AwaitSettled()

	// To its peers, an isolated broker looks paused. Unlike a paused one, it can also be asked.
	c.Isolate(paused)
	r.watch("a pause", nil)
	c.Network.Heal()
	r.addLatency()
	r.watch("the end of a pause", nil)
	c.AwaitSettled()

	pair := r.replicasOfAudit()[:2]
	c.Kill(pair[0])
	c.Kill(pair[1])
	r.watch("a lost quorum", pair)
	time.Sleep(2 * sampling) // after which the monitor may forget groups
	r.readAll(moment{name: "a long loss of quorum"}, r.probes(pair))
	c.Start(pair[0])
	c.Start(pair[1])
	r.watch("a regained quorum", nil)
	r.healed("a lost quorum")
}

func (r *run) resize(size int) {
	r.cluster.Scale(size)
	r.addLatency()
	r.watch("a resize", nil)
	r.healed("a resize")
}

func (r *run) addLatency() {
	for i := range r.cluster.Size() {
		r.cluster.Slow(i, latency)
	}
}

// replicasOfAudit returns the brokers that store the topic audit, the leader first.
func (r *run) replicasOfAudit() (ordinals []int) {
	view := parse(r.cluster.API(r.t).Want(200, "GET /v1/cluster", "").Body)
	generation := view.get("ranges").list()[0].get("generation") // the only partition has the lowest token
	for _, broker := range append([]value{generation.get("leader")}, generation.get("followers").list()...) {
		ordinals = append(ordinals, broker.number())
	}
	return ordinals
}

// watch reads all statuses right after an event. It reads the main ones again when ranges change
// their state or leader, and after the monitor's next sample. down lists the brokers that are dead.
func (r *run) watch(event string, down []int) {
	const maxChanges = 2
	began := time.Now()
	var reads sync.WaitGroup
	read := func(probes []probe) {
		at := moment{name: fmt.Sprint(time.Since(began), " into ", event)}
		reads.Go(func() { r.readAll(at, probes) })
	}
	probes := r.probes(down)
	// The console and Burrow's API show the same data as these routes, and are costly to read.
	direct := slices.DeleteFunc(slices.Clone(probes), func(p probe) bool { return p.isDerived })

	read(probes)
	ranges := r.rangeStates()
	for changes := 0; time.Since(began) < sampling/2; {
		time.Sleep(min(latency+time.Since(began)/10, 20*latency))
		now := r.rangeStates()
		if now != ranges && changes < maxChanges {
			changes++
			read(direct)
		}
		ranges = now
	}
	read(append(direct, metricProbes()...))
	reads.Wait()
}

// rangeStates summarizes the ranges as the last running broker sees them.
func (r *run) rangeStates() (text string) {
	running := r.cluster.Running()
	b := running[len(running)-1]
	response, _ := r.cluster.API(r.t).At(b.URL).Try(fmt.Sprint("GET /v1/brokers/", b.Ordinal()), "")
	for _, state := range parse(response.Body).get("ranges").list() {
		text += state.get("state").text() + state.get("generation.version").text()
	}
	return text
}

// healed waits for the cluster to settle, and then accepts only complete responses.
func (r *run) healed(event string) {
	r.cluster.AwaitSettled()
	time.Sleep(sampling)
	r.readAll(moment{name: "healed after " + event, isHealed: true}, r.probes(nil))
}

// moment describes the cluster at the time of a read.
type moment struct {
	name     string
	isHealed bool
}

func (r *run) probes(down []int) []probe {
	return slices.Concat(apiProbes(r.world), clusterProbes(down), burrowProbes(), consoleProbes(r.world), metricProbes(), kafkaProbes())
}

// readAll runs the probes at every running broker, all at the same instant.
func (r *run) readAll(at moment, probes []probe) {
	brokers := r.cluster.Running()
	var reads sync.WaitGroup
	for _, p := range probes {
		reads.Go(func() {
			readings := make([]reading, len(brokers))
			var each sync.WaitGroup
			for i, b := range brokers {
				each.Go(func() { readings[i] = p.read(r.cluster, b) })
			}
			each.Wait()
			r.check(at, p, brokers, readings)
		})
		if at.isHealed {
			reads.Wait() // a broker may reject a flood of requests
		}
	}
	reads.Wait()
}

func (r *run) check(at moment, p probe, brokers []*nodetest.Broker, readings []reading) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fail := func(mistake, where string) {
		key := p.name + ": " + mistake
		r.wrong[key] = append(r.wrong[key], fmt.Sprintf("%s of %d, %s", where, r.cluster.Size(), at.name))
	}
	known := map[string]bool{}
	for i, got := range readings {
		where := fmt.Sprint("broker ", brokers[i].Ordinal())
		mistake, gap := got.compare(p.want)
		r.total++
		switch {
		case mistake != "":
			fail(mistake, where)
		case gap == "":
			r.right++
		case at.isHealed && !p.isSharded:
			fail("still incomplete: "+gap, where)
		default:
			r.incomplete++
		}
		for key, fact := range got.facts {
			known[key] = known[key] || fact != unknown
		}
	}
	if !at.isHealed || !p.isSharded {
		return
	}
	for _, key := range slices.Sorted(maps.Keys(p.want)) {
		if !known[key] {
			fail("no broker reports "+key, "all brokers")
			return
		}
	}
}

func (r *run) report() {
	for _, key := range slices.Sorted(maps.Keys(r.wrong)) {
		places := r.wrong[key]
		r.t.Errorf("%s\n\t%d times: %s", key, len(places), strings.Join(places[:min(3, len(places))], "; "))
	}
	r.t.Logf("%d responses: %d right, %d incomplete, %d wrong", r.total, r.right, r.incomplete, r.total-r.right-r.incomplete)
}
