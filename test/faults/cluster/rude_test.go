//go:build cluster

package cluster

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// TestRudeMembers: a member that never commits, members that poll once and die, and a flood of registrations harm their own
// group only, and of that no more than the partitions that they own. Another group gets each record within a bounded time
// meanwhile, without a repeated delivery.
//
//ci:soak
func TestRudeMembers(t *testing.T) {
	rng := random(t)
	const idle = 3 * time.Second
	c := start(t, harness.ClusterOptions{Env: map[string]string{"SKEIN_CONSUMER_IDLE_TIMEOUT": idle.String()}})
	at := placesOf(c.Broker(0), c.Broker(0).Topic(t, topic).Logs)
	w := &harness.Disturbances{}
	group := func(name string, members int) *crowd {
		g := &crowd{
			c: c, d: harness.NewDeliveries(name, partitions, w), w: w, at: at, idle: idle, only: []string{styleAck, styleAckAny, styleBound},
			stop: make(chan struct{}), odd: map[string]int{}, died: map[string]int{},
		}
		g.start(members, rng.Uint64())
		return g
	}
	good := group("good", 3)
	load := startNumbered(c, rng.Uint64(), 8, 200, 1_000_000, 1000*time.Second) // 1,000/s, until it is stopped
	time.Sleep(3 * time.Second)                                                 // all have come

	// during measures the group for a time: how far it is behind what is stored, at most, and what the brokers use.
	during := func(what string, lasts time.Duration) (behind int64) {
		var cpu time.Duration
		for _, b := range c.Live() {
			cpu -= b.CPU(t)
		}
		from := good.d.Total()
		for began := time.Now(); time.Since(began) < lasts; time.Sleep(20 * time.Millisecond) {
			behind = max(behind, load.stored.Load()-good.d.Total())
		}
		for _, b := range c.Live() {
			cpu += b.CPU(t)
		}
		n := good.d.Total() - from
		t.Logf("%s: %.0f records/s, at most %d behind; brokers use %.0f %% of a core", what, float64(n)/lasts.Seconds(), behind, 100*cpu.Seconds()/lasts.Seconds())
		stored := load.stored.Load()
		harness.Eventually(t, 30*time.Second, what+": the group is given what was stored by now", func() bool { return good.d.Total() >= stored })
		return behind
	}
	base := during("undisturbed", 3*time.Second)

	// One that never commits, and polls as fast as it is answered, beside two that behave.
	mixed := group("mixed", 2)
	stop := make(chan struct{})
	var wg sync.WaitGroup
	polls := atomic.Int64{}
	wg.Go(func() {
		w := newWires(false)
		defer w.cut()
		m := &member{g: mixed, rng: rand.New(rand.NewPCG(1, 1)), id: "never", style: styleAck, until: time.Now().Add(time.Hour)}
		b := m.register(w)
		for !closed(stop) {
			w.ask(b, "POST", "/v1/consumer/poll", url.Values{"consumerId": {"never"}, "ack": {"none"}, "wait": {"1s"}}, "", recordsType, -1)
			polls.Add(1)
		}
	})
	during("a member never commits", 4*time.Second)
	ends := make([]int64, partitions)
	for p, l := range c.Broker(0).Topic(t, topic).Logs {
		ends[p] = l.Start
	}
	time.Sleep(time.Second)
	held := 0
	for p := range partitions {
		one := make([]int64, partitions)
		for _, b := range c.Live() {
			one[p] = max(one[p], b.Topic(t, topic).Logs[p].HighWatermark-2000/partitions)
		}
		if mixed.d.Lacks(one) != "" {
			held++
		}
	}
	t.Logf("it polled %d times, and %d of %d partitions of its group wait for it", polls.Load(), held, partitions)
	if held > partitions/3+1 {
		t.Errorf("a member of three that never commits holds %d of %d partitions", held, partitions)
	}
	close(stop)
	wg.Wait()

	// Those that poll once and die, each under a new id.
	stop = make(chan struct{})
	died := atomic.Int64{}
	for i := range 2 {
		wg.Go(func() {
			for n := 0; !closed(stop); n++ {
				w := newWires(false)
				m := &member{g: mixed, rng: rand.New(rand.NewPCG(2, uint64(i))), id: fmt.Sprintf("dies-%d-%d", i, n), style: styleAck, until: time.Now().Add(time.Hour)}
				b := m.register(w)
				w.ask(b, "POST", "/v1/consumer/poll", url.Values{"consumerId": {m.id}, "ack": {"none"}}, "", recordsType, 100)
				w.cut()
				died.Add(1)
				time.Sleep(20 * time.Millisecond) // until it is started again
			}
		})
	}
	during("members poll and die", 3*time.Second)
	close(stop)
	wg.Wait()

	// A flood of registrations in one group.
	stop = make(chan struct{})
	var ok, refused, other atomic.Int64
	for i := range 4 {
		wg.Go(func() {
			w := newWires(false)
			defer w.cut()
			for n := 0; !closed(stop); n++ {
				b := c.Live()[n%c.Size()]
				q := url.Values{"consumerId": {fmt.Sprintf("flood-%d-%d", i, n)}, "group": {"flood"}, "topic": {topic}}
				switch r, err := w.ask(b, "PUT", "/v1/consumer/register", q, "", "", -1); {
				case err == nil && r.status == http.StatusOK:
					ok.Add(1)
				case err == nil && r.status == http.StatusTooManyRequests:
					refused.Add(1)
				default:
					other.Add(1)
				}
			}
		})
	}
	during("a flood of registrations", 4*time.Second)
	close(stop)
	wg.Wait()
	t.Logf("%d members died, %d registered, %d were refused, %d got something else", died.Load(), ok.Load(), refused.Load(), other.Load())
	time.Sleep(idle + time.Second) // all of them leave
	after := during("afterwards", 2*time.Second)
	close(load.stop)
	load.finish(t, 20*time.Second)
	for p := range ends {
		for _, b := range c.Live() {
			ends[p] = max(ends[p], b.Topic(t, topic).Logs[p].HighWatermark)
		}
	}
	for _, g := range []*crowd{good, mixed} {
		harness.Eventually(t, 20*time.Second, "group "+g.d.Group+" is given all", func() bool { return g.d.Lacks(ends) == "" })
		g.end()
	}
	w.NoteChanges(c)
	t.Logf("at most %d behind before, %d afterwards; %s; %s", base, after, good.d, mixed.d)
	for _, f := range append(good.d.Faults(), good.bad...) {
		t.Error(f)
	}
	if n := good.d.Again(); n > int(good.d.Total())/20 { // a few when the members came
		t.Errorf("%d repeated deliveries in a group where nothing happened", n)
	}
}
