package kafka

import (
	"cmp"
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// shareErrorPause follows a fetch that an error has ended early. The Java client repeats it at once.
const shareErrorPause = 50 * time.Millisecond

// acquireRecordLimit is the ShareAcquireMode in which Java asks one leader at a time, as librdkafka always does.
const acquireRecordLimit = 1

// shareFetchErrors has only codes that the Java client retries. It throws on REQUEST_TIMED_OUT.
var shareFetchErrors = errorMap{
	{topology.ErrUnknownGroup, kerr.UnknownTopicOrPartition}, // until a heartbeat adds the topic
	{topology.ErrOutcomeUnknown, kerr.NotLeaderForPartition},
	{topology.ErrBusy, kerr.NotLeaderForPartition},
	{context.DeadlineExceeded, kerr.NotLeaderForPartition},
	{context.Canceled, kerr.NotLeaderForPartition},
}

// shareAPI serves the requests of share sessions, which map to core.QueueLeases.
type shareAPI struct {
	cfg      *Config
	sessions *shareSessions
}

// fetch applies a request's acknowledgements, and then waits for records. It returns with the first
// ones whatever MinBytes says, because their leases are already running.
func (a shareAPI) fetch(ctx context.Context, c *call, req *kmsg.ShareFetchRequest) kmsg.Response {
	var acks shareAcks
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			for _, b := range p.AcknowledgementBatches {
				acks.add(sharePartition{t.TopicID, topology.Partition(p.Partition)}, b, req.IsRenewAck)
			}
		}
	}
	fail := func(err error) kmsg.Response {
		resp := kmsg.NewPtrShareFetchResponse()
		resp.ErrorCode, resp.ErrorMessage = shareFetchErrors.describe(err)
		return resp
	}
	first := req.ShareSessionEpoch == epochNewSession
	if first && len(acks.partitions) > 0 {
		return fail(core.Invalid("share fetch: the first request of a session cannot acknowledge records"))
	} else if req.IsRenewAck && (req.MaxWaitMillis != 0 || req.MinBytes != 0 || req.MaxBytes != 0 || req.MaxRecords != 0) {
		return fail(core.Invalid("share fetch: with IsRenewAck, the wait and the limits must be 0"))
	}
	s, err := a.sessions.enter(c, req.GroupID, req.MemberID, req.ShareSessionEpoch)
	if err != nil {
		return fail(err)
	}
	defer s.leave()
	added := s.apply(req)
	if err := a.sessions.charge(ctx, c.caller, s); err != nil {
		return fail(err)
	}

	resp := &shareFetchResponse{acks: acks, recordWriter: recordWriter{release: func() {}}}
	var results []core.PartitionLease
	closes := req.ShareSessionEpoch == epochNoSession
	if !closes && req.MaxRecords > 0 {
		results = a.lease(ctx, c, s, req, resp)
	}
	a.settle(ctx, c, s, &resp.acks, req.ShareSessionEpoch)
	if closes || a.isMisrouted(c, results) {
		a.sessions.end(ctx, c.caller, s)
	}
	// As in Kafka, a response omits the partitions that have nothing to report, unless they are new.
	listed := map[sharePartition]bool{}
	for _, p := range results {
		if key := (sharePartition{p.TopicID, p.Partition}); p.Err != nil || len(p.Runs) > 0 || added[key] {
			resp.partitions, listed[key] = append(resp.partitions, p), true
		}
	}
	for _, p := range acks.partitions {
		if !listed[sharePartition{p.TopicID, p.Partition}] {
			resp.partitions = append(resp.partitions, core.PartitionLease{TopicID: p.TopicID, Partition: p.Partition})
		}
	}
	resp.AcquisitionLockTimeoutMillis = int32(s.lease.Milliseconds())
	return resp
}

// apply changes the partitions of s, and returns those that it did not fetch before.
func (s *shareSession) apply(req *kmsg.ShareFetchRequest) (added map[sharePartition]bool) {
	added = map[sharePartition]bool{}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			if key := (sharePartition{t.TopicID, topology.Partition(p.Partition)}); !s.partitions[key] {
				s.partitions[key], added[key] = true, true
			}
		}
	}
	for _, t := range req.ForgottenTopicsData {
		for _, p := range t.Partitions {
			if key := (sharePartition{t.TopicID, topology.Partition(p)}); s.partitions[key] {
				s.partitions[key] = false
			}
		}
	}
	return added
}

