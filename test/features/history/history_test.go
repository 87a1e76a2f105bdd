//go:build integration

package history

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

const (
	partitions  = 12
	recordBytes = 128 << 10

	// The history is keyedRecords with idempotency keys, which end shortly after the second producer
	// snapshot, and then kafkaRecords in transactions.
	keyedRecords = 264
	kafkaRecords = 24
	records      = keyedRecords + kafkaRecords + 2 // with the markers

	maxPause = 5 * time.Second
)

// history is one partition of the topic "events".
type history struct {
	*nodetest.Cluster
	t          *testing.T
	partition  int
	appended   []time.Time // of the keyed records
	timestamps []int64     // of the first transaction's records
}

func start(t *testing.T, brokers int) *history {
	c := nodetest.StartCluster(t, brokers, "--repair-rate=64KiB", "--scrub-rate=0")
	c.Broker(0).Create("events", partitions)
	return &history{Cluster: c, t: t}
}

func TestReadersNeedNoLocalHistory(t *testing.T) {
	integration.Simulation(t)
	scenarios := map[string]func(*testing.T){
		"new disk": func(t *testing.T) {
			h := start(t, 3)
			leader := h.leader()
			h.write()
			h.ReplaceDisk(leader)
			h.checkAt(leader)
		},
		"new broker": func(t *testing.T) {
			h := start(t, 3)
			h.partition = movedByFourthBroker
			h.write()
			h.Scale(4)
			h.checkAt(3)
		},
		"restart of a single broker": func(t *testing.T) {
			h := start(t, 1)
			h.write()
			h.Start(0)
			h.AwaitReady()
			h.check()
		},
	}
	for name, scenario := range scenarios {
		t.Run(name, func(t *testing.T) { nodetest.Bubble(t, scenario) })
	}
}

// movedByFourthBroker is a partition that broker 3 leads in a cluster of four.
const movedByFourthBroker = 3

// The request arrives while the new leader fetches the committed offsets, before any periodic sample.
func TestLagRightAfterAMove(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		h := start(t, 3)
		h.partition = movedByFourthBroker
		h.write()
		h.Scale(4)
		h.Slow(3, 10*time.Millisecond)
		defer h.Network.Heal()
		h.AwaitReady()
		nodetest.Await(t, "the new leader", func() bool { return h.leader() == 3 })
		h.checkLag()
	})
}

func TestLongPollFollowsAMovedRange(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		h := start(t, 3)
		polls := make(chan error, 3*partitions)
		for h.partition = range partitions {
			h.produce(0, []byte("before"))
		}
		time.Sleep(time.Second) // so that followers wait on their own logs
		for i := range cap(polls) {
			url := fmt.Sprintf("%s/v1/topic/events/partitions/%d/records?offset=1&wait=30s", h.URL(i/partitions), i%partitions)
			go func() { polls <- h.pollFor(url, "after") }()
		}
		h.Scale(5)
		h.AwaitSettled()
		for h.partition = range partitions {
			h.produce(1, []byte("after"))
		}
		written := time.Now()
		for range cap(polls) {
			h.must(<-polls)
		}
		if delay := time.Since(written); delay > 2*time.Second {
			t.Errorf("the last poll returned %s after the write", delay)
		}
	})
}

// pollFor repeats a long poll, as a client does, until the response has a value.
func (h *history) pollFor(url, value string) error {
	for range 5 {
		resp, err := h.HTTP.Get(url)
		if err != nil {
			return err
		}
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil || bytes.Contains(body, []byte(value)) {
			return err
		}
		time.Sleep(200 * time.Millisecond)
	}
	return fmt.Errorf("%s never returned %q", url, value)
}

func (h *history) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

// describe returns the partition as one broker stores it.
func (h *history) describe(broker int) core.PartitionInfo {
	var topic core.TopicInfo
	h.Broker(broker).Do("GET /v1/topics/events", "", &topic)
	return topic.Logs[h.partition]
}

