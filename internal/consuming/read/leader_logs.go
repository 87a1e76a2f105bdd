package read

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/committed"
)

// LogHistory describes which generations wrote the local copy of a log, and what the copy lacks.
type LogHistory interface {
	Spans(log topology.LogID) []data.Span
	Gaps(log topology.LogID, to topology.Offset) []data.OffsetRange
}

// LogStarts makes the new start of a log that this broker leads durable on a majority (P9).
type LogStarts interface {
	AdvanceStart(ctx context.Context, t *topology.Topic, p topology.Partition, start topology.Offset) error
}

// LeaderLogs implements core.Logs.
type LeaderLogs struct {
	reads     *Service
	cluster   *clusterview.View
	reader    *fetch.Reader
	history   LogHistory
	starts    LogStarts
	replicas  Replicas
	deletions pendingDeletions
}

// LeaderLogs returns a core.Logs that shares the reader and the memory budget of s.
func (s *Service) LeaderLogs(history LogHistory, starts LogStarts, replicas Replicas) *LeaderLogs {
	return &LeaderLogs{reads: s, cluster: s.cluster, reader: s.Reader, history: history, starts: starts, replicas: replicas}
}

// ledLog is the state of a partition while this broker held its lease. No later leader reports a
// lower high watermark. On a follower, only the offsets are set.
type ledLog struct {
	topic                *topology.Topic
	id                   topology.LogID
	epoch                int32
	start, highWatermark topology.Offset
	readable             topology.Offset // below highWatermark while the local write lags the quorum
}

// info returns the part of l that this broker can read.
func (l *ledLog) info() data.LogInfo { return data.LogInfo{Start: l.start, HighWatermark: l.readable} }

// confirm updates l so that it includes every write that was acknowledged before since (P12).
func (ll *LeaderLogs) confirm(ctx context.Context, l *ledLog, since time.Time) error {
	return ll.cluster.Confirmed(ctx, l.topic, l.id.Partition, since, func() error {
		current, err := ll.inspect(l.topic, core.PartitionRef{Partition: l.id.Partition, LeaderEpoch: core.NoEpoch})
		if err != nil || current.epoch != l.epoch {
			return clusterview.ErrNotConfirmed
		}
		*l = current
		return nil
	})
}

// checkOffset returns *topology.OutOfRange for an offset that was certainly outside the log at some
// time after since. It may update l.
func (ll *LeaderLogs) checkOffset(ctx context.Context, l *ledLog, at topology.Offset, since time.Time) error {
	if at > l.highWatermark {
		if err := ll.confirm(ctx, l, since); err != nil {
			return err
		}
	}
	if at < l.start || at > l.highWatermark {
		return &topology.OutOfRange{Start: l.start, End: l.highWatermark}
	}
	return nil
}

var errGroupsTopic = fmt.Errorf("%w: the records of %s are internal", topology.ErrForbidden, topology.GroupsTopic.Name)

// findTopic returns the topic with the given name, or nil. It hides the topic catalog, whose
// records no client may delete.
func (ll *LeaderLogs) findTopic(name string) *topology.Topic {
	if t, ok := ll.cluster.Topics.Lookup(name); ok && t.ID != topology.TopicsTopic.ID {
		return &t
	}
	return nil
}

// inspect returns the state of partition p of t, which may be nil.
func (ll *LeaderLogs) inspect(t *topology.Topic, p core.PartitionRef) (ledLog, error) {
	if t == nil || p.Partition < 0 || int(p.Partition) >= t.Partitions {
		return ledLog{}, topology.ErrUnknownTopic
	}
	token, id := t.PartitionToken(p.Partition), t.Log(p.Partition)
	version, err := ll.cluster.Lease.Serve(token)
	if err = cmp.Or(err, checkEpoch(p.LeaderEpoch, version)); err != nil {
		return ledLog{}, err
	}
	// Info includes the history that this broker lacks only for as long as it leads.
	info := ll.cluster.Logs.Info(id)
	if after, err := ll.cluster.Lease.Serve(token); err != nil || after != version {
		return ledLog{}, cmp.Or(err, topology.ErrNotLeader)
	}
	return ledLog{
		topic: t, id: id, epoch: int32(version), start: info.Start, readable: info.HighWatermark,
		highWatermark: max(info.HighWatermark, ll.cluster.Logs.HighWatermark(id)),
	}, nil
}

// checkEpoch compares the leader epoch that a client expects with the current generation.
func checkEpoch(expected int32, version topology.Version) error {
	switch {
	case expected > int32(version):
		return core.ErrUnknownEpoch
	case expected >= 0 && expected < int32(version):
		return core.ErrFencedEpoch
	}
	return nil
}

// readFailure makes the error of a read within the log's bounds retriable. In particular it hides
// *topology.OutOfRange, which describes a single replica and would make the client skip records.
func readFailure(err error) error {
	return fmt.Errorf("%w: %s", topology.ErrUnavailable, err.Error())
}

