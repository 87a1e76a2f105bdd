package producing

import (
	"fmt"
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	keySampleInterval  = time.Second // per partition
	keysPerSample      = 16
	keyWarningInterval = time.Hour // per topic
)

var partitioners = []topology.Partitioner{topology.PartitionerMurmur2, topology.PartitionerCRC32, topology.PartitionerFNV1a}

// keyChecker notices Kafka producers that hash keys differently from their topic. It reports a batch
// only if another client's default partitioner explains its keys, because many applications choose
// partitions on purpose.
type keyChecker struct {
	log        zerolog.Logger
	mismatches prometheus.Counter
	seed       maphash.Seed
	due        [4096]atomic.Int64 // Unix nanoseconds, by hash of the log; a collision only skips samples

	mu          sync.Mutex
	warned      map[uuid.UUID]bool
	warnedSince time.Time
}

func newKeyChecker(log zerolog.Logger, r prometheus.Registerer) *keyChecker {
	return &keyChecker{log: log, seed: maphash.MakeSeed(), mismatches: metric.With(r).Counter("skein_produce_partitioner_mismatches_total", "Sampled Kafka batches whose keys follow another partitioner than their topic's. The log names the topic.")}
}

// keySample collects evidence from the first keys of one batch.
type keySample struct {
	topic      topology.Topic
	partition  topology.Partition
	keys       int
	misplaced  bool                   // the topic's partitioner disagrees about some key
	candidates []topology.Partitioner // those that agree about every key
}

// sample returns nil unless a batch for the partition should be checked now.
func (k *keyChecker) sample(t *topology.Topic, p topology.Partition, now time.Time) *keySample {
	due := &k.due[maphash.Comparable(k.seed, t.Log(p))%uint64(len(k.due))]
	if t.Partitions == 1 || now.UnixNano() < due.Load() {
		return nil
	}
	due.Store(now.Add(keySampleInterval).UnixNano())
	return &keySample{topic: *t, partition: p, candidates: slices.Clone(partitioners)}
}

// add is a recordbatch.Limits.CheckKey that rejects nothing.
func (s *keySample) add(key []byte) error {
	if s.keys++; s.keys > keysPerSample {
		return nil
	}
	s.misplaced = s.misplaced || s.topic.PartitionOfKey(key) != s.partition
	s.candidates = slices.DeleteFunc(s.candidates, func(p topology.Partitioner) bool {
		other := topology.Topic{Partitions: s.topic.Partitions, Config: topology.TopicConfig{Partitioner: &p}}
		return other.PartitionOfKey(key) != s.partition
	})
	return nil
}

// producerSettings make Kafka producers agree with a topic. None agrees with the ring.
var producerSettings = map[topology.Partitioner]string{
	topology.PartitionerMurmur2: "partitioner=murmur2_random in librdkafka",
	topology.PartitionerCRC32:   "partitioner=consistent_random in librdkafka",
	topology.PartitionerFNV1a:   "partitioner=fnv1a_random in librdkafka",
}

// remedy says how to make a producer and its topic agree. A topic's partitioner cannot change.
func remedy(topic, producer topology.Partitioner) string {
	text := fmt.Sprintf("move to a topic made with 'broker topics create NAME --partitioner %s'", producer)
	if setting, ok := producerSettings[topic]; ok {
		text = fmt.Sprintf("make the producer hash keys with %s (%s), or %s", topic, setting, text)
	}
	return "if other kinds of clients write the same keys, " + text
}

// report counts and logs a mismatch. s may be nil.
func (k *keyChecker) report(s *keySample, principal string, now time.Time) {
	if s == nil || !s.misplaced || len(s.candidates) == 0 {
		return
	}
	k.mismatches.Inc()
	k.mu.Lock()
	defer k.mu.Unlock()
	if now.Sub(k.warnedSince) >= keyWarningInterval {
		k.warned, k.warnedSince = map[uuid.UUID]bool{}, now
	}
	if !k.warned[s.topic.ID] {
		k.warned[s.topic.ID] = true
		k.log.Warn().Str("topic", s.topic.Name).Str("principal", principal).
			Str("topicPartitioner", string(s.topic.Partitioner())).Interface("producerMatches", s.candidates).
			Str("remedy", remedy(s.topic.Partitioner(), s.candidates[0])).
			Msg("a Kafka producer partitions keys differently from the topic; a key that other producers also write loses its order")
	}
}
