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
	for setting, want := range map[string]struct{ http, kafka topology.Partitioner }{
		"auto": {"ring", "murmur2"}, "crc32": {"crc32", "crc32"}, "ring": {"ring", "ring"},
	} {
		b := nodetest.Start(t, "--default-partitioner="+setting)
		cl := newClient(t, b, kgo.AllowAutoTopicCreation())
		b.Create("http", 12)
		b.Do("POST /v1/topic/http-auto/messages", "1", nil)
		b.Do("POST /v1/topics", `{"name":"chosen","config":{"partitioner":"fnv1a"}}`, nil)
		b.Do("POST /v1/topics", `{"name":"chosen"}`, nil) // the default is no conflict
		if _, err := kadm.NewClient(cl).CreateTopic(t.Context(), 12, -1, nil, "kafka"); err != nil {
			t.Fatal(err)
		}
		for i := range 20 {
			if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: "kafka-auto", Key: fmt.Append(nil, i)}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		for name, want := range map[string]topology.Partitioner{"http": want.http, "http-auto": want.http, "kafka": want.kafka, "kafka-auto": want.kafka, "chosen": "fnv1a"} {
			var topic core.TopicInfo
			if b.Do("GET /v1/topics/"+name, "", &topic); topic.Partitioner() != want {
				t.Errorf("%s: topic %s has %s, want %s", setting, name, topic.Partitioner(), want)
			}
		}

		if agrees := b.Metric("skein_produce_partitioner_mismatches_total") == 0; agrees != (want.kafka == "murmur2") {
			t.Errorf("%s: franz-go counts as agreeing = %v", setting, agrees)
		}
	}
}