// FindOffset implements core.Logs.
func (ll *LeaderLogs) FindOffset(ctx context.Context, c core.Caller, p core.PartitionRef, timestamp int64) (core.FoundOffset, error) {
	t := ll.findTopic(p.Topic)
	if p.Topic == topology.GroupsTopic.Name {
		t = &topology.GroupsTopic
	}
	since := cmp.Or(p.Received, time.Now())
	l, err := ll.inspect(t, p)
	if err == nil && timestamp <= core.TimeEarliestLocal && timestamp >= core.TimeEarliestPendingUpload {
		return ll.findTierBound(l, timestamp)
	}
	if err == nil && timestamp != core.TimeEarliest { // every other result depends on the end
		err = ll.confirm(ctx, &l, since)
	}
	end := l.highWatermark
	if err == nil && p.ReadCommitted && timestamp != core.TimeEarliest {
		var b committed.Bounds
		b, err = ll.reader.Bounds(ctx, l.id, data.LogInfo{Start: l.start, HighWatermark: end})
		end = b.Stable
	}
	switch {
	case err != nil:
		return core.NoOffset, err
	case timestamp == core.TimeLatest:
		return core.FoundOffset{Offset: end, Timestamp: -1, LeaderEpoch: l.epoch}, nil
	case timestamp == core.TimeEarliest:
		return core.FoundOffset{Offset: l.start, Timestamp: -1, LeaderEpoch: ll.startEpoch(&l)}, nil
	case timestamp < core.TimeMax:
		return core.NoOffset, fmt.Errorf("%w timestamp %d", topology.ErrInvalid, timestamp)
	case t == &topology.GroupsTopic: // no readable record can match
		return core.NoOffset, nil
	}
	found, err := ll.reader.FindTime(core.WithCaller(ctx, c), l.topic, p.Partition, data.OffsetRange{From: l.start, To: l.highWatermark}, timestamp)
	if err != nil {
		return core.NoOffset, readFailure(err)
	}
	if p.ReadCommitted && found.Offset >= end {
		return core.NoOffset, nil
	}
	return found, nil
}

// findTierBound serves the special timestamps of tiered storage.
func (ll *LeaderLogs) findTierBound(l ledLog, timestamp int64) (core.FoundOffset, error) {
	if timestamp == core.TimeEarliestLocal {
		local, _ := ll.reads.cfg.Archive.LocalStart(l.id)
		l.start = max(l.start, local)
		return core.FoundOffset{Offset: l.start, Timestamp: -1, LeaderEpoch: ll.startEpoch(&l)}, nil
	}
	found := core.NoOffset
	switch end, err := ll.reads.cfg.Archive.TieredEnd(l.id); {
	case err != nil:
		return found, err
	case timestamp == core.TimeEarliestPendingUpload:
		found.Offset = end
	case end > l.start:
		found.Offset = end - 1
	}
	return found, nil
}

// startEpoch returns the leader epoch of the first record of l, if this broker knows it.
func (ll *LeaderLogs) startEpoch(l *ledLog) int32 {
	if l.start == l.highWatermark {
		return l.epoch
	}
	epoch := int32(core.NoEpoch)
	if gaps := ll.history.Gaps(l.id, l.highWatermark); len(gaps) > 0 && gaps[0].From <= l.start {
		return epoch
	}
	for _, s := range ll.history.Spans(l.id) {
		if s.First <= l.start {
			epoch = int32(s.Version)
		}
	}
	return epoch
}

// EpochEnd implements core.Logs. Beside a gap the result can be too high. That is safe, because
// consumers never see records that are later truncated; a result that is too low would rewind them.
func (ll *LeaderLogs) EpochEnd(_ context.Context, _ core.Caller, p core.PartitionRef, epoch int32) (topology.Offset, error) {
	l, err := ll.inspect(ll.findTopic(p.Topic), p)
	if err != nil || epoch < 0 || epoch > l.epoch {
		return -1, err
	}
	for _, s := range ll.history.Spans(l.id) {
		if int32(s.Version) > epoch {
			return min(max(s.First, l.start), l.highWatermark), nil
		}
	}
	return l.highWatermark, nil
}

// DeleteRecords implements core.Logs. It fails with topology.ErrConflict if the topic's cleanup
// policy excludes deletion.
func (ll *LeaderLogs) DeleteRecords(ctx context.Context, _ core.Caller, p core.PartitionRef, before topology.Offset) (topology.Offset, error) {
	if p.Topic == topology.GroupsTopic.Name {
		return -1, errGroupsTopic
	}
	received := time.Now()
	l, err := ll.inspect(ll.findTopic(p.Topic), p)
	if err != nil {
		return -1, err
	}
	if l.topic.Config.Compacts() && !l.topic.Config.Deletes() {
		return -1, fmt.Errorf("%w: the cleanup policy of topic %q does not include delete", topology.ErrConflict, p.Topic)
	}
	if before == -1 {
		before = l.highWatermark
	} else if before >= 0 {
		before = max(before, l.start) // still replicated: retention moves the start on the leader first
	}
	if err = ll.checkOffset(ctx, &l, before, received); err == nil && before > 0 {
		ll.deletions.begin(l.id, before, ll.cluster.Topics)
		if err = ll.starts.AdvanceStart(ctx, l.topic, p.Partition, before); err == nil {
			ll.deletions.finish(l.id, before)
			ll.reader.Advanced(l.id)
		}
	}
	if err != nil {
		return -1, err
	}
	return before, nil
}
