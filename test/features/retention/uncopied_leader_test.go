//go:build integration

package retention

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// uncopiedRecords is the length of a log that takes more than an hour to copy in withUncopiedLeader.
const uncopiedRecords = 24

// withUncopiedLeader creates the topic "t" in prepare, and calls test once the leader of that topic has a
// new disk. It has the internal logs then, but few of the topic's records.
func withUncopiedLeader(t *testing.T, prepare, test func(*cluster)) {
	run(t, 3, func(c *cluster) {
		prepare(c)
		leader := c.replaceLeader("t")
		test(c)
		if stored := c.storedAt(leader, "t"); stored > 5*largeBytes {
			c.t.Errorf("the leader has copied %d bytes, so the test proves nothing", stored)
		}
	}, slowRepair, "--scrub-rate=0")
}

// writeHistory writes uncopiedRecords large records to "t". If keyed is set, each has an idempotency key.
func (c *cluster) writeHistory(query string, keyed bool) {
	for i := range uncopiedRecords {
		header := []string{"Content-Type", "application/octet-stream"}
		if keyed {
			header = append(header, "Idempotency-Key", fmt.Sprint(i))
		}
		value := make([]byte, largeBytes)
		_, _ = rand.NewChaCha8([32]byte{byte(i)}).Read(value)
		c.ok("POST /v1/topic/t/messages"+query, string(value), header...)
	}
}

// awaitFinalStart waits for "t" to start at an offset, and checks that it stays there.
func (c *cluster) awaitFinalStart(start topology.Offset) {
	c.t.Helper()
	c.awaitDeletion("t", start)
	time.Sleep(passes)
	if got := c.log("t").Start; got != start {
		c.t.Errorf("the log starts at %d, want %d", got, start)
	}
}

func (c *cluster) deleteRecords(before int64) {
	c.t.Helper()
	request := kmsg.NewPtrDeleteRecordsRequest()
	request.Topics = []kmsg.DeleteRecordsRequestTopic{
		{Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: before}}},
	}
	client := c.Kafka()
	c.await("DeleteRecords to succeed", func() bool { // the previous leader's lease must expire
		response, err := request.RequestWith(c.t.Context(), client)
		return err == nil && response.Topics[0].Partitions[0].ErrorCode == 0
	})
}

func TestUncopiedLeaderDeletesRecordsOnRequest(t *testing.T) {
	integration.Simulation(t)
	withUncopiedLeader(t, func(c *cluster) {
		c.createTopic("t", "")
		c.writeHistory("", false)
	}, func(c *cluster) {
		c.deleteRecords(3)
		c.awaitFinalStart(3)
		c.deleteRecords(-1)
		c.awaitFinalStart(uncopiedRecords)
	})
}

func TestUncopiedLeaderPurgesEveryJob(t *testing.T) {
	integration.Simulation(t)
	withUncopiedLeader(t, func(c *cluster) {
		c.createQueue("t", "")
		c.writeHistory("", false)
	}, func(c *cluster) {
		purge := nodetest.Decode[topology.Purge](c.t, c.ok("POST /v1/queues/t/purge", ""))
		if purge.Purged != uncopiedRecords {
			c.t.Errorf("%d jobs were purged, want %d", purge.Purged, uncopiedRecords)
		}
	})
}

func TestUncopiedLeaderRetainsUnsettledJobs(t *testing.T) {
	integration.Simulation(t)
	withUncopiedLeader(t, func(c *cluster) {
		c.createQueue("t", `"retainUnsettled":true`)
		c.writeHistory("", false)
		for range 3 {
			r := c.ok("POST /v1/queues/t/receive?wait=20s&maxRecords=1&topic=t", "")
			c.ok("POST /v1/queues/t/ack?receipt="+nodetest.Decode[[]struct{ Receipt string }](c.t, r)[0].Receipt, "")
		}
	}, func(c *cluster) {
		c.configure("t", `"retentionMs":2000`)
		c.awaitFinalStart(3)
	})
}

func TestUncopiedLeaderDeadLettersDelayedJobs(t *testing.T) {
	integration.Simulation(t)
	withUncopiedLeader(t, func(c *cluster) {
		c.createQueue("t", "")
		c.writeHistory("?delay=1h", false)
	}, func(c *cluster) {
		c.configure("t", `"retentionMs":2000,"retainUnsettled":false`)
		c.awaitFinalStart(uncopiedRecords)
		if letters := c.letters("t"); letters != uncopiedRecords {
			c.t.Errorf("%d dead letters, want %d", letters, uncopiedRecords)
		}
	})
}

// The leader's own copy is within the size limit, and the age limit is longer than the idempotency window.
func TestUncopiedLeaderSavesKeysForASizeLimit(t *testing.T) {
	integration.Simulation(t)
	withUncopiedLeader(t, func(c *cluster) {
		c.createTopic("t", "")
		c.writeHistory("", true)
	}, func(c *cluster) {
		c.configure("t", fmt.Sprintf(`"retentionBytes":%d`, 12*largeBytes))
		c.awaitDeletion("t", 8)
		time.Sleep(passes)
		leader := int(*c.log("t").Leader)
		c.Start(leader) // it forgets the keys in its memory
		c.AwaitReady()
		c.writeHistory("", true)
		time.Sleep(time.Second) // followers learn of any new record
		if end := c.log("t").End; end != uncopiedRecords {
			c.t.Errorf("the log ends at %d after repeated writes, want %d", end, uncopiedRecords)
		}
	})
}
