//go:build faults

package crashes

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skeinmq/skein/test/harness"
)

var powerCuts = flag.Int("power-cuts", 2, "how often TestPowerLoss cuts the power of each cluster")

// TestPowerLoss cuts the power of all brokers under load, on real file systems. With flush=always
// nothing acknowledged is lost. With flush=interval records are lost, but only unflushed ones; the
// cluster returns by itself and reuses no offset, id or epoch (P5, O21).
//
//ci:gate
func TestPowerLoss(t *testing.T) {
	for _, flush := range []string{"always", "interval"} {
		for _, fs := range []string{"ext4", "xfs"} {
			for _, size := range []int{1, 3} {
				t.Run(fmt.Sprintf("%s/%s/%d", flush, fs, size), func(t *testing.T) {
					t.Parallel()
					testPowerLoss(t, flush, fs, size)
				})
			}
		}
	}
}

func testPowerLoss(t *testing.T, flush, fs string, size int) {
	rng, _ := random(t)
	var disks []loopDisk
	for range size {
		disks = append(disks, newLoopDisk(t, fs))
	}
	c := harness.StartCluster(t, harness.ClusterOptions{
		Size: size, Stopped: true, Prepare: func(i int, o *harness.Options) { disks[i].boot(t, o) },
		Env: map[string]string{"SKEIN_KAFKA_PORT": strconv.Itoa(harness.KafkaPort), "SKEIN_FLUSH": flush, "SKEIN_FLUSH_INTERVAL": "500ms"},
	})
	lossy := flush == "interval"
	states := []durableState{&schemaIDs{}, &listedTopics{}, &kafkaCommits{}, &nativeCommits{}, &httpTransactions{}, &kafkaTransactions{epoch: -1}}
	if lossy {
		states = append(states[:2], &lossyCommits{survived: map[string]int64{}}, &lossyTransactions{kafkaTransactions{epoch: -1}})
	}
	ledger := &offsetLedger{}
	for cuts := 0; !t.Failed(); cuts++ {
		c.StartAll(t)
		c.WaitServing(t, time.Minute)
		c.WaitWhole(t, time.Minute)
		b := kafkaBroker{Broker: c.Broker(0)}
		b.kafka = b.connect(t)
		if cuts == 0 {
			for name, partitions := range map[string]int{"load": loadPartitions, "wide": 3, "consumed": 1, "http": 1, "kafka": 1} {
				b.CreateTopic(t, name, partitions, "")
			}
		} else {
			ledger.check(t, b, lossy)
			for _, s := range states {
				s.check(t, b, cuts-1)
			}
		}
		// A cut may happen to follow a flush, so there are a few more until one loses records.
		if cuts >= *powerCuts && (!lossy || ledger.lost > 0 || cuts >= *powerCuts+10) {
			t.Logf("%d cuts, %d records acknowledged, %d lost", cuts, ledger.total(), ledger.lost)
			if lossy && ledger.lost == 0 {
				t.Error("no cut lost a record, so the test would not notice a missing flush")
			}
			return
		}

		stop := ledger.produce(t, b, cuts)
		ledger.await(t, 50)
		if lossy {
			ledger.awaitFlush(t, c)
		}
		rng.Shuffle(len(states), func(i, j int) { states[i], states[j] = states[j], states[i] })
		for _, s := range states {
			s.change(t, b, cuts)
		}
		ledger.await(t, rng.IntN(50))
		for i := range disks {
			c.Pause(i)
		}
		for i, d := range disks {
			d.cutPower(t, c.Broker(i))
		}
		for i := range disks {
			c.Kill(i)
		}
		stop()
		b.kafka.Close()
	}
}

const loadPartitions = 6

// offsetLedger holds the acknowledged records of the topic "load", in the order of their offsets.
type offsetLedger struct {
	mu      sync.Mutex
	records [loadPartitions][]ackedRecord
	lost    int
}

type ackedRecord struct {
	offset        int64
	value         string
	flushed, lost bool
}

// produce writes to every partition until stop is called.
func (l *offsetLedger) produce(t *testing.T, b kafkaBroker, round int) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	client := b.connect(t)
	var writers sync.WaitGroup
	for p := range int32(loadPartitions) {
		writers.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				r := &kgo.Record{Topic: "load", Partition: p, Value: fmt.Appendf(nil, `"%d.%d.%d"`, round, p, i)}
				if client.ProduceSync(ctx, r).FirstErr() != nil {
					return
				}
				l.mu.Lock()
				if earlier := l.records[p]; len(earlier) > 0 && r.Offset <= earlier[len(earlier)-1].offset {
					t.Errorf("partition %d acknowledged offset %d after %d", p, r.Offset, earlier[len(earlier)-1].offset)
				}
				l.records[p] = append(l.records[p], ackedRecord{offset: r.Offset, value: string(r.Value)})
				l.mu.Unlock()
			}
		})
	}
	stop = func() { cancel(); client.Close(); writers.Wait() }
	t.Cleanup(stop)
	return stop
}

func (l *offsetLedger) total() (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, records := range l.records {
		n += len(records)
	}
	return n
}

