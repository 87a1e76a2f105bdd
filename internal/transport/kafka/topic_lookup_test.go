package kafka_test

import (
	"errors"
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Tools ask for the configs and offsets of every listed topic, and fail on any error.
func TestOffsetsTopicCanOnlyBeDescribed(t *testing.T) {
	t.Parallel()
	const name = "__consumer_offsets"
	cl := newClient(t, nodetest.Start(t), kgo.ConsumeTopics(name))
	ctx, admin := t.Context(), kadm.NewClient(cl)

	if topics, err := admin.ListTopicsWithInternal(ctx); err != nil || !topics[name].IsInternal {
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
