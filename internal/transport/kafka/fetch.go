package kafka

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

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

// readCommitted is the isolation level that honors transactions. The other one is 0.
const readCommitted = 1

// fetchAPI serves Fetch.
type fetchAPI struct {
	cfg       *Config
	sessions  *fetchSessions
	positions *fetchPositions
}

func (a fetchAPI) fetch(ctx context.Context, c *call, req *kmsg.FetchRequest) kmsg.Response {
	if !isFullFetch(req) {
		return a.fetchChanges(ctx, c, req)
	}
	if req.SessionID != 0 {
		a.sessions.close(c.caller.Principal, req.SessionID)
	}
	list := newFetchList(req)
	release, throttled := a.read(ctx, c, req, list)
	if throttled != nil {
		list.session.Close()
		return throttled
	}
	resp := &fetchResponse{partitions: list.partitions, recordWriter: recordWriter{release: release}}
	if req.SessionEpoch == epochNewSession {
		resp.partitions = list.record(true)
		resp.SessionID = a.sessions.open(c.caller.Principal, req.Version, list)
		a.closeIfMisrouted(c, resp)
	}
	if resp.SessionID == 0 {
		list.session.Close()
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
	release, throttled := a.read(ctx, c, req, s.list)
	a.sessions.markAnswered(s)
	if throttled != nil {
		a.sessions.finish(s)
		throttled.SessionID = s.id
		return throttled
	}
	resp := &fetchResponse{partitions: s.list.record(false)}
	resp.SessionID = s.id
	a.closeIfMisrouted(c, resp)
	resp.release = func() {
		release()
		a.sessions.finish(s)
	}
	return resp
}

// isRouted reports whether a router chose this broker for the request, instead of the client.
func (cfg *Config) isRouted(c *call) bool { return c.relayed || cfg.Relay != nil }

// closeIfMisrouted ends a session with a partition that this broker does not lead. Its client may
// take this broker for that leader, and only a full request is routed again (N5).
func (a fetchAPI) closeIfMisrouted(c *call, resp *fetchResponse) {
	if a.cfg.isRouted(c) && slices.ContainsFunc(resp.partitions, func(p core.PartitionFetch) bool {
		return p.Err != nil && logErrorCode(p.Err) == kerr.NotLeaderForPartition.Code
	}) {
		a.sessions.close(c.caller.Principal, resp.SessionID)
	}
}

// read sets the results of the active partitions of list, or returns the response for a throttled
// client.
func (a fetchAPI) read(ctx context.Context, c *call, req *kmsg.FetchRequest, list *fetchList) (release func(), throttled *kmsg.FetchResponse) {
	r := core.BatchFetch{
		Wait:     time.Duration(req.MaxWaitMillis) * time.Millisecond,
		MinBytes: int(req.MinBytes), MaxBytes: int(req.MaxBytes), Lacks: a.cfg.lackedCodecs(c, req.Version >= 10),
		SendFile: !c.encrypted, ReadCommitted: req.IsolationLevel == readCommitted,
	}
	r.Partitions, r.Session = list.partitions, &list.session
	r.AsStored = req.Rack == topology.StandbyRack && c.mayDescribeCluster()
	a.resolveIDs(&r, req.Version, nil)
	// Requests are relayed to leaders, whichever replica the client has chosen.
	if !a.cfg.isRouted(c) {
		r.Followers, r.Zone = req.Version >= 11, strings.ToLower(req.Rack) // KIP-392; zones are in lower case
	}
	if r.SendFile && !a.cfg.FetchVerifyAlways {
		r.ClientVerifies = verifiesChecksums(c)
		r.MaySkipCheck = func(p *core.PartitionFetch) bool { return a.positions.continues(c.session, p) }
	}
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
		for p := range r.Active() {
			p.Err = topology.ErrUnavailable
		}
	}
	a.resolveIDs(&r, req.Version, topology.ErrUnknownTopic) // for idle partitions of a deleted topic
	for p := range r.Active() {
		if c.overShare && p.Size() > 0 {
			c.pause = 0
		}
		if r.MaySkipCheck != nil && len(p.Files) > 0 {
			a.positions.remember(c.session, p)
		}
	}
	return release, nil
}

// resolveIDs looks up the topic IDs of the active partitions whose error is err.
func (a fetchAPI) resolveIDs(r *core.BatchFetch, version int16, err error) {
	if !fetchesByID(version) {
		return
	}
	var previous *core.PartitionFetch
	for p := range r.Active() {
		if !errors.Is(p.Err, err) {
			continue
		}
		if previous != nil && previous.TopicID == p.TopicID {
			p.Topic = previous.Topic
		} else {
			p.Topic = a.cfg.Cluster.TopicName(p.TopicID)
		}
		if previous = p; p.Topic == "" {
			p.Err = kerr.UnknownTopicID
		}
	}
}

// throttleFetch waits for as much of delay as the request allows, because some clients ignore the
// throttle time. It reports the rest, which must be positive for an empty response to be valid.
func throttleFetch(c *call, delay, maxWait time.Duration) *kmsg.FetchResponse {
	pause := min(delay, max(maxWait, 0))
	wait.For(c.caller.Draining, pause)
	return &kmsg.FetchResponse{ThrottleMillis: int32(max(1, (delay - pause).Milliseconds()))}
}
