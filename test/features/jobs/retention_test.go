//go:build cluster && linux

package jobs

import (
	"crypto/rand"
	"net/http"
	"os"
	"slices"
	"strconv"
	"syscall"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/test/harness"
)

const keepsJobs = `"retainUnsettled":true,"retentionMs":2000`

// awaitRetention returns once every leader has applied retention to records younger than all earlier ones.
func (c *cluster) awaitRetention() {
	witness := uuid.NewString()
	c.createTopic(witness, 3, `"retentionMs":2000`)
	for p := range 3 {
		c.produce(witness, p, 1, plainJob)
	}
	c.awaitEmpty(witness)
}

func (c *cluster) awaitEmpty(topic string) {
	c.t.Helper()
	harness.Eventually(c.t, patience, "retention to empty "+topic, func() bool { return c.stored(topic) == 0 })
}

// awaitEvicted waits until the first n offsets of a topic with one partition have left every disk.
func (c *cluster) awaitEvicted(topic string, n int) {
	c.t.Helper()
	type localLog struct {
		Name      string
		Positions bool
		Start     int
	}
	for _, b := range c.Live() {
		harness.Eventually(c.t, patience, "the tiered jobs to leave the disk of "+b.Host, func() bool {
			var page struct{ Logs []localLog }
			c.call("GET /v1/brokers/"+strconv.Itoa(c.Ordinal(b))+"/logs", "", &page)
			return slices.Contains(page.Logs, localLog{Name: topic, Start: n})
		})
	}
}

func TestUnsettledJobsOutlastRetention(t *testing.T) {
	onOneAndThree(t, func(t *testing.T, size int) {
		const n = 100
		c := start(t, size, withArchive(t, map[string]string{"SKEIN_IDEMPOTENCY_WINDOW": "1s"}))
		c.createTopic("unread", 1, keepsJobs)
		c.createTopic("grown", 1, keepsJobs)
		c.createTopic("tiered", 1, keepsJobs+`,"remoteStorage":true,"localRetentionMs":1000`)
		fast := c.createQueue("fast", "grown")
		paused := c.createQueue("paused", "grown", `"paused":true`)
		tiered := c.createQueue("tiered", "tiered")
		c.call("PATCH /v1/topics/grown", `{"partitions":2}`, nil)
		c.produce("grown", 1, n, plainJob)
		for _, topic := range []string{"unread", "grown", "tiered"} {
			c.produce(topic, 0, n, plainJob)
		}
		fast.work(2*n, "ack")
		c.awaitEvicted("tiered", n)
		c.failOver("grown")
		c.awaitRetention()
		harness.Eventually(t, patience, "the paused queue to hold retention back", func() bool {
			return paused.status().Partitions[1].Retaining
		})

		paused.setPaused(false)
		jobs := map[queue]int{paused: 2 * n, tiered: n, c.createQueue("late", "unread"): n}
		for q, count := range jobs {
			q.awaitCounts(counts{backlog: count})
			q.work(count, "ack")
		}
		for q, count := range jobs {
			c.awaitEmpty(q.topic)
			q.awaitCounts(counts{acked: count})
		}
	})
}

// produceLarge writes an incompressible job.
func (q queue) produceLarge() harness.Response {
	value := make([]byte, 256<<10)
	rand.Read(value)
	return q.do("POST /v1/topic/"+q.topic+"/messages?partition=0", string(value),
		"Content-Type", "application/octet-stream", "Idempotency-Key", uuid.NewString())
}

// fill produces until that is rejected for a reason, and returns the number of jobs.
func (q queue) fill(reason string) (n int) {
	for ; ; n++ {
		r := q.produceLarge()
		if r.Status == http.StatusInsufficientStorage && r.Header.Get("Skein-Reason") == reason {
			return n
		}
		if r.Status != http.StatusOK {
			q.t.Fatalf("job %d: status %d, want 507 with the reason %s: %s", n, r.Status, reason, r.Body)
		}
	}
}

// fillDisk returns the number of jobs that fit. A queue stops short of a full disk, so another topic takes the rest.
func (q queue) fillDisk() (n int) {
	q.createTopic("ballast", 1, `"retentionMs":-1`)
	for q.produceLarge().Status == http.StatusOK {
		n++
	}
	queue{q.cluster, "", "ballast"}.fill("disk-full")
	return n
}

// drain finishes n jobs, after which writes must resume.
func (q queue) drain(n int) {
	q.work(n, "ack")
	q.awaitCounts(counts{acked: n})
	harness.Eventually(q.t, patience, "writes to resume", func() bool { return q.produceLarge().Status == http.StatusOK })
}

func startOnSmallDisks(t *testing.T, size int) *cluster {
	env := map[string]string{"SKEIN_RESERVE_BYTES": "16MiB"}
	c := &cluster{Cluster: harness.StartCluster(t, harness.ClusterOptions{Size: size, Stopped: true, Env: env}), t: t}
	for _, dir := range c.Dirs[:size] {
		c.must(os.MkdirAll(dir, 0o755))
		c.must(syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=96m"))
		t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
	}
	c.StartAll(t)
	c.WaitServing(t, patience)
	return c
}

func TestWorkersDrainAFullBacklogAndAFullDisk(t *testing.T) {
	onOneAndThree(t, func(t *testing.T, size int) {
		c := startOnSmallDisks(t, size)
		c.createTopic("bounded", 1, keepsJobs+`,"retentionBytes":"1MiB"`)
		n := queue{c, "", "bounded"}.fill("backlog-full")
		for range size { // through each broker
			if r := c.do("POST /v1/transactions", `{"topic":"bounded","value":1}`); r.Header.Get("Skein-Reason") != "backlog-full" {
				t.Errorf("a transaction got status %d: %s", r.Status, r.Body)
			}
		}
		bounded := c.createQueue("bounded", "bounded")
		harness.Eventually(t, patience, "the queue's backlog to be full", func() bool {
			accepted := bounded.produceLarge().Status == http.StatusOK // until the leader has read the floor
			if accepted {
				n++
			}
			return !accepted
		})
		if p := bounded.status().Partitions[0]; !p.BacklogFull {
			t.Errorf("the queue does not report its full backlog: %+v", p)
		}
		bounded.drain(n)

		c.createTopic("unbounded", 1, keepsJobs)
		q := c.createQueue("unbounded", "unbounded")
		n = q.fillDisk()
		harness.Eventually(t, patience, "the queue to hold retention back", func() bool { return q.status().Partitions[0].Retaining })
		q.drain(n)
	})
}
