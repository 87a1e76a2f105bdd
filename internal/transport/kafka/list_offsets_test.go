//go:build integration

package kafka_test

import (
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// offsetAt looks up a timestamp in partition 0 of topic "t".
func offsetAt(t *testing.T, cl *kgo.Client, timestamp int64) kmsg.ListOffsetsResponseTopicPartition {
	t.Helper()
	p := request[*kmsg.ListOffsetsResponse](t, cl, &kmsg.ListOffsetsRequest{Topics: []kmsg.ListOffsetsRequestTopic{{
		Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: timestamp}},
	}}}).Topics[0].Partitions[0]
	if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
		t.Fatalf("timestamp %d: %v", timestamp, err)
	}
	return p
}

func TestListOffsetsUsesRecordTime(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	b.Create("t", 1)
	cl := newClient(t, b)
	var times []int64
	check := func(start int) {
		t.Helper()
		for _, target := range []int64{0, 25, 30, 31, 55, 75, 90, 91, 100, core.TimeMax} {
			offset, timestamp := int64(-1), int64(-1)
			if i := slices.IndexFunc(times[start:], func(ms int64) bool {
				return target >= 0 && ms >= target || target == core.TimeMax && ms == slices.Max(times[start:])
			}); i >= 0 {
				offset, timestamp = int64(start+i), times[start+i]
			}
			if got := offsetAt(t, cl, target); got.Offset != offset || got.Timestamp != timestamp {
				t.Fatalf("%d in %v from %d: got offset %d with timestamp %d", target, times, start, got.Offset, got.Timestamp)
			}
		}
		if from, to := offsetAt(t, cl, core.TimeEarliest).Offset, offsetAt(t, cl, core.TimeLatest).Offset; int(from) != start || int(to) != len(times) {
			t.Fatalf("got bounds [%d, %d), want [%d, %d)", from, to, start, len(times))
		}
		if local, tiered := offsetAt(t, cl, -4).Offset, offsetAt(t, cl, -5).Offset; int(local) != start || tiered != -1 {
			t.Fatalf("got earliest local offset %d and latest tiered offset %d, want %d and none", local, tiered, start)
		}
	}
	check(0)
	record := noiseRecords(900_000)[0] // five fill a span of the index
	for _, ms := range []int64{30, 10, 50, 20, 40, 35, 90, 60, 90, 5, 80, 70} {
		record.Timestamp, times = time.UnixMilli(ms), append(times, ms)
		b.Add("t", 0, record)
		check(0)
	}
	for _, start := range []int{3, 7, 9, 11, 12} {
		deleteBefore(t, cl, "t", int64(start))
		check(start)
	}
}
