//go:build cluster

package kafkaproto

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// fetchedLog is a cluster with one partition, in topic "t", whose values follow from their offsets.
type fetchedLog struct {
	*harness.Cluster
	t          *testing.T
	direct     *kgo.Client // seed i is broker i
	start, end int64       // as acknowledged
}

func startFetchedLog(t *testing.T, repairRate string) *fetchedLog {
	l := &fetchedLog{t: t, Cluster: harness.StartCluster(t, harness.ClusterOptions{Env: map[string]string{
		"SKEIN_KAFKA_PORT": "9092", "SKEIN_REPAIR_RATE": repairRate, "SKEIN_RETURN_DELAY": "500ms",
	}})}
	l.WaitWhole(t, time.Minute)
	l.Broker(0).CreateTopic(t, "t", 1, "")
	l.direct = l.client()
	return l
}

func (l *fetchedLog) client(opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(l.Hosts...), kgo.MetadataMinAge(50*time.Millisecond))...)
	if err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(cl.Close)
	return cl
}

func (l *fetchedLog) value(offset int64) string {
	noise := make([]byte, 200_000)
	_, _ = rand.NewChaCha8([32]byte{byte(offset)}).Read(noise)
	return fmt.Sprintf(`"%x"`, noise)
}

func (l *fetchedLog) produce(broker, n int) {
	for range n {
		l.Broker(broker).MustProduce(l.t, "t", "k", l.value(l.end))
		l.end++
	}
}

// consume expects exactly the records from an offset to the end.
func (l *fetchedLog) consume(cl *kgo.Client, next int64) {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(l.t.Context(), time.Minute)
	defer cancel()
	for next < l.end {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			l.t.Fatalf("at offset %d: %v", next, err)
		}
		for _, r := range fetches.Records() {
			if r.Offset != next || string(r.Value) != l.value(next) {
				l.t.Fatalf("got offset %d with %d bytes, want offset %d", r.Offset, len(r.Value), next)
			}
			next++
		}
	}
}

func (l *fetchedLog) consumer() *kgo.Client {
	return l.client(kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(kgo.NoResetOffset().AtStart()), kgo.FetchMaxWait(30*time.Second))
}

// serves reports whether a broker lists offsets. Any that it lists must be the acknowledged ones.
func (l *fetchedLog) serves(broker int) bool {
	l.t.Helper()
	for _, q := range []struct{ timestamp, want int64 }{{-2, l.start}, {-1, l.end}, {0, l.start}} {
		resp, err := (&kmsg.ListOffsetsRequest{Topics: []kmsg.ListOffsetsRequestTopic{{
			Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: q.timestamp}},
		}}}).RequestWith(l.t.Context(), l.direct.SeedBrokers()[broker])
		if err != nil {
			return false
		}
		p := resp.Topics[0].Partitions[0]
		if kerr.IsRetriable(kerr.ErrorForCode(p.ErrorCode)) {
			return false
		} else if p.ErrorCode != 0 || p.Offset != q.want {
			l.t.Fatalf("broker %d, timestamp %d: got %+v, want offset %d", broker, q.timestamp, p, q.want)
		}
	}
	return true
}

func (l *fetchedLog) leader() (broker int) {
	l.t.Helper()
	harness.Eventually(l.t, time.Minute, "a leader", func() bool {
		broker = (broker + 1) % l.Size()
		return l.Up(broker) != nil && l.serves(broker)
	})
	return broker
}

func (l *fetchedLog) deleteBefore(broker int, offset int64) error {
	resp, err := (&kmsg.DeleteRecordsRequest{TimeoutMillis: 20_000, Topics: []kmsg.DeleteRecordsRequestTopic{{
		Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: offset}},
	}}}).RequestWith(l.t.Context(), l.client().SeedBrokers()[broker])
	if err != nil {
		l.t.Fatal(err)
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

func TestFetchAcrossLeaderChanges(t *testing.T) {
	t.Parallel()
	l := startFetchedLog(t, "1KiB")
	l.produce(0, 30)
	first, tail := l.leader(), l.consumer()
	l.consume(tail, 0)

	// The leader dies before a heartbeat could spread the new start.
	if err := l.deleteBefore(first, 3); err != nil {
		t.Fatal(err)
	}
	l.Kill(first)
	l.start = 3
	second := l.leader()
	if got := l.Broker(second).Topic(t, "t").Logs[0].Start; got != 3 {
		t.Errorf("the HTTP API reports start %d", got)
	}
	l.produce(second, 2)
	l.consume(tail, 30)

	// It leads again with an empty disk, which repair fills too slowly to matter.
	l.Wipe(t, first)
	l.Start(t, first)
	harness.Eventually(t, time.Minute, "the first leader to return", func() bool { return l.serves(first) })
	l.consume(l.consumer(), 3)
	l.produce(first, 2)
	l.consume(tail, 32)
	l.consume(l.consumer(), 3)
	if l.Broker(first).Metric(t, "skein_repair_missing_records") == 0 {
		t.Error("the leader has its whole history, so remote reads were not tested")
	}

	l.Kill((first+1)%3, (first+2)%3)
	if err := l.deleteBefore(first, 10); !kerr.IsRetriable(err) {
		t.Errorf("deleting records without a majority: %v", err)
	}
}

func TestFetchRepairsADamagedBatch(t *testing.T) {
	t.Parallel()
	l := startFetchedLog(t, "32MiB")
	l.produce(0, 5)
	l.WaitAlike(t, "t")
	var segment string
	_ = filepath.WalkDir(l.Dirs[l.leader()], func(path string, _ fs.DirEntry, _ error) error {
		if info, err := os.Stat(path); err == nil && filepath.Base(path) == fmt.Sprintf("%020d.log", 0) && info.Size() > 900_000 {
			segment = path
		}
		return nil
	})
	intact, err := os.ReadFile(segment)
	if err != nil {
		t.Fatal(err)
	}
	// The first damage may precede the segment's fsync, in which case the journal repairs it.
	for _, at := range []int64{300_000, 700_000} {
		f, err := os.OpenFile(segment, os.O_WRONLY, 0)
		if err == nil {
			_, err = f.WriteAt([]byte("damage"), at)
			f.Close()
		}
		if err != nil {
			t.Fatal(err)
		}
		l.consume(l.consumer(), 0)
		harness.Eventually(t, 20*time.Second, "the segment to be repaired", func() bool {
			stored, _ := os.ReadFile(segment)
			return bytes.Equal(stored, intact)
		})
	}
}
