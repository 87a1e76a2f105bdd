package upgrade

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Partition i of the topics "codecs" and "codecs-compacted" is in Kafka's codec i. test/interop/polarstreams reads
// them too, from the fixture.
var codecs = []kgo.CompressionCodec{
	kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression(),
}

const codecRecords = 10 // per partition

func codecValue(partition, offset int) string {
	return fmt.Sprintf(`"%d-%d-%s"`, partition, offset, strings.Repeat("v", 300))
}

// overwritten reports whether compaction removes a record.
func overwritten(offset int) bool { return offset%3 == 0 && offset < codecRecords-1 }

// codecValues returns the sorted values of one of the topics.
func codecValues(topic string) (values []string) {
	for p := range codecs {
		for i := range codecRecords {
			if topic == "codecs" || !overwritten(i) {
				values = append(values, codecValue(p, i))
			}
		}
	}
	return values
}

// produceIn writes records in one batch per partition.
func produceIn(ctx context.Context, t *testing.T, b *harness.Broker, codec kgo.CompressionCodec, records ...*kgo.Record) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Addr(harness.KafkaPort)), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(codec), kgo.ProducerBatchMaxBytes(32<<20), kgo.ManualFlushing())
	mustAll(t, err)
	defer cl.Close()
	var result kgo.FirstErrPromise
	for _, r := range records {
		cl.Produce(ctx, r, result.Promise())
	}
	mustAll(t, cl.Flush(ctx), result.Err())
}

func writeCodecs(ctx context.Context, t *testing.T, b *harness.Broker, cl *kgo.Client) {
	for topic, policy := range map[string]string{"codecs": "delete", "codecs-compacted": "compact"} {
		_, err := kadm.NewClient(cl).CreateTopic(ctx, int32(len(codecs)), -1, map[string]*string{
			"cleanup.policy": &policy, "segment.ms": new("1000"), "retention.ms": new("-1"),
		}, topic)
		mustAll(t, err)
		for p, codec := range codecs {
			var records []*kgo.Record
			for i := range codecRecords {
				key := fmt.Append(nil, i)
				if overwritten(i) {
					key = fmt.Append(nil, codecRecords-1)
				}
				records = append(records, &kgo.Record{Topic: topic, Partition: int32(p), Key: key, Value: []byte(codecValue(p, i))})
			}
			produceIn(ctx, t, b, codec, records...)
		}
	}
	harness.Eventually(t, time.Minute, "the topic is compacted", func() bool {
		return len(slices.Concat(b.ReadAll(t, "codecs-compacted", len(codecs))...)) == len(codecValues("codecs-compacted"))
	})
}

// checkCodecs reads both topics with a Kafka client, which gets the producers' codecs, over HTTP and
// in the console.
func checkCodecs(ctx context.Context, t *testing.T, b *harness.Broker, _ *kgo.Client) {
	for _, topic := range []string{"codecs", "codecs-compacted"} {
		want := codecValues(topic)
		cl, err := kgo.NewClient(kgo.SeedBrokers(b.Addr(harness.KafkaPort)), kgo.ConsumeTopics(topic))
		mustAll(t, err)
		defer cl.Close()
		var fetched, read []string
		for len(fetched) < len(want) {
			fetches := cl.PollFetches(ctx)
			mustAll(t, fetches.Err())
			for _, r := range fetches.Records() {
				if fetched = append(fetched, string(r.Value)); int32(r.Attrs.CompressionType()) != r.Partition {
					t.Errorf("%s/%d has codec %d", topic, r.Partition, r.Attrs.CompressionType())
				}
			}
		}
		slices.Sort(fetched)
		for p, records := range b.ReadAll(t, topic, len(codecs)) {
			for _, r := range records {
				read = append(read, string(r.Value))
			}
			wantBody(t, b, fmt.Sprintf("/ui/topic?topic=%s&partition=%d", topic, p), fmt.Sprintf("%d-8-vvv", p))
		}
		if !slices.Equal(fetched, want) || !slices.Equal(read, want) {
			t.Errorf("%s: the %d records from Kafka's protocol or the %d from HTTP differ from the %d produced", topic, len(fetched), len(read), len(want))
		}
	}
}
