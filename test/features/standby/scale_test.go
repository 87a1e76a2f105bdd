//go:build integration

package standby

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kadm"
)

var (
	measure        = flag.Bool("measure", false, "run the measurements, which take minutes")
	measuredSize   = flag.Int("measured-size", 5000, "the topics, and the groups, of TestMeasureLargeLink")
	measuredSpread = flag.Int("measured-spread", 100, "how many of those topics have the groups")
)

const roundTrip = 70 * time.Millisecond

// startDistantStandby starts one broker that follows everything, a round trip away. The test's own
// requests to s take that long too.
func (s site) startDistantStandby() site {
	const link = "links: [{name: main, servers: '%s:9092', http-servers: %q, topics: '*', schema-registry: false, jobs: true}]"
	file := filepath.Join(s.t.TempDir(), "links.yaml")
	err := os.WriteFile(file, fmt.Appendf(nil, link, s.cluster.Host(0), s.cluster.URL(0)), 0o600)
	if err != nil {
		s.t.Fatal(err)
	}
	for i := range s.cluster.Size() {
		s.cluster.Network.Delay(nodetest.ClientHost, s.cluster.Host(i), roundTrip/2)
	}
	c := nodetest.StartStandby(s.t, s.cluster, 1, "--links-file="+file)
	return site{c.API(s.t), c, s.t}
}

func (s site) seek(group, topic, to string) {
	s.t.Helper()
	s.Want(200, "POST /v1/groups/"+group+"/seek", fmt.Sprintf(`{"topic":%q,"to":%q}`, topic, to))
}

// addTopicsWithGroups creates n topics with names of the given length, and n native groups on the first
// few of them. A seek takes time for each topic that has a group.
func (s site) addTopicsWithGroups(n, nameLength, withGroups int) (topics []string) {
	for i := range n {
		topics = append(topics, fmt.Sprintf("t%0*d", nameLength-1, i))
		s.createTopic(topics[i], 1)
		s.seek(fmt.Sprint("g", i), topics[i%withGroups], "earliest")
	}
	return topics
}

func (s site) lastSync() report.Sync {
	s.t.Helper()
	return nodetest.Decode[[]report.Link](s.t, s.Want(200, "GET /v1/links", ""))[0].Sync
}

// timeNewQueue returns how long a queue takes to reach the standby, with the progress of one job.
func timeNewQueue(primary, standby site, name, topic string) time.Duration {
	primary.Want(200, "POST /v1/topic/"+topic+"/messages", `"job"`)
	began := time.Now()
	primary.Want(201, "PUT /v1/queues/"+name, fmt.Sprintf(`{"topics":[%q]}`, topic))
	leased := nodetest.Decode[[]job](primary.t, primary.Want(200, "POST /v1/queues/"+name+"/receive?wait=1s&topic="+topic, ""))
	primary.Want(204, "POST /v1/queues/"+name+"/ack?receipt="+leased[0].Receipt, "")
	for !strings.Contains(standby.Do("GET /v1/queues/"+name, "").Body, `"acked":1`) {
		if time.Since(began) > time.Minute {
			primary.t.Fatalf("the queue has not arrived: %.500q", standby.lastSync().Problems)
		}
		time.Sleep(250 * time.Millisecond)
	}
	return time.Since(began)
}

// The names of the topics do not fit into one request, and two round trips for each group would take longer
// than a queue may.
func TestLargeLinkStaysCurrent(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		const size = 270
		primary := startPrimary(t, 1)
		topics := primary.addTopicsWithGroups(size, 249, 10)
		standby := primary.startDistantStandby()
		time.Sleep(12 * time.Second) // until the configs are cached

		primary.Want(200, "PATCH /v1/topics/"+topics[1], `{"config":{"retentionMs":86400123}}`)
		if took := timeNewQueue(primary, standby, "q", topics[0]); took > 15*time.Second {
			t.Errorf("a new queue took %s", took)
		}
		standby.expect(200, "GET /v1/topics/"+topics[1], "", "86400123")
		sync := nodetest.Decode[report.Sync](t, standby.Want(200, "POST /v1/links/main/sync", ""))
		if len(sync.Groups) != size || len(sync.Problems) > 0 {
			t.Errorf("%d groups are copied; problems: %.300q", len(sync.Groups), sync.Problems)
		}
	})
}

