package kafka

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// logAPI serves the requests that map to core.Logs.
type logAPI struct{ cfg *Config }

func (a logAPI) apis() []api {
	return []api{
		handle(4, 12, a.fetch),
		handle(1, 7, a.listOffsets),
		handle(2, 4, a.offsetForLeaderEpoch),
		handle(0, 2, a.deleteRecords),
	}
}

var logErrors = errorMap{
	{core.ErrFencedEpoch, kerr.FencedLeaderEpoch},
	{core.ErrUnknownEpoch, kerr.UnknownLeaderEpoch},
	{topology.ErrConflict, kerr.PolicyViolation},
}

func logErrorCode(err error) int16 {
	if _, ok := errors.AsType[*topology.OutOfRange](err); ok {
		return kerr.OffsetOutOfRange.Code
	}
	return logErrors.code(err)
}

func partitionRef(topic string, partition, leaderEpoch int32) core.PartitionRef {
	return core.PartitionRef{Topic: topic, Partition: topology.Partition(partition), LeaderEpoch: leaderEpoch}
}

// fetch declines fetch sessions, so every request lists all of its partitions. Without transactions
// both isolation levels read up to the high watermark.
func (a logAPI) fetch(ctx context.Context, c *call, req *kmsg.FetchRequest) kmsg.Response {
	if req.SessionEpoch > 0 {
		return &kmsg.FetchResponse{ErrorCode: kerr.FetchSessionIDNotFound.Code}
	}
	r := core.BatchFetch{
		Wait:     time.Duration(req.MaxWaitMillis) * time.Millisecond,
		MinBytes: int(req.MinBytes), MaxBytes: int(req.MaxBytes), Zstd: a.sendsZstd(c, req.Version),
		SendFile: !a.cfg.TLS.Enabled(),
	}
	if c.overShare {
		r.Wait, c.pause = 0, min(r.Wait, overSharePause)
	}
	count := 0
	for _, t := range req.Topics {
		count += len(t.Partitions)
	}
	r.Partitions = make([]core.PartitionFetch, 0, count)
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			r.Partitions = append(r.Partitions, core.PartitionFetch{
				PartitionRef: partitionRef(t.Topic, p.Partition, p.CurrentLeaderEpoch),
				Offset:       topology.Offset(p.FetchOffset), MaxBytes: int(p.PartitionMaxBytes),
			})
		}
	}
	release, err := a.cfg.Core.Logs.FetchBatches(ctx, c.caller, r)
	if throttled, ok := errors.AsType[*core.Throttled](err); ok {
		return throttleFetch(c, throttled.RetryAfter, r.Wait)
	}
	if err != nil {
		// Consumers treat most codes, REQUEST_TIMED_OUT included, as fatal in a Fetch response.
		release = func() {}
		for i := range r.Partitions {
			r.Partitions[i].Err = topology.ErrUnavailable
		}
	}
	if c.overShare && slices.ContainsFunc(r.Partitions, func(p core.PartitionFetch) bool { return p.Size() > 0 }) {
		c.pause = 0
	}
	return &fetchResponse{topics: req.Topics, partitions: r.Partitions, release: release}
}

// throttleFetch waits for as much of delay as the request allows, because some clients ignore the
// throttle time. It reports the rest, which must be positive for an empty response to be valid.
func throttleFetch(c *call, delay, maxWait time.Duration) kmsg.Response {
	pause := min(delay, max(maxWait, 0))
	select {
	case <-time.After(pause):
	case <-c.caller.Draining:
	}
	return &kmsg.FetchResponse{ThrottleMillis: int32(max(1, (delay - pause).Milliseconds()))}
}

// sendsZstd reports whether a client gets compressed batches as stored. The Fetch version is no
// proof: kafkajs uses version 11 without zstd, and the codec is optional in the pure Python clients
// and in builds of librdkafka other than Confluent's.
func (a logAPI) sendsZstd(c *call, version int16) bool {
	if version < 10 || a.cfg.FetchZstd == "never" {
		return false
	}
	// Older Go clients do not send ApiVersions on every connection, but their name is their default ID.
	name := cmp.Or(c.software, c.clientID)
	return a.cfg.FetchZstd == "always" || name == "apache-kafka-java" || name == "kgo" || name == "sarama" ||
		strings.HasPrefix(c.software, "confluent-kafka-")
}
