package topology_test

import (
	"hash/crc32"
	"hash/fnv"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestLayoutTokensAreDistinctAndEven(t *testing.T) {
	for _, l := range []topology.Layout{1, 3, 12, 96, topology.RotatedLayout(0), topology.RotatedLayout(7), topology.RotatedLayout(12287)} {
		seen, twelfths := map[token.Token]bool{}, make([]int, 12)
		for p := range token.MaxSize {
			start := l.Token(topology.Partition(p))
			inBase := token.ValidSize(int(l)) && p < int(l)
			if seen[start] || inBase && start != token.At(int(l), p) {
				t.Fatalf("layout %d: partition %d has token %d", l, p, start)
			}
			seen[start] = true
			twelfths[token.Index(12, start)]++
			if !inBase && slices.Max(twelfths)-slices.Min(twelfths) > 1 {
				t.Fatalf("layout %d spreads %d partitions as %v", l, p+1, twelfths)
			}
		}
	}
}

func TestPartitionersMatchKafkaClients(t *testing.T) {
	fnv1a := func(key []byte) uint32 {
		h := fnv.New32a()
		h.Write(key)
		return h.Sum32()
	}
	random := rand.NewChaCha8([32]byte{})
	for name, hasher := range map[topology.Partitioner]kgo.PartitionerHasher{
		topology.PartitionerMurmur2: nil,                                  // Java's
		topology.PartitionerCRC32:   kgo.SaramaHasher(crc32.ChecksumIEEE), // librdkafka's, despite the name
		topology.PartitionerFNV1a:   kgo.SaramaCompatHasher(fnv1a),
	} {
		reference := kgo.StickyKeyPartitioner(hasher).ForTopic("t")
		for n := 1; n <= 2000; n++ {
			key := make([]byte, n%37)
			_, _ = random.Read(key)
			topic := topology.Topic{Partitions: n, Config: topology.TopicConfig{Partitioner: &name}}
			if got, want := topic.PartitionOfKey(key), reference.Partition(&kgo.Record{Key: key}, n); int(got) != want {
				t.Fatalf("%s of %x with %d partitions: got %d, want %d", name, key, n, got, want)
			}
		}
	}
}

func TestRingPartitionerIsEven(t *testing.T) {
	for n := 2; n <= token.MaxSize; n++ {
		topic, share := topology.Topic{Partitions: n}, math.MaxUint64/uint64(n)
		fromEnd := func(percent uint64) int {
			return int(topic.PartitionOf(token.Token(math.MaxInt64 - share/100*percent)))
		}
		if fromEnd(0) != n-1 || fromEnd(99) != n-1 || fromEnd(106) != n-2 {
			t.Fatalf("the last of %d partitions does not have an even share", n)
		}
	}
}
