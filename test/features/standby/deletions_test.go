//go:build integration

package standby

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

const syncNow = "POST /v1/links/main/sync"

// addJobs creates the topic "jobs" with the queue "q", the schedule "s" and some jobs.
func (s site) addJobs(values ...string) {
	s.Want(201, "POST /v1/topics", `{"name":"jobs","partitions":1,"config":{"retentionMs":3600000}}`)
	s.Want(201, "PUT /v1/queues/q", `{"topics":["jobs"]}`)
	s.Want(201, "PUT /v1/schedules/s", `{"topic":"jobs","value":1,"cron":"0 12 * * *"}`)
	for _, value := range values {
		s.enqueue(value, "")
	}
}

func (s site) deleteJobs() {
	for _, object := range []string{"schedules/s", "queues/q", "topics/jobs"} {
		s.Want(204, "DELETE /v1/"+object, "")
	}
}

// retired returns the only retired topic.
func (s site) retired() report.Retired {
	s.t.Helper()
	link := s.link()
	if len(link.Retired) != 1 {
		s.t.Fatalf("want one retired topic: %+v", link)
	}
	return link.Retired[0]
}

func TestDeletedTopicIsKeptUntilItsRetentionEnds(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 1)
		primary.createTopic("other", 1)
		primary.addJobs("old")
		primary.Want(200, "POST /v1/groups/app/seek", `{"topic":"jobs","to":"earliest"}`)
		standby := primary.startStandby(true)
		standby.awaitCopy()
		standby.expect(200, syncNow, "", `"groups":["app"]`)

		reader := http.Client{Transport: standby.cluster.HTTP.Transport, Timeout: 20 * time.Second}
		stream, err := reader.Get(standby.Next() + "/v1/topic/jobs/stream")
		if err != nil {
			t.Fatal(err)
		}
		defer stream.Body.Close()

		primary.deleteJobs()
		standby.Want(200, syncNow, "")
		if events, err := io.ReadAll(stream.Body); err != nil || stream.StatusCode != 200 {
			t.Errorf("the stream of the deleted topic has not ended: %s: %v", events, err)
		}
		if log := standby.cluster.Broker(0).Log(); !regexp.MustCompile(`warn.*keptUntil`).MatchString(log) {
			t.Error("no warning says when the records expire")
		}
		standby.restart()
		standby.awaitCopy()
		for _, object := range []string{"schedules/s", "queues/q", "topics/jobs", "groups/app/lag"} {
			standby.Want(404, "GET /v1/"+object, "")
		}
		kept := standby.retired()
		if kept.FormerName != "jobs" || kept.KeptUntil.Sub(kept.Time) != time.Hour {
			t.Errorf("the status has %+v", kept)
		}
		standby.expect(200, "GET /v1/topic/"+kept.Name+"/partitions/0/records?offset=0", "", `"old"`)
		standby.expect(409, "POST /v1/topic/"+kept.Name+"/messages", "1", "deleted topic jobs")
		standby.expect(200, "GET /ui/cluster/links", "", kept.Name)
		broker := standby.cluster.Broker(0)
		if broker.Metric(`skein_link_retired_topics{link="main"}`) != 1 || broker.Metric(`skein_link_sync_problems{link="main"}`) != 0 {
			t.Errorf("the metrics do not show one retired topic and no problem: %+v", standby.link())
		}

		// It expires without the source and the link.
		primary.kill()
		standby.open("failover", "{}")
		standby.restart("--links-file=")
		time.Sleep(11 * time.Second)
		standby.Want(200, "PATCH /v1/topics/"+kept.Name, `{"config":{"retentionMs":1000}}`)
		time.Sleep(11 * time.Second)
		standby.Want(404, "GET /v1/topics/"+kept.Name, "")
	})
}

func TestClientsDoNotTakeTheNameOfADeletedTopic(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 1)
		primary.createTopic("other", 1)
		primary.addJobs("old")
		standby := primary.startStandby(true)
		standby.awaitCopy()

		primary.deleteJobs()
		primary.Want(204, "DELETE /v1/topics/other", "")
		standby.Want(200, syncNow, "")
		standby.expect(404, "POST /v1/topic/jobs/messages", "1", "deleted at the source of link main")
		standby.Want(200, "POST /v1/topic/unrelated/messages", "1")

		primary.addJobs("new")
		standby.awaitCopy()
		standby.open("failover", "{}")
		standby.work("new")
		standby.Want(200, "POST /v1/topic/other/messages", "1")
	})
}

func TestFailoverWithoutMirrorsReleasesTheNames(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 1)
		primary.addJobs("old")
		standby := primary.startStandby(true)
		standby.awaitCopy()
		primary.deleteJobs()
		standby.Want(200, syncNow, "")
		kept := standby.retired()
		primary.kill()
		standby.expect(404, "POST /v1/topic/jobs/messages", "1", "deleted at the source of link main")

		standby.expect(200, "POST /v1/links/main/failover", "{}", "[]")
		standby.restart()
		standby.Want(200, "POST /v1/topic/jobs/messages", "1")
		standby.open("failover", "{}") // it is safe to repeat
		if now := standby.retired(); now != kept {
			t.Errorf("the failover changed the retired topic from %+v to %+v", kept, now)
		}
		standby.expect(409, "POST /v1/topic/"+kept.Name+"/messages", "1", "deleted topic jobs")
	})
}

