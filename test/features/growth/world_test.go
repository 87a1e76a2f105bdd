//go:build integration

package growth

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// world is a cluster with the topic "t".
type world struct {
	*nodetest.Cluster
	*nodetest.API
	t        *testing.T
	interval time.Duration // between the rounds of a writer
}

func startWorld(t *testing.T, size, partitions int, config string) *world {
	c := nodetest.StartCluster(t, size)
	w := &world{Cluster: c, API: c.API(t), t: t, interval: 40 * time.Millisecond}
	w.Want(201, "POST /v1/topics", fmt.Sprintf(`{"name":"t","partitions":%d,"config":{%s}}`, partitions, config))
	return w
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// slowAll delays the traffic between brokers, so that the steps of a growth take time.
func (w *world) slowAll(oneWay time.Duration) {
	for i := range w.Size() {
		w.Slow(i, oneWay)
	}
}

// topicAt returns a broker's view of the topic.
func (w *world) topicAt(broker int) topology.Topic {
	w.t.Helper()
	return nodetest.Decode[topology.Topic](w.t, w.At(w.URL(broker)).Want(200, "GET /v1/topics/t", ""))
}

func partitionsBody(partitions int) string { return fmt.Sprintf(`{"partitions":%d}`, partitions) }

// growEventually repeats a growth through any broker until it succeeds.
func (w *world) growEventually(partitions int) {
	w.t.Helper()
	nodetest.Await(w.t, "the growth", func() bool {
		r, _ := w.Try("PATCH /v1/topics/t", partitionsBody(partitions))
		return r.Status == 200
	})
}

// stored is the location of a record. era counts the boundaries before it.
type stored struct {
	partition topology.Partition
	offset    topology.Offset
	era       int
	round     int
}

// readPlaced returns the records of each key in the order in which a reader that follows the boundaries
// gets them. It checks that each is in the partition that the count of its era selects.
func (w *world) readPlaced(topic *topology.Topic) map[string][]stored {
	byKey := map[string][]stored{}
	for p := range topology.Partition(topic.Partitions) {
		for _, r := range w.Broker(0).Stored("t", int(p)) {
			at := stored{partition: p, offset: topology.Offset(r.Offset)}
			at.round, _ = strconv.Atoi(string(r.Value))
			placing := topic.WithPartitions(topic.Boundaries()[0].From)
			for _, b := range topic.Boundaries() {
				if at.offset >= b.Start(p) {
					at.era++
					placing.Partitions = b.To
				}
			}
			if want := placing.PartitionOfKey(r.Key); want != p {
				w.t.Fatalf("%s is at %+v, but %d partitions put it in %d; boundaries %v", r.Key, at, placing.Partitions, want, topic.Boundaries())
			}
			byKey[string(r.Key)] = append(byKey[string(r.Key)], at)
		}
	}
	for _, list := range byKey {
		slices.SortFunc(list, func(a, b stored) int { return cmp.Or(cmp.Compare(a.era, b.era), cmp.Compare(a.offset, b.offset)) })
	}
	return byKey
}

// check compares the topic with what the finished load has had acknowledged.
func (w *world) check(l *load, growths int) {
	w.t.Helper()
	time.Sleep(6 * time.Second) // every view and high watermark is current
	topic := w.topicAt(0)
	if len(topic.Boundaries()) != growths {
		w.t.Fatalf("the boundaries are %v, want %d", topic.Boundaries(), growths)
	}
	byKey := w.readPlaced(&topic)
	for key, acked := range l.acked {
		slices.Sort(acked)
		var rounds []int
		for _, at := range byKey[key] {
			_, isAcked := slices.BinarySearch(acked, at.round)
			if !isAcked && strings.HasPrefix(key, "plain") {
				continue
			}
			rounds = append(rounds, at.round)
			receipt, has := l.receipts[written{key, at.round}]
			if has && (receipt.partition != at.partition || receipt.offset != at.offset) {
				w.t.Fatalf("%s is at %+v, but its receipt says %+v", key, at, receipt)
			}
		}
		if !slices.Equal(rounds, acked) {
			w.t.Fatalf("%s has the rounds\n%v, want\n%v", key, rounds, acked)
		}
		if last := byKey[key][len(byKey[key])-1]; last.era != growths {
			w.t.Errorf("%s has no record after the last growth", key)
		}
	}
}
