//go:build integration

package keyorder

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// In these tests, each topic has one queue with the same name.

const keyCount = 24

func newOrderedQueue(t testing.TB, c *nodetest.Cluster, name string, partitions int) *world {
	w := newWorld(t, c, name, partitions)
	w.createQueue(name, `"ordering":"key","delays":true,"maxLeased":50`)
	return w
}

func (w *world) writeAllKeys() {
	for key := range keyCount {
		w.write(fmt.Sprint("k", key))
	}
}

// writeKeyless appends jobs without a key to a partition.
func (w *world) writeKeyless(partition, count int, delay string) {
	job := fmt.Sprintf(`{"value":0,"headers":{"skein-delay":%q}}`, delay)
	body := "[" + strings.Repeat(job+",", count-1) + job + "]"
	w.insist(fmt.Sprintf("POST /v1/topic/%s/messages?partition=%d", w.topic, partition), body, "Content-Type", recordsJSON)
}

// receiveAll leases every job that can run.
func (w *world) receiveAll() (jobs []record) {
	for {
		more := w.receive(w.topic, "wait=1s&lease=1h&maxRecords=100")
		if len(more) == 0 {
			return jobs
		}
		jobs = append(jobs, more...)
	}
}

func (w *world) status() topology.QueueStatus {
	w.insist("GET /v1/queues/"+w.topic, "") // the leaders then ask each other
	time.Sleep(time.Second)
	return nodetest.Decode[topology.QueueStatus](w.t, w.insist("GET /v1/queues/"+w.topic, ""))
}

func (w *world) expectAllKeysRun(when string) {
	w.t.Helper()
	w.writeAllKeys()
	status := w.status()
	jobs := w.receiveAll()
	if len(jobs) != keyCount || status.Runnable != keyCount {
		w.t.Fatalf("%s, %s: %d of %d keys run, and %d are runnable", w.topic, when, len(jobs), keyCount, status.Runnable)
	}
	for _, p := range status.Partitions {
		if len(p.WaitsFor) > 0 {
			w.t.Errorf("%s, %s: partition %d %s", w.topic, when, p.Partition, p.WaitsFor)
		}
	}
	for _, job := range jobs {
		w.settle(w.topic, "ack", job)
	}
}

func TestT9OnlyJobsWithAPlaceHoldUpKeys(t *testing.T) {
	integration.Simulation(t)
	for name, check := range map[string]func(testing.TB, *nodetest.Cluster){
		"jobs without a place":      jobsWithoutAPlace,
		"a keyless backlog":         keylessBacklog,
		"the job that does hold up": jobWithAPlace,
	} {
		for _, brokers := range []int{1, 3} {
			t.Run(fmt.Sprintf("%s on %d", name, brokers), func(t *testing.T) {
				nodetest.Bubble(t, func(t *testing.T) {
					check(t, nodetest.StartCluster(t, brokers, "--lag-refresh=1s", "--lag-stop-least=3s"))
				})
			})
		}
	}
}

func jobsWithoutAPlace(t testing.TB, c *nodetest.Cluster) {
	keyless := newOrderedQueue(t, c, "keyless", 3)
	for partition := range 3 {
		keyless.writeKeyless(partition, 1, "48h")
	}
	keyless.grow(4)

	retried := newOrderedQueue(t, c, "retried", 3)
	retried.write("k0")
	retried.grow(4)
	if !retried.killAndRetry(retried.topic, retried.receiveAll()[0]) {
		t.Fatal("the lease was lost")
	}

	worlds := []*world{keyless, retried}
	for _, w := range worlds {
		w.expectAllKeysRun("after the growth")
		w.insist("PATCH /v1/queues/"+w.topic, `{"lease":"1m"}`)
		w.expectAllKeysRun("after a change of settings")
	}
	for i := range c.Size() {
		c.Kill(i)
		c.Start(i)
		c.AwaitReady()
	}
	for _, w := range worlds {
		w.expectAllKeysRun("after restarts")
	}
}

// keylessBacklog keeps the scan of the old partition far from the boundary.
func keylessBacklog(t testing.TB, c *nodetest.Cluster) {
	w := newOrderedQueue(t, c, "backlog", 1)
	key := w.movingKey()
	w.writeKeyless(0, 1500, "0s")
	w.write(key)
	w.writeKeyless(0, 1500, "0s")
	w.grow(2)
	w.write(key)
	for _, job := range w.receiveAll() {
		if job.Key != "" {
			t.Fatalf("%+v has overtaken its key", job)
		}
	}
	if first := w.status().Partitions[0].FirstInKeyOrder(); first != 1500 {
		t.Errorf("the first job in key order is at offset %d", first)
	}

	w.insist("POST /v1/queues/backlog/jobs/backlog:0:1500/cancel", "")
	expectValues(t, w.receiveAll(), 2)
}

// jobWithAPlace has partitions that wait for each other, each behind a job that holds up nothing.
func jobWithAPlace(t testing.TB, c *nodetest.Cluster) {
	w := newOrderedQueue(t, c, "blocked", 3)
	for partition := range 3 {
		w.writeKeyless(partition, 1, "48h")
	}
	w.writeAllKeys()
	w.writeAllKeys()
	w.grow(4)
	w.writeAllKeys()
	if status := w.status(); status.Runnable != keyCount {
		t.Errorf("%d jobs are runnable, want one for each of %d keys", status.Runnable, keyCount)
	}

	for _, job := range w.receiveAll() {
		w.settle(w.topic, "ack", job)
	}
	second := w.receiveAll()
	stuck := second[0]
	w.settle(w.topic, "nack?delay=24h", stuck)
	for _, job := range second[1:] {
		w.settle(w.topic, "ack", job)
	}
	status := w.status()
	running := w.receiveAll()
	if int(status.Runnable) != len(running) || len(running) >= keyCount-1 {
		t.Errorf("%d jobs run, and %d are runnable", len(running), status.Runnable)
	}
	for _, job := range running {
		w.settle(w.topic, "ack", job)
	}
	w.expectBlamed(stuck.Partition, stuck.Offset)

	w.insist("POST /v1/queues/blocked/jobs/"+stuck.ID+"/cancel", "")
	if rest := w.receiveAll(); len(running)+len(rest) != keyCount {
		t.Errorf("%d of %d keys have run", len(running)+len(rest), keyCount)
	}
}

// expectBlamed checks that the lag status names a job, and no other, while a worker finds nothing to run.
func (w *world) expectBlamed(partition, offset int) {
	w.t.Helper()
	expectValues(w.t, w.receive(w.topic, "wait=8s"))
	status := nodetest.Decode[lag.GroupStatus](w.t, w.insist("GET /v1/groups/"+w.topic+"/lag", ""))
	job := fmt.Sprintf("offset %d of partition %d", offset, partition)
	if !strings.Contains(status.Cause, job) {
		w.t.Errorf("the cause is %q, want %s", status.Cause, job)
	}
	for _, p := range status.Partitions {
		if p.Status != lag.OK && !strings.Contains(p.Cause, job) {
			w.t.Errorf("partition %d has the cause %q, want %s", p.Partition, p.Cause, job)
		}
	}
}
