//go:build integration

package kafka_test

import (
	"errors"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestOffsetsTopicCanOnlyBeDescribed(t *testing.T) {
	t.Parallel()
	const name = "__consumer_offsets"
	b := nodetest.Start(t)
	cl := newClient(t, b, kgo.ConsumeTopics(name))
	ctx, admin := t.Context(), kadm.NewClient(cl)

	for software, listed := range map[string]bool{"kgo": true, "apache-kafka-java": true, "librdkafka": false} {
		other := kadm.NewClient(newClient(t, b, kgo.SoftwareNameAndVersion(software, "1")))
		if topics, err := other.ListTopicsWithInternal(ctx); err != nil || topics.Has(name) != listed {
			t.Errorf("%s lists %v, %v", software, topics.Names(), err)
		}
	}
	if topics, err := admin.ListTopicsWithInternal(ctx, name); err != nil || !topics[name].IsInternal {
		t.Errorf("topics: %+v, %v", topics, err)
	}
	if configs, err := admin.DescribeTopicConfigs(ctx, name); err != nil || configs[0].Err != nil {
		t.Errorf("configs: %+v, %v", configs, err)
	}
	if ends, err := admin.ListEndOffsets(ctx, name); err != nil || ends.Error() != nil || len(ends[name]) != 12 {
		t.Errorf("end offsets: %+v, %v", ends, err)
	}

	if err := cl.PollFetches(ctx).Err(); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("fetch: %v", err)
	}
	if err := cl.ProduceSync(ctx, &kgo.Record{Topic: name, Key: []byte("k")}).FirstErr(); !errors.Is(err, kerr.InvalidTopicException) {
		t.Errorf("produce: %v", err)
	}
	if got, err := admin.DeleteRecords(ctx, kadm.Offsets{name: {0: {At: -1}}}); !errors.Is(got.Error(), kerr.TopicAuthorizationFailed) {
		t.Errorf("delete records: %+v, %v", got, err)
	}
	if _, err := admin.DeleteTopic(ctx, name); !errors.Is(err, kerr.InvalidTopicException) {
		t.Errorf("delete topic: %v", err)
	}
}

func TestDoubleUnderscoreNamesAnOrdinaryTopic(t *testing.T) {
	t.Parallel()
	const name = "__debezium-heartbeat.shop"
	b := nodetest.Start(t)
	cl := newClient(t, b, kgo.AllowAutoTopicCreation(), kgo.ConsumeTopics(name))
	ctx, admin := t.Context(), kadm.NewClient(cl)

	if err := cl.ProduceSync(ctx, &kgo.Record{Topic: name, Value: []byte("beat")}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	if got := cl.PollFetches(ctx); got.NumRecords() != 1 {
		t.Errorf("fetched %d records: %v", got.NumRecords(), got.Err())
	}
	if topics, err := admin.ListTopics(ctx); err != nil || !topics.Has(name) {
		t.Errorf("topics that are not internal: %v, %v", topics.Names(), err)
	}
	b.Add(name, 0, client.Record{Value: []byte("over HTTP")})
	b.Join("g", "c", name)
	if n := b.Count(name); n != 2 {
		t.Errorf("the HTTP API counts %d records, want 2", n)
	}
	if _, err := admin.DeleteTopic(ctx, name); err != nil {
		t.Error(err)
	}
}