func (l *offsetLedger) await(t *testing.T, more int) {
	want := l.total() + more
	harness.Eventually(t, time.Minute, "records are acknowledged", func() bool { return l.total() >= want })
}

// awaitFlush waits until every broker has flushed the records so far, which must then survive.
func (l *offsetLedger) awaitFlush(t *testing.T, c *harness.Cluster) {
	l.mu.Lock()
	for _, records := range l.records {
		for i := range records {
			records[i].flushed = true
		}
	}
	l.mu.Unlock()
	const flushes = "skein_log_checkpoint_seconds_count"
	var before []float64
	for _, b := range c.Live() {
		before = append(before, b.Metric(t, flushes))
	}
	for i, b := range c.Live() { // the first may have begun too early
		harness.Eventually(t, time.Minute, "two flushes", func() bool { return b.Metric(t, flushes) >= before[i]+2 })
	}
}

// check reads the topic. Each record is there once, at its offset, unless lossy is set and it was
// not flushed. A record that was lost stays lost.
func (l *offsetLedger) check(t *testing.T, b kafkaBroker, lossy bool) {
	for p := range l.records {
		records, damaged, _ := b.ReadPartition(t, "load", p, 0)
		if len(damaged) > 0 {
			t.Errorf("partition %d reports %v as damaged", p, damaged)
		}
		stored, seen := map[int64]string{}, map[string]bool{}
		for _, r := range records {
			if seen[string(r.Value)] {
				t.Errorf("%s is stored twice", r.Value)
			}
			stored[r.Offset], seen[string(r.Value)] = string(r.Value), true
		}
		for i := range l.records[p] {
			r := &l.records[p][i]
			switch value, ok := stored[r.offset]; {
			case ok && value == r.value && !r.lost:
				r.flushed = true
			case !ok && r.lost:
			case !ok && lossy && !r.flushed:
				r.lost = true
				l.lost++
			default:
				t.Fatalf("offset %d of partition %d has %q, but the ledger has %+v", r.offset, p, value, *r)
			}
		}
	}
}

// listedTopics retries while a broker reports that it is catching up. The first list must be right (T1).
type listedTopics struct{ topicNames }

func (listedTopics) check(t *testing.T, b kafkaBroker, round int) {
	harness.Eventually(t, 30*time.Second, "the topics are listed", func() bool {
		r, err := b.Do("GET", harness.AdminPort, "/v1/topics", nil)
		if err != nil || r.Status == http.StatusServiceUnavailable {
			return false
		}
		if !strings.Contains(r.Body, fmt.Sprintf(`"round%d"`, round)) || strings.Count(r.Body, `"round`) != 1 {
			t.Errorf("listed %s, want round%d and no other round", r.Body, round)
		}
		return true
	})
}

// lossyCommits may fall back to an earlier round, or lose a group's first commit, but keeps what has
// survived a cut. A native group must read on beyond each margin.
type lossyCommits struct {
	kafkaCommits
	survived map[string]int64 // by Kafka group
}

func (c lossyCommits) change(t *testing.T, b kafkaBroker, round int) {
	b.MustProduce(t, "consumed", "key", strconv.Itoa(round))
	b.Register(t, "member", "native", "consumed")
	harness.Eventually(t, time.Minute, "the native group gets the new record", func() bool {
		records, _, err := b.Poll("member", "wait=1s")
		return err == nil && len(records) > 0 && string(records[len(records)-1].Value) == strconv.Itoa(round)
	})
	b.Must(t, http.StatusNoContent, "POST", harness.ConsumePort, "/v1/consumer/commit?consumerId=member", "")
	c.kafkaCommits.change(t, b, round)
}

func (c lossyCommits) check(t *testing.T, b kafkaBroker, round int) {
	for group, r := range kadm.NewClient(b.kafka).FetchManyOffsets(t.Context(), kafkaGroups...) {
		noError(t, r.Err)
		got, _ := r.Fetched.Lookup("wide", 0) // 0 if there is none
		if got.At < c.survived[group] || got.At > int64(round+1) {
			t.Errorf("Kafka group %s has offset %d, want %d to %d", group, got.At, c.survived[group], round+1)
		}
		c.survived[group] = got.At
	}
}

// lossyTransactions may lose records. It still gets a new epoch each time, stores nothing twice, and
// leaves no transaction open.
type lossyTransactions struct{ kafkaTransactions }

func (k *lossyTransactions) change(t *testing.T, b kafkaBroker, round int) {
	k.kafkaTransactions.change(t, b, round)
	harness.Eventually(t, time.Minute, "the transaction is readable", func() bool {
		records, _, _ := b.ReadPartition(t, "kafka", 0, 0)
		return len(records) > 0 && string(records[len(records)-1].Value) == strconv.Itoa(round)
	})
}

func (*lossyTransactions) check(t *testing.T, b kafkaBroker, round int) {
	records, _, _ := b.ReadPartition(t, "kafka", 0, 0)
	last := -1
	for _, r := range records {
		n, err := strconv.Atoi(string(r.Value))
		if err != nil || n <= last || n > round {
			t.Errorf("transaction %s follows %d in round %d", r.Value, last, round)
		}
		last = n
	}
}