// lease returns the results of the session's partitions, and sets the release or the throttle time of resp.
func (a shareAPI) lease(ctx context.Context, c *call, s *shareSession, req *kmsg.ShareFetchRequest, resp *shareFetchResponse) []core.PartitionLease {
	wait := time.Duration(req.MaxWaitMillis) * time.Millisecond
	r := core.LeaseRequest{
		FetchLimits: core.FetchLimits{Wait: wait, MaxBytes: max(1, int(req.MaxBytes)), MaxRecords: int(req.MaxRecords)},
		Queue:       s.group, Holder: s.holder, Lacks: a.cfg.lackedCodecs(c, true), Settlements: resp.acks.partitions,
	}
	if req.ShareAcquireMode == acquireRecordLimit || c.session.librdkafkaSince(2, 0) {
		r.RotatingMember = s.member
	}
	for p, wanted := range s.partitions {
		if wanted {
			r.Partitions = append(r.Partitions, core.PartitionLease{TopicID: p.topicID, Partition: p.index})
		}
	}
	if len(r.Partitions) == 0 {
		return nil
	}
	// The first partitions can use up the limits.
	rand.Shuffle(len(r.Partitions), func(i, j int) { r.Partitions[i], r.Partitions[j] = r.Partitions[j], r.Partitions[i] })
	if c.overShare {
		r.Wait, c.pause = 0, min(wait, overSharePause)
	}
	release, err := a.cfg.Core.QueueLeases.Lease(ctx, c.caller, &r)
	resp.acks.settled = r.Settled
	if throttled, ok := errors.AsType[*core.Throttled](err); ok {
		a.settle(ctx, c, s, &resp.acks, req.ShareSessionEpoch) // their leases could expire during the pause
		resp.ThrottleMillis = throttleFetch(c, throttled.RetryAfter, r.Wait).ThrottleMillis
		return nil
	} else if err == nil {
		resp.release = release
	}
	for i := range r.Partitions {
		p := &r.Partitions[i]
		if p.Err = a.explainUnknown(p.TopicID, cmp.Or(p.Err, err)); p.Err != nil {
			p.Batches, p.Runs, c.pause = nil, nil, max(c.pause, min(wait, shareErrorPause))
		}
		s.lease = cmp.Or(p.Lease, s.lease)
	}
	if slices.ContainsFunc(r.Partitions, func(p core.PartitionLease) bool { return len(p.Runs) > 0 }) {
		c.pause = 0
	}
	return r.Partitions
}

// isMisrouted reports whether the client may take this broker for the leader of partitions that it does
// not lead. Only the first request of a session is routed (N5).
func (a shareAPI) isMisrouted(c *call, results []core.PartitionLease) bool {
	led := func(p core.PartitionLease) bool { return !errors.Is(p.Err, topology.ErrNotLeader) }
	return len(results) > 0 && a.cfg.isRouted(c) && !slices.ContainsFunc(results, led)
}

// shareFetchResponse is a ShareFetch response in versions 1 and 2. kmsg would copy the records.
type shareFetchResponse struct {
	kmsg.ShareFetchResponse // only for the version, the throttle time and the lock timeout
	recordWriter

	partitions []core.PartitionLease
	acks       shareAcks
}

func (r *shareFetchResponse) encode(b []byte) *recordWriter {
	byTopic := map[uuid.UUID][]*core.PartitionLease{}
	for i, p := range r.partitions {
		byTopic[p.TopicID] = append(byTopic[p.TopicID], &r.partitions[i])
	}
	b = kbin.AppendInt32(b, r.ThrottleMillis)
	b = appendError(b, 0, nil)
	b = kbin.AppendInt32(b, r.AcquisitionLockTimeoutMillis)
	r.fields = kbin.AppendCompactArrayLen(b, len(byTopic))
	for id, partitions := range byTopic {
		r.fields = kbin.AppendCompactArrayLen(kbin.AppendUuid(r.fields, id), len(partitions))
		for _, p := range partitions {
			r.appendPartition(p)
		}
		r.fields = append(r.fields, noTags)
	}
	r.fields = append(kbin.AppendCompactArrayLen(r.fields, 0), noTags) // no node endpoints
	return &r.recordWriter
}

const noTags = 0

func appendError(b []byte, code int16, message *string) []byte {
	return kbin.AppendCompactNullableString(kbin.AppendInt16(b, code), message)
}

func (r *shareFetchResponse) appendPartition(p *core.PartitionLease) {
	var ackErr error
	if i, ok := r.acks.index[sharePartition{p.TopicID, p.Partition}]; ok {
		ackErr = r.acks.partitions[i].Err
	}
	code, message := shareFetchErrors.describe(p.Err)
	b := appendError(kbin.AppendInt32(r.fields, int32(p.Partition)), code, message)
	code, message = shareAckErrors.describe(ackErr)
	b = appendError(b, code, message)
	b = append(kbin.AppendInt32(kbin.AppendInt32(b, -1), -1), noTags) // the current leader and its epoch
	size := 0
	for _, batch := range p.Batches {
		size += len(batch)
	}
	r.fields = kbin.AppendCompactArrayLen(b, size)
	r.appendBatches(p.Batches)
	b = kbin.AppendCompactArrayLen(r.fields, len(p.Runs))
	for _, run := range p.Runs {
		b = kbin.AppendInt64(kbin.AppendInt64(b, int64(run.From)), int64(run.To-1))
		b = append(kbin.AppendInt16(b, int16(min(run.Deliveries, math.MaxInt16))), noTags)
	}
	r.fields = append(b, noTags)
}
