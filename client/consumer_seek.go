package client

import (
	"context"
	"fmt"
	"net/http"
	"time"
)

// A SeekTarget is the destination of [Consumer.Seek]. Create one with [ToEarliest], [ToLatest],
// [ToOffset] or [ToTime]. The zero value is invalid.
type SeekTarget struct {
	to     string
	offset int64
	time   time.Time
}

// ToEarliest returns a target at the oldest retained record of each partition.
func ToEarliest() SeekTarget { return SeekTarget{to: "earliest"} }

// ToLatest returns a target at the end of each partition.
func ToLatest() SeekTarget { return SeekTarget{to: "latest"} }

// ToOffset returns a target at the same offset in each partition. An offset outside a partition's
// log is clamped to the log if Seek applies to the whole topic, and fails with [ErrInvalid] if Seek
// names partitions.
func ToOffset(offset int64) SeekTarget { return SeekTarget{to: "offset", offset: offset} }

// ToTime returns a target at the first records stored at or after t, by the broker's clock.
func ToTime(t time.Time) SeekTarget { return SeekTarget{to: "time", time: t} }

// Seek resets the group's committed offsets on the given partitions of topic, or on all of them if
// none are given. This includes partitions assigned to other members. The consumer must be
// subscribed to topic. The offsets are stored when Seek returns nil. This member discards its
// prefetched records, and records that any member received before the seek can no longer be
// committed.
//
// Seek does not retry. It moves the given partitions one at a time, so after an error the earlier
// ones have moved.
func (k *Consumer) Seek(ctx context.Context, topic string, to SeekTarget, partitions ...int32) error {
	if _, ok := k.topicName([]byte(topic)); !ok {
		return invalid("Seek: the consumer is not subscribed to topic %q", topic)
	}
	if to.to == "" || to.offset < 0 {
		return invalid("Seek: the target must be ToEarliest, ToLatest, ToTime or a non-negative ToOffset")
	}
	body := map[string]any{"topic": topic, "to": to.to, "force": true}
	switch to.to {
	case "offset":
		body["offset"] = to.offset
	case "time":
		body["time"] = to.time.UTC().Format(time.RFC3339Nano)
	}
	if len(partitions) == 0 {
		return k.seek(ctx, topic, -1, body)
	}
	for _, p := range partitions {
		body["partition"] = p
		if err := k.seek(ctx, topic, p, body); err != nil {
			return err
		}
	}
	return nil
}

// seek moves one partition, or all if partition is -1.
func (k *Consumer) seek(ctx context.Context, topic string, partition int32, body map[string]any) error {
	_, err := k.c.send(ctx, anySeed, jsonCall(http.MethodPost, k.groupPath()+"/seek", body))
	if err != nil {
		return fmt.Errorf("client: seek %s: %w", topic, err)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.pollSeq++
	for tp, p := range k.partitions {
		if tp.Topic == topic && (partition < 0 || tp.Partition == partition) {
			p.minPollSeq, p.returned, p.processed, p.committed, p.requested = k.pollSeq, -1, -1, -1, nil
			p.durability = durability{}
		}
	}
	k.signalSources()
	return nil
}
