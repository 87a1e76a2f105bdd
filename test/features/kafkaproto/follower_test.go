//go:build cluster

package kafkaproto

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// fetcher returns a function that sends one Fetch of the given version to a broker.
func (l *fetchedLog) fetcher(version int16) func(broker int, offset int64, wait time.Duration) kmsg.FetchResponseTopicPartition {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(int16(kmsg.Fetch), version)
	cl := l.client(kgo.MaxVersions(versions))
	return func(broker int, offset int64, wait time.Duration) kmsg.FetchResponseTopicPartition {
		req, p := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
		p.FetchOffset, p.PartitionMaxBytes = offset, 1<<20
		req.MinBytes, req.MaxWaitMillis = 1, int32(wait.Milliseconds())
		req.Topics = []kmsg.FetchRequestTopic{{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{p}}}
		resp, err := req.RequestWith(l.t.Context(), cl.SeedBrokers()[broker])
		if err != nil {
			return kmsg.FetchResponseTopicPartition{ErrorCode: kerr.NetworkException.Code}
		}
		return resp.Topics[0].Partitions[0]
	}
}

func TestFollowersServeFetches(t *testing.T) {
	t.Parallel()
	l := startFetchedLog(t, "32MiB")
	l.produce(0, 4)
	fetch, leader := l.fetcher(11), l.leader()
	follower := (leader + 1) % 3
	everyBrokerServes := func() {
		t.Helper()
		for broker := range 3 {
			harness.Eventually(t, time.Minute, "a broker to return the last record", func() bool {
				p := fetch(broker, l.end-1, time.Second)
				if p.ErrorCode == kerr.OffsetOutOfRange.Code {
					t.Fatalf("broker %d reports an acknowledged record as out of range", broker)
				}
				return len(p.RecordBatches) > 0
			})
		}
	}
	everyBrokerServes()
	if p := fetch(follower, l.end+5, 0); p.ErrorCode != kerr.NotLeaderForPartition.Code {
		t.Errorf("past the follower's end: %v", kerr.ErrorForCode(p.ErrorCode))
	}
	if p := l.fetcher(10)(follower, 0, 0); p.ErrorCode != kerr.NotLeaderForPartition.Code {
		t.Errorf("version 10 on a follower: %v", kerr.ErrorForCode(p.ErrorCode))
	}

	parked, end := make(chan kmsg.FetchResponseTopicPartition, 1), l.end
	go func() { parked <- fetch(follower, end, 8*time.Second) }()
	l.produce(leader, 1)
	acknowledged := time.Now()
	if p := <-parked; len(p.RecordBatches) == 0 {
		t.Errorf("a parked fetch missed the last record: %v", kerr.ErrorForCode(p.ErrorCode))
	}
	t.Logf("a parked fetch on a follower returned %v after the acknowledgement", time.Since(acknowledged))

	// The follower misses a deletion, and is asked for the records as soon as it runs again.
	l.Pause(follower)
	harness.Eventually(t, time.Minute, "the deletion", func() bool { return l.deleteBefore(leader, 2) == nil })
	l.start = 2
	l.Resume(follower)
	harness.Eventually(t, time.Minute, "the follower to leave the deleted offset to the leader", func() bool {
		p := fetch(follower, 0, 0)
		if len(p.RecordBatches) > 0 {
			t.Fatal("the follower returned deleted records")
		}
		return p.ErrorCode == kerr.NotLeaderForPartition.Code && fetch(l.leader(), 0, 0).ErrorCode == kerr.OffsetOutOfRange.Code
	})

	l.Kill(leader)
	l.produce(l.leader(), 1)
	l.Start(t, leader)
	everyBrokerServes()
}

func TestFetchAfterAcknowledgementSeesTheRecord(t *testing.T) {
	t.Parallel()
	l := startFetchedLog(t, "32MiB")
	l.produce(0, 1)
	fetch, leader := l.fetcher(10), l.leader() // only a leader serves this version
	for offset := l.end; offset < 300; offset++ {
		l.Broker(leader).MustProduce(t, "t", "k", `"v"`)
		if p := fetch(leader, offset, 0); p.ErrorCode == 0 && len(p.RecordBatches) == 0 {
			t.Fatalf("no record at offset %d; the high watermark is %d", offset, p.HighWatermark)
		}
	}
}
