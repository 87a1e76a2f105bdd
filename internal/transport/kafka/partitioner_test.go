//go:build integration

package kafka_test

import (
	"fmt"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestDefaultPartitioner(t *testing.T) {
	t.Parallel()
	for want, flags := range map[topology.Partitioner][]string{
		"murmur2": nil,
		"ring":    {"--default-partitioner=ring"},
	} {
		b := nodetest.Start(t, flags...)
		cl := newClient(t, b, kgo.AllowAutoTopicCreation())
		b.Create("http", 12)
		b.Do("POST /v1/topic/http-auto/messages", "1", nil)
		b.Do("POST /v1/topics", `{"name":"chosen","config":{"partitioner":"fnv1a"}}`, nil)
		b.Do("POST /v1/topics", `{"name":"chosen"}`, nil) // the default is no conflict
		b.Do("PATCH /v1/topics/chosen", `{"config":{"partitioner":null}}`, nil)
		if _, err := kadm.NewClient(cl).CreateTopic(t.Context(), 12, -1, nil, "kafka"); err != nil {
			t.Fatal(err)
		}
		for i := range 20 {
			if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: "kafka-auto", Key: fmt.Append(nil, i)}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		for name, want := range map[string]topology.Partitioner{"http": want, "http-auto": want, "kafka": want, "kafka-auto": want, "chosen": "fnv1a"} {
			var topic core.TopicInfo
			if b.Do("GET /v1/topics/"+name, "", &topic); topic.Partitioner() != want {
				t.Errorf("%v: topic %s has %s, want %s", flags, name, topic.Partitioner(), want)
			}
		}

		if agrees := b.Metric("skein_produce_partitioner_mismatches_total") == 0; agrees != (want == "murmur2") {
			t.Errorf("%v: franz-go counts as agreeing = %v", flags, agrees)
		}
	}
}
