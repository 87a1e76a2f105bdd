package kafka

import (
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
		handle(4, 18, fetchAPI{a, newFetchSessions(a.cfg.Pools.FetchSessions)}.fetch),
		handle(1, 11, a.listOffsets),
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

// fetchAPI serves Fetch.
type fetchAPI struct {
	logAPI
	sessions *fetchSessions
}

func (a fetchAPI) fetch(ctx context.Context, c *call, req *kmsg.FetchRequest) kmsg.Response {
	if !isFullFetch(req) {
		return a.fetchChanges(ctx, c, req)
	}
	if req.SessionID != 0 {
		a.sessions.close(c.caller.Principal, req.SessionID)
	}
	entries := applyFetch(nil, req)
	resp, throttled := a.read(ctx, c, req, entries)
	if throttled != nil {
		return throttled
	}
	if req.SessionEpoch == epochNewSession {
		resp.SessionID = a.sessions.open(c.caller.Principal, req.Version, entries, resp.partitions)
	}
	return resp
}

// fetchChanges serves an incremental request.
func (a fetchAPI) fetchChanges(ctx context.Context, c *call, req *kmsg.FetchRequest) kmsg.Response {
	s, err := a.sessions.resume(c.caller.Principal, req)
	if err == kerr.InvalidFetchSessionEpoch && a.sessions.overlaps(c.caller.Principal, req.SessionID, c.received) {
		// After a leader change, @platformatic/kafka retries a fetch in the session of the new leader,
		// which its regular fetch is using. Every retry would collide again, and the last one ends the
		// stream. An empty response without a session ID ends the retries, and a full request follows.
		return &kmsg.FetchResponse{}
	}
	if err != nil {
		return &kmsg.FetchResponse{ErrorCode: err.Code}
	}
	resp, throttled := a.read(ctx, c, req, s.entries)
	a.sessions.markAnswered(s)
	if throttled != nil {
		a.sessions.finish(s)
		throttled.SessionID = s.id
		return throttled
	}
	releaseRecords := resp.release
	resp.SessionID, resp.partitions = s.id, s.record(resp.partitions)
	resp.release = func() {
		releaseRecords()
		a.sessions.finish(s)
	}
	return resp
}

// read returns either a result for each of entries, or the response for a throttled client. Without
// transactions, both isolation levels read up to the high watermark.
func (a fetchAPI) read(ctx context.Context, c *call, req *kmsg.FetchRequest, entries []fetchEntry) (_ *fetchResponse, throttled *kmsg.FetchResponse) {
	r := core.BatchFetch{
		Wait:     time.Duration(req.MaxWaitMillis) * time.Millisecond,
		MinBytes: int(req.MinBytes), MaxBytes: int(req.MaxBytes), Lacks: a.lackedCodecs(c, req.Version),
		SendFile: !a.cfg.TLS.Enabled(),
	}
	r.Partitions = a.partitionFetches(entries, req.Version)
	r.Followers, r.Zone = req.Version >= 11, strings.ToLower(req.Rack) // KIP-392; zones are in lower case
	if c.overShare {
		r.Wait, c.pause = 0, min(r.Wait, overSharePause)
	}
	release, err := a.cfg.Core.Logs.FetchBatches(ctx, c.caller, r)
	if throttled, ok := errors.AsType[*core.Throttled](err); ok {
		return nil, throttleFetch(c, throttled.RetryAfter, r.Wait)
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
	return &fetchResponse{partitions: r.Partitions, release: release}, nil
}

func (a fetchAPI) partitionFetches(entries []fetchEntry, version int16) []core.PartitionFetch {
	list := make([]core.PartitionFetch, len(entries))
	for i, e := range entries {
		p := &list[i]
		p.PartitionRef, p.TopicID = partitionRef(e.topic, e.partition, e.leaderEpoch), e.topicID
		p.Offset, p.MaxBytes = e.offset, int(e.maxBytes)
		if !fetchesByID(version) {
			continue
		}
		if i > 0 && list[i-1].TopicID == p.TopicID {
			p.Topic = list[i-1].Topic
		} else {
			p.Topic = a.cfg.Cluster.TopicName(p.TopicID)
		}
		if p.Topic == "" {
			p.Err = kerr.UnknownTopicID
		}
	}
	return list
}

// throttleFetch waits for as much of delay as the request allows, because some clients ignore the
// throttle time. It reports the rest, which must be positive for an empty response to be valid.
func throttleFetch(c *call, delay, maxWait time.Duration) *kmsg.FetchResponse {
	pause := min(delay, max(maxWait, 0))
	select {
	case <-time.After(pause):
	case <-c.caller.Draining:
	}
	return &kmsg.FetchResponse{ThrottleMillis: int32(max(1, (delay - pause).Milliseconds()))}
}
