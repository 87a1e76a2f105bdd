//go:build cluster

package schedules

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/schedules/timetable"
	"github.com/skeinmq/skein/test/harness"
	"golang.org/x/sync/errgroup"
)

func TestMain(m *testing.M) { harness.Main(m) }

const (
	patience   = 2 * time.Minute
	partitions = 6
)

var soak = os.Getenv("SKEIN_SOAK") != ""

// scaled returns the full size in the soak, and otherwise the small one.
func scaled(small, full int) int {
	if soak {
		return full
	}
	return small
}

func onOneAndThree(t *testing.T, run func(t *testing.T, c *harness.Cluster)) {
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint("brokers=", size), func(t *testing.T) {
			// The window is shorter than an outage, so the ticks cannot depend on idempotency keys.
			c := harness.StartCluster(t, harness.ClusterOptions{Size: size, Env: map[string]string{"SKEIN_IDEMPOTENCY_WINDOW": "1s"}})
			c.Broker(0).CreateTopic(t, "jobs", partitions, "")
			run(t, c)
		})
	}
}

// putAll sets n schedules, whose values are their numbers. Every other one has a key.
func putAll(t *testing.T, b *harness.Broker, n int, timing apiclient.NewSchedule) {
	api := connect(t, b.URL(harness.AdminPort, ""), nil)
	var g errgroup.Group
	g.SetLimit(32)
	for i := range n {
		g.Go(func() error {
			s := timing
			s.Topic = "jobs"
			s.Value = fmt.Append(nil, i)
			if i%2 == 0 {
				s.Key = s.Value
			}
			_, _, err := api.PutSchedule(t.Context(), fmt.Sprint("s", i), s, apiclient.SchemaChoice{})
			return err
		})
	}
	must(t, g.Wait())
}

type tick struct{ at, written time.Time }

// readTicks returns the ticks of n schedules, in the order of their times.
func readTicks(t *testing.T, b *harness.Broker, n int) [][]tick {
	ticks := make([][]tick, n)
	for _, r := range slices.Concat(b.ReadAll(t, "jobs", partitions)...) {
		var number int
		var at time.Time
		must(t, json.Unmarshal(r.Value, &number))
		must(t, json.Unmarshal(r.Headers[0][1], &at))
		ticks[number] = append(ticks[number], tick{at, time.UnixMilli(r.Timestamp)})
	}
	for _, own := range ticks {
		slices.SortFunc(own, func(a, b tick) int { return a.at.Compare(b.at) })
	}
	return ticks
}

// awaitRuns waits until all n schedules have written a tick at or after since.
func awaitRuns(t *testing.T, b *harness.Broker, n int, since time.Time) {
	api := connect(t, b.URL(harness.AdminPort, ""), nil)
	harness.Eventually(t, patience, "every schedule runs", func() bool {
		all, _ := api.Schedules(t.Context(), "", false)
		for _, s := range all {
			if s.LastRun.Before(since) {
				return false
			}
		}
		return len(all) == n
	})
}

func TestS1TicksSurviveKills(t *testing.T) {
	const n = 200
	onOneAndThree(t, func(t *testing.T, c *harness.Cluster) {
		for _, b := range c.Live() { // only one of them is the coordinator
			b.Must(t, 404, "GET", harness.AdminPort, "/v1/schedules/missing", "")
			b.Must(t, 404, "PATCH", harness.AdminPort, "/v1/schedules/missing", `{"paused":true}`)
			b.Must(t, 404, "DELETE", harness.AdminPort, "/v1/schedules/missing", "")
		}
		putAll(t, c.Broker(0), n, apiclient.NewSchedule{Every: "1s"})
		awaitRuns(t, c.Broker(0), n, time.Now())
		for round := range scaled(2, 12) {
			victim, survivor := round%c.Size(), (round+1)%c.Size()
			// The ticks fire at a whole second, and their steps take some milliseconds.
			time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second + time.Duration(4+8*(round%5))*time.Millisecond)))
			c.Kill(victim)
			if survivor != victim {
				awaitRuns(t, c.Broker(survivor), n, time.Now())
			}
			c.Start(t, victim)
			c.WaitWhole(t, patience)
			putAll(t, c.Broker(victim), n, apiclient.NewSchedule{Every: "1s"})
		}
		awaitRuns(t, c.Broker(0), n, time.Now())

		total, gaps := 0, 0
		for number, own := range readTicks(t, c.Broker(0), n) {
			total += len(own)
			for i := 1; i < len(own); i++ {
				due := own[i-1].at.Add(time.Second)
				if own[i].at.Equal(due) {
					continue
				}
				gaps++
				if own[i].at.Before(due) || own[i].written.Sub(due) <= timetable.Grace {
					t.Errorf("schedule %d: %v follows %v", number, own[i], own[i-1])
				}
			}
		}
		t.Logf("%d ticks, of which %d stand for missed ones", total, gaps)
	})
}

func TestManySchedulesDueAtOnce(t *testing.T) {
	if !soak {
		t.Skip("waits for a whole minute; set SKEIN_SOAK=1")
	}
	const n = 10_000
	onOneAndThree(t, func(t *testing.T, c *harness.Cluster) {
		putAll(t, c.Broker(0), n, apiclient.NewSchedule{Cron: "* * * * *"})
		due := time.Now().Truncate(time.Minute).Add(time.Minute)
		written := func() (sum float64) {
			for _, b := range c.Live() {
				sum += b.Metric(t, "skein_schedule_ticks_total")
			}
			return sum
		}
		time.Sleep(time.Until(due.Add(-time.Second)))
		before := written()
		harness.Eventually(t, patience, "all ticks are written", func() bool { return written() >= before+n || time.Since(due) > 30*time.Second })
		t.Logf("%d ticks were confirmed %s after they were due", int(written()-before), time.Since(due).Round(time.Millisecond))

		awaitRuns(t, c.Broker(0), n, due)
		for number, own := range readTicks(t, c.Broker(0), n) {
			own = slices.DeleteFunc(own, func(k tick) bool { return !k.at.Equal(due) })
			if len(own) != 1 {
				t.Fatalf("schedule %d has %d records for %s", number, len(own), due)
			}
		}
	})
}
