package read

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// FindTopic implements core.Fetcher.
func (s *Service) FindTopic(ctx context.Context, _ core.Caller, topic string) (topology.Topic, error) {
	return s.cluster.FindTopic(ctx, topic)
}

// FindPartition implements core.Fetcher.
func (s *Service) FindPartition(ctx context.Context, _ core.Caller, t topology.Topic, p topology.Partition) (topology.Topic, error) {
	return s.cluster.Topics.FindPartition(ctx, t, p)
}

// Fetch implements core.Fetcher.
func (s *Service) Fetch(ctx context.Context, c core.Caller, q core.FetchRequest, respond core.Responder[core.FetchResult]) error {
	ctx = core.WithCaller(ctx, c)
	received := time.Now()
	q.Clamp(s.Limits)
	if err := s.findPartitions(ctx, &q.Topic, q.Partition); err != nil {
		return err
	}
	t, p := q.Topic, q.Partition
	if sent, err := s.fetchFromLeader(ctx, q, respond); sent || err != nil {
		return err
	}
	log := t.Log(p)
	from, err := s.resolve(ctx, &t, p, &q.Start, received)
	if err != nil {
		return fmt.Errorf("read %s/%d: %w", t.Name, p, err)
	}
	if err := s.Reader.WaitForStable(ctx, log, from, q.Wait); err != nil {
		return err
	}
	if q.Wait > 0 { // the topic may have been re-created during the wait
		if now, err := s.FindTopic(ctx, c, t.Name); err != nil {
			return err
		} else if now.ID != t.ID {
			return fmt.Errorf("%w: %q was deleted and re-created during the read", topology.ErrUnknownTopic, t.Name)
		}
	}
	if sent, err := s.followMovedRange(ctx, q, from, received, respond); sent || err != nil {
		return err
	}
	res, body, err := s.Reader.ReadPage(ctx, &q, from)
	if _, ok := errors.AsType[*topology.OutOfRange](err); ok { // of the local copy, which has changed since resolve
		_, outside := s.resolve(ctx, &t, p, &core.Start{Kind: core.FromOffset, Offset: from}, received)
		err = cmp.Or(outside, readFailure(err))
	}
	if err != nil {
		return fmt.Errorf("read %s/%d at %d: %w", t.Name, p, from, err)
	}
	defer body.Release()
	s.Responded(respond(res))
	return nil
}

// followMovedRange continues a long poll at the leader if this broker has stopped replicating the
// partition, and reports whether it did. A poll that was proxied already gets an empty page instead.
func (s *Service) followMovedRange(ctx context.Context, q core.FetchRequest, from topology.Offset, received time.Time, respond core.Responder[core.FetchResult]) (sent bool, _ error) {
	t, p := &q.Topic, q.Partition
	q.Wait -= time.Since(received)
	proxied := core.CallerFrom(ctx).Via != nil
	if q.Wait <= 0 || proxied || s.cluster.Leaders.Copies(t.PartitionToken(p)) {
		return false, nil
	}
	if s.Reader.End(ctx, t.Log(p), from) > from {
		return false, nil
	}
	q.Start = core.Start{Kind: core.FromOffset, Offset: from}
	sent, err := s.fetchFromLeader(ctx, q, respond)
	if !sent && err == nil {
		err = fmt.Errorf("%w: partition %d of topic %q has no live leader", topology.ErrUnavailable, p, t.Name)
	}
	return sent, err
}

// ListOffsets implements core.Fetcher.
func (s *Service) ListOffsets(ctx context.Context, c core.Caller, t topology.Topic, partitions []topology.Partition, start core.Start) (list []core.PartitionPosition, _ error) {
	if err := s.findPartitions(ctx, &t, partitions...); err != nil {
		return nil, err
	}
	ctx = core.WithCaller(ctx, c)
	received := time.Now()
	for _, p := range partitions {
		at, err := s.resolve(ctx, &t, p, &start, received)
		if err != nil {
			return nil, fmt.Errorf("partition %d: %w", p, err)
		}
		list = append(list, core.PartitionPosition{Partition: p, Next: at})
	}
	return list, nil
}