// A sync imports only the groups that differ, but still notices what has happened to the others here.
func TestUnchangedGroupsAreCompared(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 3)
		primary.createTopic("jobs", 3)
		for _, value := range []string{"a", "b", "c", "d"} {
			primary.enqueue(value, "")
		}
		for _, group := range []string{"ahead", "active", "deleted", "moved", "tuned"} {
			primary.seek(group, "jobs", "earliest")
		}
		var offsets kadm.Offsets
		offsets.AddOffset("jobs", 0, 0, -1)
		err := kadm.NewClient(primary.cluster.Kafka()).CommitAllOffsets(t.Context(), "kafka", offsets)
		if err != nil {
			t.Fatal(err)
		}
		standby := primary.startDistantStandby()
		standby.awaitCopy()
		standby.Want(200, "POST /v1/links/main/sync", "")

		standby.seek("ahead", "jobs", "latest")
		standby.Want(200, "PUT /v1/consumer/register?consumerId=c&group=active&topic=jobs", "")
		standby.Want(204, "DELETE /v1/groups/deleted", "")
		standby.Want(204, "DELETE /v1/groups/kafka", "")
		primary.seek("moved", "jobs", "latest")
		primary.Want(200, "PATCH /v1/groups/tuned/config", `{"maxDeliveries":17}`)
		for range 2 { // the second sync imports nothing
			sync := nodetest.Decode[report.Sync](t, standby.Want(200, "POST /v1/links/main/sync", ""))
			got := fmt.Sprint(sync.Groups, sync.Ahead, sync.Active, sync.Behind, sync.Problems)
			if got != "[deleted moved tuned kafka] [ahead] [active] [] []" {
				t.Errorf("current, ahead, active, behind and problems: %s", got)
			}
		}
		standby.Want(200, "GET /v1/groups/deleted", "")
		standby.Want(200, "GET /v1/groups/kafka", "")
		standby.expect(200, "GET /v1/groups/tuned/config", "", `"maxDeliveries":17`)
		moved := nodetest.Decode[topology.GroupDetail](t, standby.Want(200, "GET /v1/groups/moved", ""))
		if slices.ContainsFunc(moved.Partitions, func(p topology.GroupPartition) bool { return p.Lag > 0 }) {
			t.Errorf("the group has not moved: %+v", moved.Partitions)
		}
	})
}

// traffic is the bytes between the sites, per second.
type traffic struct{ idle, busy int64 }

// measureJobs finishes one job a second beside some waiting ones, and checks that a failover has them all.
func measureJobs(t *testing.T, waiting int, seconds int64) (result traffic) {
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 1)
		primary.createTopic("jobs", 1)
		primary.Want(201, "PUT /v1/queues/q", `{"topics":["jobs"]}`)
		for first := 0; first < waiting; first += 1000 {
			var records strings.Builder
			for i := range 1000 {
				fmt.Fprintf(&records, `{"value":1,"headers":{"skein-delay":"%ds"}}`+"\n", 3600+(first+i)*7919%80_000)
			}
			primary.Want(200, "POST /v1/topic/jobs/messages", records.String(), "Content-Type", "application/vnd.skein.records+json")
		}
		primary.enqueue("first", "")
		primary.work("first")
		standby := primary.startDistantStandby()
		standby.awaitCopy()

		perSecond := func(step func()) int64 {
			before := standby.cluster.SourceBytes()
			for range seconds {
				next := time.Now().Add(time.Second)
				step()
				time.Sleep(time.Until(next))
			}
			return (standby.cluster.SourceBytes() - before) / seconds
		}
		result.idle = perSecond(func() {})
		result.busy = perSecond(func() {
			primary.enqueue("small", "")
			leased := nodetest.Decode[[]job](t, primary.Want(200, "POST /v1/queues/q/receive?topic=jobs&wait=1s", ""))
			primary.Want(204, "POST /v1/queues/q/ack?receipt="+leased[0].Receipt, "")
		})

		standby.awaitCopy()
		primary.kill()
		standby.restart()
		standby.open("failover", "{}")
		if q := standby.queue("q"); q.Acked != seconds+1 || q.Delayed != int64(waiting) || q.Backlog != 0 {
			t.Errorf("after a failover, the counts are %+v", q.QueueCounts)
		}
	})
	return result
}

func TestProgressTravelsAsChanges(t *testing.T) {
	integration.Simulation(t)
	got := measureJobs(t, 5000, 10)
	if got.busy > 2*got.idle {
		t.Errorf("one job a second raises the traffic from %d to %d bytes a second", got.idle, got.busy)
	}
}

// The measurements run in virtual time, in which round trips and timers count, and computation does not.

func TestMeasureJobTraffic(t *testing.T) {
	if !*measure {
		t.Skip("needs -measure")
	}
	few := measureJobs(t, 1_000, 120)
	many := measureJobs(t, 100_000, 120)
	t.Logf("bytes a second with 1,000 waiting jobs: %+v; with 100,000: %+v", few, many)
	if many.busy-many.idle > 2*(few.busy-few.idle) {
		t.Error("a finished job costs more than twice as much")
	}
}

func TestMeasureLargeLink(t *testing.T) {
	if !*measure {
		t.Skip("needs -measure")
	}
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 1)
		topics := primary.addTopicsWithGroups(*measuredSize, 31, *measuredSpread)
		began := time.Now()
		standby := primary.startDistantStandby()
		for len(standby.lastSync().Groups) < len(topics) {
			if time.Since(began) > time.Minute {
				t.Fatalf("the first copy has not finished: %.500q", standby.lastSync().Problems)
			}
			time.Sleep(2 * time.Second)
		}
		t.Logf("the first copy took %s", time.Since(began))
		time.Sleep(6 * time.Second)

		for i := range 3 {
			time.Sleep(time.Duration(i) * 1700 * time.Millisecond) // at other points of the sync's interval
			took := timeNewQueue(primary, standby, fmt.Sprint("q", i), topics[len(topics)-1-i])
			t.Logf("a new queue and its progress took %s", took)
			if took > 15*time.Second {
				t.Error("that is more than 15 s")
			}
		}
		before := standby.cluster.SourceBytes()
		time.Sleep(6 * time.Second)
		t.Logf("idle, including fetches: %d bytes a second", (standby.cluster.SourceBytes()-before)/6)
	})
}