func TestUncopiedTopicIsStillReportedAfterTheSourceIsLost(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 1)
		primary.addJobs("a")
		standby := primary.startStandby(true)
		standby.createTopic("taken", 1)
		primary.createTopic("taken", 1)
		standby.awaitCopy()

		primary.kill()
		time.Sleep(70 * time.Second)
		sync := standby.link().Sync
		if !strings.Contains(fmt.Sprint(sync.Problems), "cannot reach") {
			t.Fatalf("the loss of the source is not among the problems %q", sync.Problems)
		}
		problems := sync.TopicProblems
		if len(problems) != 1 || problems[0].Topic != "taken" {
			t.Errorf("the problems are %q", sync.Problems)
		}
	})
}

func TestFailbackFollowsDeletions(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		first := startPrimary(t, 1)
		first.addJobs("a")
		second := first.startStandby(true)
		second.awaitCopy()
		first.deleteJobs()
		first.addJobs("b")
		second.awaitCopy()
		first.kill()
		second.open("failover", "{}")

		third := second.startStandby(true)
		third.awaitCopy()
		if topics := third.link().Topics; len(topics) != 1 {
			t.Errorf("the failback mirrors a retired topic: %+v", topics)
		}
		second.deleteJobs()
		second.addJobs("c")
		third.awaitCopy()
		third.expect(200, "GET /v1/topic/"+third.retired().Name+"/partitions/0/records?offset=0", "", `"b"`)
		second.Want(200, "PATCH /v1/schedules/s", `{"paused":true}`)
		third.open("promote", `{"quiet":"0s"}`)
		third.work("c")
	})
}

func TestOtherClusterDeletesNothing(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 1)
		primary.createTopic("other", 1)
		primary.addJobs("before")
		standby := primary.startStandby(true)
		standby.awaitCopy()

		dir := primary.cluster.DataDir(0)
		moveDisk := func(from, to string) {
			primary.cluster.Stop(0)
			_ = os.RemoveAll(to)
			if err := os.Rename(from, to); err != nil {
				t.Fatal(err)
			}
			primary.cluster.Start(0)
			primary.cluster.AwaitReady()
		}
		moveDisk(dir, dir+".original")
		primary.addJobs("foreign")
		primary.createTopic("foreign", 1)
		primary.Want(200, "PATCH /v1/queues/q", `{"topics":["foreign"]}`)
		time.Sleep(12 * time.Second)
		link := standby.link()
		if len(link.Retired) > 0 || len(link.Topics) != 2 || !strings.Contains(fmt.Sprint(link.Sync.Problems), "mirrors cluster") {
			t.Fatalf("the status is %+v", link)
		}
		standby.expect(200, "GET /v1/queues/q", "", `"topics":["jobs"]`)
		standby.Want(200, "GET /v1/schedules/s", "")

		moveDisk(dir+".original", dir)
		primary.enqueue("after", "")
		standby.awaitCopy()
		standby.open("failover", "{}")
		standby.work("after", "before")
	})
}

// The link's only HTTP server is cut off from its cluster, which recreates the topic meanwhile.
func TestUnprovenDeletionMakesTheLossUnknown(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 3)
		primary.addJobs("old")
		c := nodetest.StartStandby(t, primary.cluster, 1, primary.linksFlag(true))
		standby := site{c.API(t), c, t}
		standby.awaitCopy()

		primary.cluster.Isolate(0)
		primary.API = primary.At(primary.cluster.URL(1))
		time.Sleep(10 * time.Second)
		primary.deleteJobs()
		primary.addJobs("new")
		nodetest.Await(t, "the link to miss the topic", func() bool {
			link := standby.link()
			isReported := strings.Contains(fmt.Sprint(link.Sync.Problems), "topic jobs: the source may have deleted it")
			return isReported && link.Topics[0].Partitions[0].SourceEnd == nil
		})
		if n := c.Broker(0).Metric(`skein_link_unknown_lag_partitions{link="main"}`); n != 1 {
			t.Errorf("the metrics count %v partitions with an unknown lag", n)
		}
		outcomes := nodetest.Decode[[]report.Outcome](t, standby.Want(200, "POST /v1/links/main/failover", "{}"))
		isKnown := func(p report.Partition) bool { return p.SourceEnd != nil }
		if outcomes[0].Problem != "" || slices.ContainsFunc(outcomes[0].Partitions, isKnown) {
			t.Errorf("the failover reports %+v", outcomes)
		}
		standby.work("old")
	})
}

func TestLinkWithoutJobsKeepsItsMirrors(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 1)
		primary.createTopic("other", 1)
		primary.addJobs("old")
		mirror := primary.startStandby(false)
		time.Sleep(3 * time.Second)
		primary.Want(204, "DELETE /v1/topics/other", "")
		primary.deleteJobs()
		primary.addJobs("new")
		time.Sleep(6 * time.Second)
		mirror.expect(200, syncNow, "", "deleted and recreated")
		mirror.Want(200, "GET /v1/topics/other", "")
		mirror.expect(200, "GET /v1/topic/jobs/partitions/0/records?offset=0", "", `"old"`)
		failover := mirror.Want(200, "POST /v1/links/main/failover", `{"topics":["jobs"]}`).Body
		if strings.Contains(failover, "sourceEnd") {
			t.Errorf("the failover claims to know the end of a recreated topic: %s", failover)
		}
	})
}

func TestExcludedMirrorOutlivesItsTopic(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		primary := startPrimary(t, 1)
		primary.createTopic("other", 1)
		primary.addJobs("kept")
		standby := primary.startStandby(true)
		standby.awaitCopy()

		standby.restart(primary.linksFlagFor("['*', '!jobs']", true))
		primary.deleteJobs()
		time.Sleep(time.Minute)
		if lag := standby.cluster.Broker(0).Metric(`skein_link_lag_seconds{link="main"}`); lag > 10 {
			t.Errorf("the link lags by %v seconds", lag)
		}
		standby.open("promote", "{}")
		standby.open("failover", "{}")
		standby.work("kept")
	})
}