func (h *history) leader() int {
	leader := h.describe(h.Size() - 1).Leader
	if leader == nil {
		return -1
	}
	return int(*leader)
}

// incompressible returns the value of record i.
func incompressible(i int) []byte {
	value := make([]byte, recordBytes)
	_, _ = rand.NewChaCha8([32]byte{byte(i), byte(i >> 8)}).Read(value)
	return value
}

// produce makes one attempt to write a record with an idempotency key.
func (h *history) produce(key int, value []byte) (duplicate bool) {
	h.t.Helper()
	url := fmt.Sprintf("%s/v1/topic/events/messages?partition=%d", h.URL(0), h.partition)
	req, err := http.NewRequest(http.MethodPost, url, bytes.NewReader(value))
	h.must(err)
	req.Header.Set("Content-Type", "application/octet-stream")
	req.Header.Set("Idempotency-Key", fmt.Sprint(key))
	resp, err := h.HTTP.Do(req)
	h.must(err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	h.must(err)
	if resp.StatusCode != http.StatusOK {
		h.t.Fatalf("write %d: %s: %s", key, resp.Status, body)
	}
	return resp.Header.Get("Skein-Duplicate") == "true"
}

// write stores the history. Its first transaction has unordered timestamps, and its second is aborted.
func (h *history) write() {
	h.Broker(0).Join("readers", "reader", "events")
	for i := range keyedRecords {
		time.Sleep(5 * time.Millisecond)
		h.appended = append(h.appended, time.Now().Truncate(time.Millisecond))
		h.produce(i, incompressible(i))
	}
	producer := h.Kafka(kgo.TransactionalID("writer"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	later := time.Now().Add(10 * time.Minute)
	for _, outcome := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort} {
		h.must(producer.BeginTransaction())
		for i := range kafkaRecords / 2 {
			r := &kgo.Record{Topic: "events", Partition: int32(h.partition), Value: incompressible(i)}
			if outcome == kgo.TryCommit {
				r.Timestamp = later.Add(time.Duration(i*5%12) * time.Second)
				h.timestamps = append(h.timestamps, r.Timestamp.UnixMilli())
			}
			h.must(producer.ProduceSync(h.t.Context(), r).FirstErr())
		}
		h.must(producer.EndTransaction(h.t.Context(), outcome))
	}
	time.Sleep(2 * time.Second) // followers fetch the time index every second
}

// checkAt runs check once a broker leads the partition, and fails if it had the history by then.
func (h *history) checkAt(leader int) {
	h.AwaitReady()
	nodetest.Await(h.t, "the new leader", func() bool { return h.leader() == leader })
	h.check()
	if stored := h.describe(leader).Bytes; stored > records*recordBytes/4 {
		h.t.Errorf("the leader has copied %d bytes, so the test proves nothing", stored)
	}
}

func (h *history) check() {
	h.bounded("retried writes", 16<<20, h.checkDuplicates)
	h.checkLag() // also loads the state of transactions, which any first read does
	for _, i := range []int{0, 100, keyedRecords - 1} {
		h.bounded("a lookup by append time", 4<<20, func() { h.checkSeek(i) })
	}
	h.checkTimestamps()
	if h.produce(keyedRecords, []byte("last")) {
		h.t.Error("a new key counts as a duplicate")
	}
	h.checkSeek(100) // the missing tail has become a gap
	h.checkCommittedRead()
}

// bounded fails if an operation pauses, or if all brokers together read too much for it.
func (h *history) bounded(name string, maxBytes int64, operation func()) {
	began := time.Now()
	before := bytesRead()
	operation()
	read := bytesRead() - before
	pause := time.Since(began)
	h.t.Logf("%s read %d KiB in %s", name, read>>10, pause)
	if read > maxBytes || pause > maxPause {
		h.t.Errorf("%s may take at most %d KiB and %s", name, maxBytes>>10, maxPause)
	}
}

// bytesRead returns how much this process has read from files. It is always 0 except on Linux.
func bytesRead() (n int64) {
	counters, _ := os.ReadFile("/proc/self/io")
	_, _ = fmt.Sscanf(string(counters), "rchar: %d", &n)
	return n
}

func (h *history) checkDuplicates() {
	for i := range keyedRecords {
		if !h.produce(i, incompressible(i)) {
			h.t.Fatalf("write %d was stored again", i)
		}
	}
}

func (h *history) checkSeek(want int) {
	request := fmt.Sprintf(`{"topic":"events","partition":%d,"to":"time","time":%q,"dryRun":true,"force":true}`,
		h.partition, h.appended[want].Format(time.RFC3339Nano))
	var result struct{ Positions []topology.PositionChange }
	h.Broker(0).Do("POST /v1/groups/readers/seek", request, &result)
	if len(result.Positions) != 1 || int(*cmp.Or(result.Positions[0].Requested, &result.Positions[0].To)) != want {
		h.t.Errorf("the seek resolves to %+v, want offset %d", result.Positions, want)
	}
}

// checkTimestamps asks the leader for this partition alone. The others may still be moving.
func (h *history) checkTimestamps() {
	leader := h.leader()
	broker := h.Kafka(kgo.SeedBrokers(h.Broker(leader).KafkaAddr)).Broker(leader)
	nodetest.AwaitWithin(h.t, maxPause, "the previous leader's lease to expire", func() bool {
		return h.listOffset(broker, core.TimeLatest).ErrorCode == 0
	})
	offsets := map[int64]int{h.appended[100].UnixMilli(): 100}
	for _, timestamp := range h.timestamps[:5] {
		offsets[timestamp] = keyedRecords + slices.IndexFunc(h.timestamps, func(ms int64) bool { return ms >= timestamp })
	}
	for timestamp, want := range offsets {
		h.bounded("a lookup by timestamp", 4<<20, func() {
			got := h.listOffset(broker, timestamp)
			if got.ErrorCode != 0 || int(got.Offset) != want {
				h.t.Errorf("timestamp %d: offset %d, error %d, want %d", timestamp, got.Offset, got.ErrorCode, want)
			}
		})
	}
}

func (h *history) listOffset(broker *kgo.Broker, timestamp int64) kmsg.ListOffsetsResponseTopicPartition {
	partition := kmsg.NewListOffsetsRequestTopicPartition()
	partition.Partition = int32(h.partition)
	partition.Timestamp = timestamp
	request := kmsg.NewPtrListOffsetsRequest()
	request.Topics = []kmsg.ListOffsetsRequestTopic{
		{Topic: "events", Partitions: []kmsg.ListOffsetsRequestTopicPartition{partition}},
	}
	response, err := request.RequestWith(h.t.Context(), broker)
	h.must(err)
	return response.Topics[0].Partitions[0]
}

func (h *history) checkLag() {
	var lag struct{ Bytes int64 }
	h.Broker(0).Do("GET /v1/groups/readers/lag", "", &lag)
	const want = (keyedRecords + kafkaRecords) * recordBytes
	if lag.Bytes < want*98/100 || lag.Bytes > want*102/100 {
		h.t.Errorf("the lag is %d bytes, want about %d", lag.Bytes, want)
	}
}

func (h *history) checkCommittedRead() {
	consumer := h.Kafka(kgo.ConsumeTopics("events"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	ctx, cancel := context.WithTimeout(h.t.Context(), maxPause)
	defer cancel()
	count := 0
	for last := int64(-1); last < records; {
		fetches := consumer.PollFetches(ctx)
		h.must(fetches.Err())
		for _, r := range fetches.Records() {
			last = r.Offset
			count++
		}
	}
	if want := keyedRecords + kafkaRecords/2 + 1; count != want {
		h.t.Errorf("read %d committed records, want %d", count, want)
	}
}
