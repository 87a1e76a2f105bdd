//go:build integration

package standby

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// site is a cluster with a client.
type site struct {
	*nodetest.API
	cluster *nodetest.Cluster
	t       *testing.T
}

func startPrimary(t *testing.T, size int) site {
	c := nodetest.StartCluster(t, size)
	return site{c.API(t), c, t}
}

// linksFlag returns the flag for a link "main" from s.
func (s site) linksFlag(jobs bool) string { return s.linksFlagFor("['*', '!local']", jobs) }

func (s site) linksFlagFor(topics string, jobs bool) string {
	const link = "links: [{name: main, servers: '%s:9092', http-servers: %q, topics: %s, schema-registry: false, jobs: %t}]"
	file := filepath.Join(s.t.TempDir(), "links.yaml")
	err := os.WriteFile(file, fmt.Appendf(nil, link, s.cluster.Host(0), s.cluster.URL(0), topics, jobs), 0o600)
	if err != nil {
		s.t.Fatal(err)
	}
	return "--links-file=" + file
}

func (s site) startStandby(jobs bool) site {
	c := nodetest.StartStandby(s.t, s.cluster, s.cluster.Size(), s.linksFlag(jobs))
	return site{c.API(s.t), c, s.t}
}

func (s site) kill() {
	for i := range s.cluster.Size() {
		s.cluster.Kill(i)
	}
}

func (s site) restart(flags ...string) {
	s.kill()
	for i := range s.cluster.Size() {
		s.cluster.Start(i, flags...)
	}
	s.cluster.AwaitReady()
}

func (s site) createTopic(name string, partitions int) {
	s.Want(201, "POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":%d}`, name, partitions))
}

// enqueue adds a job to the topic "jobs". Its value is also its key.
func (s site) enqueue(value, query string) {
	s.Want(200, "POST /v1/topic/jobs/messages?partitionKey="+value+query, `"`+value+`"`)
}

type job struct {
	ID, Receipt, Value string
	Deliveries         int
}

// receive leases all ready jobs of the queue "q".
func (s site) receive() (jobs []job) {
	s.t.Helper()
	for {
		r := s.Do("POST /v1/queues/q/receive?topic=jobs&maxRecords=100&wait=1s&create=false", "")
		if r.Status == 204 {
			return jobs
		}
		jobs = append(jobs, nodetest.Decode[[]job](s.t, r)...)
	}
}

// work acknowledges all ready jobs, and checks their values.
func (s site) work(want ...string) {
	s.t.Helper()
	var got []string
	for _, j := range s.receive() {
		got = append(got, j.Value)
		s.Want(204, "POST /v1/queues/q/ack?receipt="+j.Receipt, "")
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		s.t.Fatalf("ran the jobs %q, want %q", got, want)
	}
}

func (s site) queue(name string) topology.QueueStatus {
	s.t.Helper()
	return nodetest.Decode[topology.QueueStatus](s.t, s.Want(200, "GET /v1/queues/"+name, ""))
}

func (s site) expect(status int, request, body, text string) {
	s.t.Helper()
	r := s.Want(status, request, body)
	if !strings.Contains(r.Body, text) {
		s.t.Fatalf("%s: want %q in %s", request, text, r.Body)
	}
}

func (s site) link() report.Link {
	s.t.Helper()
	return nodetest.Decode[[]report.Link](s.t, s.Want(200, "GET /v1/links", ""))[0]
}

// catchesUp waits until the link states that it has all that the source has now, and reports whether
// it does so in time.
func (s site) catchesUp() bool {
	s.t.Helper()
	began := time.Now()
	isStale := func(p report.Partition) bool {
		hasProgress := p.Queues == nil || p.Queues.Time.After(began)
		return !hasProgress || !p.Contact.After(began) || p.Lag() > 0
	}
	hasStale := func(t report.Topic) bool { return slices.ContainsFunc(t.Partitions, isStale) }
	isOmission := func(problem string) bool { return strings.Contains(problem, "this status omits") }
	for time.Since(began) < 30*time.Second {
		link := s.link()
		isComplete := !slices.ContainsFunc(link.Sync.Problems, isOmission)
		hasMetadata := link.Sync.Time.After(began) && link.Sync.Jobs.After(began)
		hasOffsets := len(link.Sync.Behind) == 0 // they stop at the end of a mirror that lacks records
		if isComplete && hasMetadata && hasOffsets && !slices.ContainsFunc(link.Topics, hasStale) {
			return true
		}
		time.Sleep(max(2*time.Millisecond, time.Since(began)/50))
	}
	return false
}

// awaitCopy fails the test unless the link catches up.
func (s site) awaitCopy() {
	s.t.Helper()
	if !s.catchesUp() {
		s.t.Fatalf("timed out waiting for a current copy: %s", s.Want(200, "GET /v1/links", "").Body)
	}
}

// open sends a promotion or a failover, which must succeed for all topics.
func (s site) open(action, body string) {
	s.t.Helper()
	for _, o := range nodetest.Decode[[]report.Outcome](s.t, s.Want(200, "POST /v1/links/main/"+action, body)) {
		if o.Problem != "" {
			s.t.Fatalf("%s of %s: %s", action, o.Topic, o.Problem)
		}
	}
}
