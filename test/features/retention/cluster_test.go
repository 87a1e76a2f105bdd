//go:build integration

package retention

import (
	"crypto/rand"
	"fmt"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

const (
	keepsJobs = `"retainUnsettled":true,"retentionMs":2000`
	// passes is long enough for retention to delete whatever it may.
	passes = 20 * time.Second
)

type cluster struct {
	*nodetest.Cluster
	api *nodetest.API
	t   *testing.T
}

func run(t *testing.T, size int, test func(*cluster), flags ...string) {
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, size, append([]string{"--reserve-bytes=16MiB"}, flags...)...)
		test(&cluster{c, c.API(t), t})
	})
}

// runWithStore starts a cluster with an object store, within a bubble.
func runWithStore(t *testing.T, size int, store *storetest.Memory, flags ...string) *cluster {
	c := nodetest.StartClusterWithStore(t, size, store, append([]string{"--reserve-bytes=16MiB"}, flags...)...)
	return &cluster{c, c.API(t), t}
}

func onOneAndThree(t *testing.T, test func(*cluster), flags ...string) {
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size), func(t *testing.T) { run(t, size, test, flags...) })
	}
}

func (c *cluster) ok(request, body string, header ...string) nodetest.Response {
	c.t.Helper()
	r := c.api.Do(request, body, header...)
	if r.Status >= 300 {
		c.t.Fatalf("%s: status %d: %s", request, r.Status, r.Body)
	}
	return r
}

func (c *cluster) await(description string, cond func() bool) {
	c.t.Helper()
	for began := time.Now(); !cond(); time.Sleep(500 * time.Millisecond) {
		if time.Since(began) > 90*time.Second {
			c.t.Fatalf("timed out waiting for %s", description)
		}
	}
}

func (c *cluster) createTopic(name, config string) {
	c.ok("POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":1,"config":{%s}}`, name, config))
}

// createQueue creates a topic and its queue, whose jobs die at their first failure.
func (c *cluster) createQueue(name, config string) {
	c.createTopic(name, config)
	c.ok("PUT /v1/queues/"+name, fmt.Sprintf(`{"topics":[%q],"maxDeliveries":1}`, name))
}

func (c *cluster) configure(topic, config string) {
	c.ok("PATCH /v1/topics/"+topic, `{"config":{`+config+`}}`)
}

func (c *cluster) produce(topic string) { c.ok("POST /v1/topic/"+topic+"/messages", `"job"`) }

const largeBytes = 256 << 10

// produceLarge tries to write an incompressible record, and returns the status.
func (c *cluster) produceLarge(topic string) int {
	value := make([]byte, largeBytes)
	rand.Read(value)
	return c.api.Do("POST /v1/topic/"+topic+"/messages", string(value), "Content-Type", "application/octet-stream").Status
}

// receive returns the query parameter with the receipt of a queue's next job.
func (c *cluster) receive(queue string) string {
	c.t.Helper()
	r := c.api.Want(200, "POST /v1/queues/"+queue+"/receive?wait=20s&lease=10s&topic="+queue, "")
	return "receipt=" + nodetest.Decode[[]struct{ Receipt string }](c.t, r)[0].Receipt
}

func (c *cluster) ack(queue string) { c.ok("POST /v1/queues/"+queue+"/ack?"+c.receive(queue), "") }

func (c *cluster) kill(queue string) {
	c.ok("POST /v1/queues/"+queue+"/nack?dead=true&"+c.receive(queue), "")
}

func (c *cluster) letters(queue string) int64 {
	return nodetest.Decode[core.DeadLetterCounts](c.t, c.ok("GET /v1/queues/"+queue+"/dead-letters/errors", "")).Total
}

// log describes the only partition of a topic.
func (c *cluster) log(topic string) core.PartitionInfo {
	return nodetest.Decode[core.TopicInfo](c.t, c.ok("GET /v1/topics/"+topic, "")).Logs[0]
}

func (c *cluster) awaitDeletion(topic string, records topology.Offset) {
	c.t.Helper()
	c.await("retention in "+topic, func() bool { return c.log(topic).Start >= records })
}

func (c *cluster) wantNoDeletion(topic string) {
	c.t.Helper()
	time.Sleep(passes)
	if start := c.log(topic).Start; start != 0 {
		c.t.Fatalf("retention has deleted %d records of %s", start, topic)
	}
}

// setFreeSpace applies to the brokers from first on.
func (c *cluster) setFreeSpace(first int, bytes int64) {
	for i := first; i < c.Size(); i++ {
		c.Machine(i).SetFreeSpace(bytes)
	}
	time.Sleep(5 * time.Second) // any handover ends
}

// restart stops all brokers at once, and calls meanwhile.
func (c *cluster) restart(meanwhile func()) {
	for i := range c.Size() {
		c.Kill(i)
	}
	for i := range c.Size() {
		c.Stop(i)
	}
	meanwhile()
	for i := range c.Size() {
		c.Start(i)
	}
	c.AwaitSettled()
}
