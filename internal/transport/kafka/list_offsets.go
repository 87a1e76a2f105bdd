package kafka

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// listOffsetsTimeout limits the lookups by time of one request. It is below the request timeouts of
// clients, whose retry continues where the lookup stopped.
const listOffsetsTimeout = 8 * time.Second

// specialTimestamps gives the version of ListOffsets that introduced each negative timestamp.
var specialTimestamps = map[int64]int16{
	core.TimeLatest: 0, core.TimeEarliest: 0, core.TimeMax: 7, core.TimeEarliestLocal: 8, core.TimeLatestTiered: 9, core.TimeEarliestPendingUpload: 11,
}

// listOffsets responds once for each partition, and rejects one that the request names twice.
func listOffsets(ctx context.Context, c *call, req *kmsg.ListOffsetsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, listOffsetsTimeout)
	defer cancel()
	received := time.Now()
	type key struct {
		topic     string
		partition int32
	}
	mentions := map[key]int{}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			mentions[key{t.Topic, p.Partition}]++
		}
	}
	resp := kmsg.NewPtrListOffsetsResponse()
	for _, t := range req.Topics {
		topic := kmsg.ListOffsetsResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			n := mentions[key{t.Topic, p.Partition}]
			if n == 0 {
				continue
			}
			delete(mentions, key{t.Topic, p.Partition})
			found, err := core.NoOffset, error(kerr.InvalidRequest)
			if n == 1 {
				ref := partitionRef(t.Topic, p.Partition, p.CurrentLeaderEpoch)
				ref.Received, ref.ReadCommitted = received, req.IsolationLevel == readCommitted
				found, err = findOffset(ctx, c, ref, p.Timestamp, req.Version)
			}
			topic.Partitions = append(topic.Partitions, kmsg.ListOffsetsResponseTopicPartition{
				Partition: p.Partition, ErrorCode: logErrorCode(err),
				Offset: int64(found.Offset), Timestamp: found.Timestamp, LeaderEpoch: found.LeaderEpoch,
			})
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp
}

func findOffset(ctx context.Context, c *call, ref core.PartitionRef, timestamp int64, version int16) (core.FoundOffset, error) {
	if since, known := specialTimestamps[timestamp]; timestamp < 0 && (!known || version < since) {
		return core.NoOffset, kerr.UnsupportedVersion
	}
	return awaitLeader(ctx, ref.Received.Add(leaderWait), func() (core.FoundOffset, error) {
		return c.cfg.Core.Logs.FindOffset(ctx, c.caller, ref, timestamp)
	})
}
