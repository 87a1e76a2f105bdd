//go:build cluster

package tenants

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// produceAs writes the first batch of a producer to the first partitions of a topic, and returns its
// offset in partition 0.
func (k kafkaConn) produceAs(t testing.TB, producer int64, topic string, partitions int32) (offset int64) {
	t.Helper()
	var b recordbatch.Builder
	b.Reset(1)
	b.Append(&recordbatch.Record{Value: []byte("v")})
	batch := b.Seal(nil)
	recordbatch.SetProducer(batch, producer, 0, 0)
	req := &kmsg.ProduceRequest{Version: 7, Acks: -1, Topics: []kmsg.ProduceRequestTopic{{Topic: topic}}}
	for p := range partitions {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ProduceRequestTopicPartition{Partition: p, Records: batch})
	}
	harness.Eventually(t, patience, "the batch is accepted", func() bool {
		got := k.request(t, req).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
		offset = got.BaseOffset
		return got.ErrorCode == 0
	})
	return offset
}

func TestProducerIDsOfOneTenantDoNotEvictAnothers(t *testing.T) {
	c := start(t, 1, map[string]string{"SKEIN_MAX_PRODUCERS": "100"})
	c.a.createTopic(t, "a.t", 20)
	c.b.createTopic(t, "b.t", 1)
	a, b := c.a.connect(t, 0), c.b.connect(t, 0)
	b.produceAs(t, 1, "b.t", 1)
	for producer := range int64(20) {
		a.produceAs(t, 1+producer, "a.t", 20)
	}
	if offset := b.produceAs(t, 1, "b.t", 1); offset != 0 {
		t.Errorf("the retry was stored again at offset %d", offset)
	}
}

// The keys of a principal survive another's use of the same keys, added partitions and a restart of all brokers.
func TestIdempotencyKeysInASharedTopic(t *testing.T) {
	const kept = 12
	c := start(t, 3, nil)
	c.b.createTopic(t, "b.t", 2)
	sent := 0
	post := func(i int, header ...string) string {
		sent++
		query := []string{"", fmt.Sprint("?partitionKey=k", i)}[i%2]
		header = append(header, "Idempotency-Key", fmt.Sprint(i), "Accept", "application/json")
		var r harness.Response
		harness.Eventually(t, patience, "the request is accepted", func() bool {
			var err error
			r, err = c.Broker(sent%3).Do("POST", harness.AdminPort, "/v1/topic/b.t/messages"+query, []byte("1"), header...)
			return err == nil && r.Status == http.StatusOK
		})
		return string(r.Body)
	}
	var receipts []string
	for i := range kept {
		receipts = append(receipts, post(i, "Authorization", c.b.authorization()))
	}
	for i := range 100 {
		post(i) // as admin
	}
	retry := func() {
		t.Helper()
		sent++ // through another broker
		for i, want := range receipts {
			if got := post(i, "Authorization", c.b.authorization()); got != want {
				t.Errorf("retry %d: got %s, want %s", i, got, want)
			}
		}
	}
	for _, partitions := range []int{5, 10} {
		c.b.must(t, http.StatusOK, 0, "PATCH", "/v1/topics/b.t", fmt.Sprintf(`{"partitions":%d}`, partitions))
		retry()
	}
	c.Kill(0, 1, 2)
	c.StartAll(t)
	retry()
}
