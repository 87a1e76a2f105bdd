//go:build integration

package retention

import (
	"flag"
	"fmt"
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

var weeks = flag.Int("weeks", 0, "run TestYearLevelsOff for so many weeks; a year has 52")

const (
	week = 7 * 24 * time.Hour
	// awake is how long the cluster runs after each skip. Retention runs every five seconds.
	awake = 6 * time.Second
)

// wakeUps are the times at which the cluster runs, counted from the start of a week. At the first, every
// loop runs at once, before the brokers have heard from each other again, so none may delete anything. The
// others are around the next runs of the loops with periods of ten minutes and an hour.
var wakeUps = []time.Duration{0, 10*time.Minute - awake/2, time.Hour - awake/2}

// calendar is a cluster that runs for many weeks without a restart, with its clients.
type calendar struct {
	*cluster
	began    time.Time
	store    *storetest.Memory
	inbox    *inbox
	resident *client.Client
	producer *client.Producer // of resident
	running  sync.WaitGroup
}

// TestYearLevelsOff runs brokers with their default retentions and expiries for a year. In each week,
// the busy residents and all visitors do the same work, and the rest of the week is skipped. The idle
// residents send only twice a year. Nothing may grow from quarter to quarter, unless it is in largeBounds.
//
// The cluster is awake for about 20 minutes in all. So the test cannot show that the bounds in largeBounds
// hold, that a counter lasts, or a leak of a few bytes that only the heap's total has. A skip also ends
// every session and connection that has a deadline, which hides what these accumulate.
func TestYearLevelsOff(t *testing.T) {
	integration.Simulation(t)
	if *weeks == 0 {
		t.Skip("needs -weeks")
	}
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			y := &calendar{store: storetest.NewMemory(), inbox: &inbox{values: map[string]int{}}}
			flags := withAccounts(t, defineWebhook(t))
			nodetest.Bubble(t, func(t *testing.T) {
				y.cluster = runWithStore(t, size, y.store, flags...)
				y.serveWebhook()
				y.checkLevel(y.runQuarters())
			})
		})
	}
}

// runQuarters returns the holdings at the end of each quarter, and the work that was done in it.
func (y *calendar) runQuarters() (quarters []usageCounts) {
	y.began = time.Now().Add(-time.Hour) // as if its wake-ups had just ended
	y.resident = y.Client(client.Config{})
	var err error
	y.producer, err = y.resident.Producer(client.ProducerConfig{})
	y.must(err)
	y.t.Cleanup(y.running.Wait)
	busy := y.startResidents("busy")
	idle := y.startResidents("idle")
	y.prepareForVisitors()
	y.schedule("daily", client.Schedule{Cron: "@daily", TimeZone: "Europe/Berlin"})

	y.runTogether(idle, "start")
	number := 0
	for quarter := 1; quarter <= 4; quarter++ {
		before := y.spent()
		for range *weeks / 4 {
			number++
			y.runWeek(busy, number)
		}
		usage := y.spent()
		for name := range usage {
			usage[name] -= before[name]
		}
		maps.Copy(usage, y.holdings())
		quarters = append(quarters, usage)
		if quarter%2 == 0 {
			y.runTogether(idle, fmt.Sprint("quarter", quarter))
		}
	}
	return quarters
}

// startResidents starts one resident of each kind. A visit to it sends a value, and waits for its arrival.
func (y *calendar) startResidents(prefix string) map[string]visitor {
	started := map[string]visitor{}
	for kind, start := range residents {
		topic := prefix + "-" + kind
		y.ok("POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":3}`, topic))
		send := start(y, topic)
		started[topic] = func(y *calendar, value string) {
			send(value)
			y.awaitValue(value)
		}
	}
	return started
}

func (y *calendar) runWeek(busy map[string]visitor, number int) {
	const delayWeeks = 5
	y.post("busy-worker", fmt.Sprint("delay=", delayWeeks*week-time.Minute), fmt.Sprint("due-", number+delayWeeks))
	if number > delayWeeks {
		y.awaitValue(fmt.Sprint("due-", number))
	}
	y.runTogether(visitors, fmt.Sprint("week", number))
	start := y.began.Add(time.Duration(number) * week)
	for i, offset := range wakeUps {
		nodetest.Skip(y.t, time.Until(start.Add(offset)))
		asleep := time.After(awake)
		y.runTogether(busy, fmt.Sprintf("week%d.%d", number, i))
		<-asleep
	}
	y.awaitValue("daily")
}

func (y *calendar) runTogether(all map[string]visitor, occasion string) {
	var visiting sync.WaitGroup
	for kind, visit := range all {
		visiting.Go(func() { visit(y, kind+"-"+occasion) })
	}
	visiting.Wait()
	if y.t.Failed() {
		y.t.Fatalf("failed at %s", occasion)
	}
}

func (y *calendar) awaitValue(value string) {
	y.t.Helper()
	y.await("the arrival of "+value, func() bool { return y.inbox.take(value) > 0 })
}

// newClient returns a client that the test does not keep in memory, unlike Cluster.Client.
func (y *calendar) newClient(cfg client.Config) *client.Client {
	cfg.Servers = y.URLs()
	cfg.DialContext = y.Dial
	cl, err := client.New(cfg)
	y.must(err)
	return cl
}

func (y *calendar) must(err error) {
	y.t.Helper()
	if err != nil {
		y.t.Fatal(err)
	}
}
