//go:build integration

package kafka_test

import (
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestOffsetForLeaderEpoch(t *testing.T) {
	t.Parallel()
	dir := "--data-dir=" + t.TempDir()
	b := nodetest.Start(t, dir)
	b.Create("t", 1)
	b.Add("t", 0, noiseRecords(1, 1)...)
	b.Stop()
	b = nodetest.Start(t, dir) // begins a generation
	b.Add("t", 0, noiseRecords(1)...)
	cl := newClient(t, b)
	old, current := offsetAt(t, cl, core.TimeEarliest).LeaderEpoch, offsetAt(t, cl, core.TimeLatest).LeaderEpoch
	for _, tc := range []struct {
		asked, epoch int32
		end          int64
	}{{old - 1, old - 1, 0}, {old, old, 2}, {current, current, 3}, {current + 1, -1, -1}, {-1, -1, -1}} {
		got := request[*kmsg.OffsetForLeaderEpochResponse](t, cl, &kmsg.OffsetForLeaderEpochRequest{Topics: []kmsg.OffsetForLeaderEpochRequestTopic{{
			Topic: "t", Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: current, LeaderEpoch: tc.asked}},
		}}}).Topics[0].Partitions[0]
		if got.ErrorCode != 0 || got.LeaderEpoch != tc.epoch || got.EndOffset != tc.end {
			t.Errorf("%+v: got %+v", tc, got)
		}
	}
}
