//go:build integration

package growth

import (
	"strings"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kadm"
)

// growAsKafka sends CreatePartitions.
func (w *world) growAsKafka(topic string, partitions int) error {
	w.t.Helper()
	grown, err := kadm.NewClient(w.Kafka()).UpdatePartitions(w.t.Context(), partitions, topic)
	w.must(err)
	return grown.Error()
}

func (w *world) expect(when string, partitions, boundaries int) {
	w.t.Helper()
	topic := w.topicAt(0)
	if topic.Partitions != partitions || len(topic.Boundaries()) != boundaries {
		w.t.Errorf("%s: %d partitions and the boundaries %v, want %d and %d", when, topic.Partitions, topic.Boundaries(), partitions, boundaries)
	}
}

func TestT7OnlyFalseEndsKeyOrder(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		w := startWorld(t, 1, 1, "")
		c := w.Client(client.Config{})
		declare := func(topic string, partitions int, config map[string]any) {
			w.must(c.DeclareTopic(t.Context(), topic, client.TopicSettings{Partitions: partitions, Config: config}))
		}

		declare("t", 1, map[string]any{"retentionMs": "1d"})
		if topic := w.topicAt(0); topic.Config.KeepKeyOrder != nil {
			t.Error("a change that adds no partitions has set keepKeyOrder")
		}
		declare("t", 2, nil)
		w.expect("after a declaration", 2, 1)
		declare("t", 2, map[string]any{"retentionMs": "2d", "keepKeyOrder": nil})
		w.expect("after the default was restored", 2, 1)
		declare("t", 3, map[string]any{"keepKeyOrder": false})
		w.must(w.growAsKafka("t", 4))
		w.expect("with false", 4, 0)

		declare("t", 4, map[string]any{"keepKeyOrder": nil})
		w.must(w.growAsKafka("t", 5))
		w.expect("after CreatePartitions", 5, 1)

		w.Want(204, "DELETE /v1/topics/t", "")
		declare("t", 1, nil)
		declare("t", 1, map[string]any{"keepKeyOrder": false})
		declare("t", 2, nil)
		w.expect("with false declared before the growth", 2, 0)
	})
}

func TestT7GrowthWhileABrokerIsDown(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		w := startWorld(t, 3, 3, "")
		w.Want(201, "POST /v1/topics", `{"name":"asked","partitions":3}`)
		w.Want(200, "PATCH /v1/topics/asked", `{"config":{"keepKeyOrder":true}}`)
		w.Stop(2)
		w.AwaitReady()

		r := w.Want(503, "PATCH /v1/topics/t", partitionsBody(4))
		if !strings.Contains(r.Body, "broker 2") || !strings.Contains(r.Body, "set keepKeyOrder to false") {
			t.Errorf("the error lacks the cause or the remedy: %s", r.Body)
		}
		for _, topic := range []string{"t", "asked"} {
			if w.growAsKafka(topic, 4) == nil {
				t.Errorf("CreatePartitions has given up the key order of topic %s", topic)
			}
		}
		w.expect("after CreatePartitions", 3, 0)

		w.Start(2)
		w.AwaitReady()
		w.growEventually(5)
		w.expect("after the broker has returned", 5, 1)
	})
}

func TestCompactedTopicWithRecordsGrowsOnlyThroughKafka(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		w := startWorld(t, 3, 3, `"cleanupPolicy":"compact"`)
		w.Want(200, "POST /v1/topic/t/messages?partitionKey=k", "1")
		for broker := range w.Size() {
			w.At(w.URL(broker)).Want(409, "PATCH /v1/topics/t", partitionsBody(4))
		}
		w.Want(409, "PATCH /v1/topics/t", `{"partitions":4,"config":{"keepKeyOrder":false}}`)
		w.Want(200, "PATCH /v1/topics/t", partitionsBody(3))
		w.must(w.growAsKafka("t", 4))

		w.Want(200, "POST /v1/topic/plain/messages?partitionKey=k", "1")
		w.Want(409, "PATCH /v1/topics/plain", `{"partitions":24,"config":{"cleanupPolicy":"compact"}}`)
	})
}

func TestGrownTopicWithEarlierRecordsIsCompactedOnlyThroughKafka(t *testing.T) {
	const compact = `{"config":{"cleanupPolicy":"compact"}}`
	nodetest.Bubble(t, func(t *testing.T) {
		w := startWorld(t, 3, 3, "")
		w.Want(200, "POST /v1/topic/t/messages?partitionKey=k", "1")
		w.growEventually(4)
		for broker := range w.Size() {
			w.At(w.URL(broker)).Want(409, "PATCH /v1/topics/t", compact)
		}

		policy := []kadm.AlterConfig{{Name: "cleanup.policy", Value: new("compact")}}
		altered, err := kadm.NewClient(w.Kafka()).AlterTopicConfigs(t.Context(), policy, "t")
		w.must(err)
		w.must(altered[0].Err)
		w.Want(200, "PATCH /v1/topics/t", compact) // as a declaration would repeat it

		w.Want(201, "POST /v1/topics", `{"name":"empty","partitions":3}`)
		w.Want(200, "PATCH /v1/topics/empty", partitionsBody(4))
		w.Want(200, "POST /v1/topic/empty/messages?partitionKey=k", "1")
		w.Want(200, "PATCH /v1/topics/empty", compact)
	})
}
