package producing

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestKeyCheckerReportsOtherPartitioners(t *testing.T) {
	topic := func(p topology.Partitioner) *topology.Topic {
		return &topology.Topic{Name: "orders", ID: uuid.New(), Partitions: 12, Config: topology.TopicConfig{Partitioner: &p}}
	}
	for _, tc := range []struct {
		name               string
		partitionOf        func([]byte) topology.Partition
		mismatches, logged int
	}{
		{"the same", topic(topology.PartitionerMurmur2).PartitionOfKey, 0, 0},
		{"librdkafka", topic(topology.PartitionerCRC32).PartitionOfKey, 3, 2},
		{"manual", func([]byte) topology.Partition { return 3 }, 0, 0},
	} {
		var log strings.Builder
		k, orders, start := newKeyChecker(zerolog.New(&log), nil), topic(topology.PartitionerMurmur2), time.Now()
		for _, after := range []time.Duration{0, keySampleInterval / 2, keySampleInterval, keyWarningInterval} {
			s := k.sample(orders, 3, start.Add(after))
			for i := 0; s != nil && i < 1000; i++ {
				if key := fmt.Append(nil, "customer-", i); tc.partitionOf(key) == 3 {
					_ = s.add(key)
				}
			}
			k.report(s, "shop", start.Add(after))
		}
		logged := strings.Count(log.String(), `"topic":"orders","principal":"shop","topicPartitioner":"murmur2","producerMatches":["crc32"],`+
			`"remedy":"if other kinds of clients write the same keys, make the producer hash keys with murmur2 (partitioner=murmur2_random in librdkafka), `+
			`or move to a topic made with 'broker topics create NAME --partitioner crc32'"`)
		if got := int(testutil.ToFloat64(k.mismatches)); got != tc.mismatches || logged != tc.logged {
			t.Errorf("%s: %d mismatches, want %d and %d warnings:\n%s", tc.name, got, tc.mismatches, tc.logged, &log)
		}
	}
}

func TestRemedyForARingTopicIsANewTopic(t *testing.T) {
	got := remedy(topology.PartitionerRing, topology.PartitionerMurmur2)
	if strings.Contains(got, "ring") || !strings.Contains(got, "--partitioner murmur2") {
		t.Errorf("remedy = %q", got)
	}
}

func BenchmarkKeyCheckerUnsampledBatch(b *testing.B) {
	k, topic, now := newKeyChecker(zerolog.Nop(), nil), &topology.Topic{Partitions: 12}, time.Now()
	for b.Loop() {
		k.report(k.sample(topic, 3, now), "", now)
	}
}
