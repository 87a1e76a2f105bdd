//go:build cluster

package libraries

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// TestLibrariesOfLastRelease upgrades a cluster one broker at a time, while the last release's
// libraries produce, consume and run jobs. No call may fail, and no program may end.
func TestLibrariesOfLastRelease(t *testing.T) {
	old := newProject(t, harness.ReleasedSource(t, harness.LastRelease))
	dir := filepath.Join(old.dir, "upgrade")
	check(t, os.RemoveAll(dir))
	check(t, os.CopyFS(dir, os.DirFS("testdata/upgrade")))
	programs := map[string][]string{}
	for _, language := range []string{"go", "py", "js"} {
		programs[language] = old.programCommand(t, "upgrade/round_trip."+language, harness.LastRelease)
	}

	binary := harness.ReleasedBroker(t, harness.LastRelease)
	c := harness.StartCluster(t, harness.ClusterOptions{Prepare: func(_ int, o *harness.Options) { o.Binary = binary }})
	var trips []*roundTrip
	for language, program := range programs {
		trips = append(trips, old.startRoundTrip(t, c, "numbers-"+language, program))
	}
	awaitProgress := func() {
		for _, trip := range trips {
			trip.awaitHandled(trip.stored() + 30)
		}
	}

	awaitProgress()
	binary = "" // the one under test
	for i := range c.Size() {
		c.Stop(t, i)
		awaitProgress()
		c.Start(t, i)
		c.WaitServing(t, timeout)
		c.WaitWhole(t, timeout)
		awaitProgress()
	}
	for _, trip := range trips {
		trip.finish(t, c.Broker(0))
	}
}

const roundTripPartitions = 3

// A roundTrip is three runs of a program in testdata/upgrade, whose last argument is its role:
//
//	produce  store the numbers from 0, and print "stored N" for each, until the file STOP exists
//	consume  print "handled N" for each record, in a group
//	work     print "handled N" for each job, from a queue
type roundTrip struct {
	topic    string
	stopFile string
	producer worker
	readers  []worker
}

func (p *project) startRoundTrip(t *testing.T, c *harness.Cluster, topic string, program []string) *roundTrip {
	c.Broker(0).CreateTopic(t, topic, roundTripPartitions, "")
	r := &roundTrip{topic: topic, stopFile: filepath.Join(t.TempDir(), "stop")}
	start := func(role string) worker {
		env := []string{"SKEIN_URL=" + urls(c), "TOPIC=" + topic, "STOP=" + r.stopFile}
		return p.start(t, slices.Concat(env, program, []string{role})...)
	}
	r.producer = start("produce")
	r.readers = []worker{start("consume"), start("work")}
	return r
}

func (r *roundTrip) stored() int { return strings.Count(r.producer.Output(), "stored ") }

// awaitHandled waits until both readers have handled all numbers below count.
func (r *roundTrip) awaitHandled(count int) {
	what := fmt.Sprintf("%s has %d records", r.topic, count)
	r.producer.Await(what, func() bool { return r.stored() >= count })
	for _, reader := range r.readers {
		next := 0
		reader.Await(what+", and all are handled", func() bool {
			out := reader.Output()
			for next < count && strings.Contains(out, fmt.Sprintf("handled %d\n", next)) {
				next++
			}
			return next == count
		})
	}
}

// finish stops the programs, and checks that the topic has each number once.
func (r *roundTrip) finish(t *testing.T, b *harness.Broker) {
	check(t, os.WriteFile(r.stopFile, nil, 0o644))
	r.producer.wantSuccess(t)
	count := r.stored()
	r.awaitHandled(count)
	// A range has just moved back. A consumer that stops with a commit still at its old leader reports an unknown outcome.
	harness.Eventually(t, timeout, "the group's last commit", func() bool {
		var group struct{ Lag *int }
		b.MustJSON(t, &group, "GET", harness.AdminPort, "/v1/groups/"+r.topic+"-group/lag", "")
		return group.Lag != nil && *group.Lag == 0
	})
	for _, reader := range r.readers {
		reader.stop(t, syscall.SIGTERM)
	}

	records := slices.Concat(b.ReadAll(t, r.topic, roundTripPartitions)...)
	distinct := map[string]bool{}
	for _, record := range records {
		distinct[string(record.Value)] = true
	}
	if len(records) != count || len(distinct) != count {
		t.Errorf("%s has %d records with %d values, want %d of each", r.topic, len(records), len(distinct), count)
	}
	t.Logf("%s: %d round trips", r.topic, count)
}