// resolve returns the offset at which a read begins. Committed records never change, so any replica
// may serve them, but only a quorum knows where the log starts and ends (P12).
func (s *Service) resolve(ctx context.Context, t *topology.Topic, p topology.Partition, q *core.Start, received time.Time) (topology.Offset, error) {
	log := t.Log(p)
	start, err := s.cluster.LogStart(ctx, t, p)
	if err != nil {
		return 0, err
	}
	if q.Kind == core.FromTime && q.RecordTime {
		end, err := s.resolve(ctx, t, p, &core.Start{Kind: core.FromEnd}, received)
		if err != nil {
			return 0, err
		}
		return s.OffsetForRecordTime(ctx, t, p, data.OffsetRange{From: max(start, s.cluster.Logs.Info(log).Start), To: end}, q.Time)
	}
	if q.Kind == core.FromOffset && q.Offset < start {
		return 0, s.belowStart(t, p, q.Offset)
	}
	end := s.cluster.Logs.Info(log).HighWatermark
	needsEnd := q.Kind == core.FromEnd || q.Kind == core.FromTime || q.Kind == core.FromOffset && q.Offset > end
	var from topology.Offset
	read := func() (err error) {
		from, err = s.Reader.Resolve(ctx, log, t.MarginsOf(p), q)
		return err
	}
	confirm := needsEnd || start > end || end == 0 && !s.cluster.Leaders.Copies(t.PartitionToken(p))
	if !confirm {
		err = read()
		out, ok := errors.AsType[*topology.OutOfRange](err)
		if ok && q.Offset < out.Start {
			return 0, s.belowStart(t, p, q.Offset)
		}
		confirm = ok // this broker led when it read end, and has been deposed since
	}
	if confirm {
		err = s.cluster.Confirmed(ctx, t, p, received, read)
	}
	return max(from, start), err
}

// belowStart returns the error for an offset below the start that some replica reports. That is
// *topology.OutOfRange only if this broker leads p, and its own start agrees. A follower, whether this
// broker or a peer, may mistake an eviction for a deletion (A3).
func (s *Service) belowStart(t *topology.Topic, p topology.Partition, at topology.Offset) error {
	err := errBelowCopy
	before, notLed := s.cluster.Leadership.Lead(t.PartitionToken(p))
	info := s.cluster.Logs.Info(t.Log(p))
	after, deposed := s.cluster.Leadership.Lead(t.PartitionToken(p))
	if notLed == nil && deposed == nil && before == after && at < info.Start {
		err = &topology.OutOfRange{Start: info.Start, End: max(info.Start, info.HighWatermark)}
	}
	return fmt.Errorf("offset %d: %w", at, err)
}

// fetchFromLeader proxies a read to the leader if this broker is not a replica or may be behind, and
// reports whether it did. Without a live leader, the read is left to this broker.
func (s *Service) fetchFromLeader(ctx context.Context, q core.FetchRequest, respond core.Responder[core.FetchResult]) (sent bool, _ error) {
	t, p := &q.Topic, q.Partition
	if core.CallerFrom(ctx).Via != nil {
		return false, nil
	}
	info := s.cluster.Logs.Info(t.Log(p))
	replica := s.cluster.Leaders.Copies(t.PartitionToken(p))
	first := q.Start.Offset
	if q.Start.Kind != core.FromOffset {
		first = info.Start
	}
	if replica && !needsLeader(info, &q.Start, q.Wait) && !s.isBelowCopy(t.Log(p), first) {
		return false, nil
	}
	leader := s.cluster.LiveLeader(t.PartitionToken(p))
	if leader == nil {
		return false, nil
	}
	var res core.FetchResult
	mem, err := s.WithBudget(ctx, &q.FetchLimits, func(ctx context.Context, reserve func(int) error) (_ int, err error) {
		res, err = s.cfg.Forwarder.Fetch(ctx, *leader, q, reserve)
		return res.Len(), err
	})
	if errors.Is(err, topology.ErrUnavailable) && replica && info.End > 0 && q.Start.Kind == core.FromStart {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("read %s/%d: %w", t.Name, p, err)
	}
	defer mem.Release()
	s.Responded(respond(&res))
	return true, nil
}

// findPartitions updates t until it has all of the given partitions; see core.PartitionFinder.
func (s *Service) findPartitions(ctx context.Context, t *topology.Topic, partitions ...topology.Partition) error {
	for _, p := range partitions {
		current, err := s.cluster.Topics.FindPartition(ctx, *t, p)
		if err != nil {
			return err
		}
		*t = current
	}
	return nil
}

// followerLag is more than a healthy follower needs to learn of a new high watermark.
const followerLag = time.Second

// needsLeader reports whether a follower could miss an acknowledged record at the start of a read.
func needsLeader(info data.LogInfo, q *core.Start, wait time.Duration) bool {
	switch {
	case info.HighWatermark <= info.Start, q.Kind == core.FromEnd, q.Kind == core.FromTime:
		return true
	case q.Kind == core.FromStart:
		return info.Start > 0 // earlier records may be archived (A3)
	case q.Kind == core.FromOffset:
		return q.Offset > info.HighWatermark || q.Offset == info.HighWatermark && wait < followerLag
	}
	return false
}
