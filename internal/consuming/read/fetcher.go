package consuming

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// Fetcher implements core.Fetcher.
type Fetcher struct {
	*env
	peers *forwarder
}

// FindTopic implements core.Fetcher.
func (fe *Fetcher) FindTopic(ctx context.Context, _ core.Caller, topic string) (topology.Topic, error) {
	return fe.resolveTopic(ctx, topic)
}

// resolveTopic asks the leader of the name before it reports that a topic does not exist (T2).
func (e *env) resolveTopic(ctx context.Context, topic string) (topology.Topic, error) {
	if err := topology.CheckTopicName(topic, true); err != nil {
		return topology.Topic{}, err
	}
	t, ok := e.cfg.Topics.Lookup(topic)
	if !ok && topic == topology.TopicsTopic.Name {
		t, ok = topology.TopicsTopic, true
	}
	if finder, is := e.cfg.Topics.(TopicFinder); !ok && is {
		return finder.Find(ctx, topic)
	} else if !ok {
		return topology.Topic{}, fmt.Errorf("%w: %q", topology.ErrUnknownTopic, topic)
	}
	return t, nil
}

// Fetch implements core.Fetcher.
func (fe *Fetcher) Fetch(ctx context.Context, c core.Caller, q core.FetchRequest, respond core.Responder[core.FetchResult]) error {
	ctx = core.WithCaller(ctx, c)
	received := time.Now()
	q.Clamp(fe.cfg.limits())
	t, p := q.Topic, q.Partition
	if err := checkPartitions(&t, p); err != nil {
		return err
	}
	if err := fe.checkClock(q.Start.RecordTime); err != nil {
		return err
	}
	if sent, err := fe.fetchFromLeader(ctx, q, respond); sent || err != nil {
		return err
	}
	log := t.Log(p)
	from, err := fe.resolve(ctx, &t, p, &q.Start, received)
	if err != nil {
		return fmt.Errorf("read %s/%d: %w", t.Name, p, err)
	}
	if err := fe.reader.WaitForStable(ctx, log, from, q.Wait); err != nil {
		return err
	}
	if q.Wait > 0 { // the topic may have been re-created during the wait
		if now, err := fe.FindTopic(ctx, c, t.Name); err != nil {
			return err
		} else if now.ID != t.ID {
			return fmt.Errorf("%w: %q was deleted and re-created during the read", topology.ErrUnknownTopic, t.Name)
		}
	}
	res, body, err := fe.reader.ReadPage(ctx, &q, from)
	if _, ok := errors.AsType[*topology.OutOfRange](err); ok { // of the local copy, which has changed since resolve
		_, outside := fe.resolve(ctx, &t, p, &core.Start{Kind: core.FromOffset, Offset: from}, received)
		err = cmp.Or(outside, readFailure(err))
	}
	if err != nil {
		return fmt.Errorf("read %s/%d at %d: %w", t.Name, p, from, err)
	}
	defer body.Release()
	fe.metrics.responded(respond(res))
	return nil
}

// ListOffsets implements core.Fetcher.
func (fe *Fetcher) ListOffsets(ctx context.Context, c core.Caller, t topology.Topic, partitions []topology.Partition, start core.Start) (list []core.PartitionPosition, _ error) {
	if err := checkPartitions(&t, partitions...); err != nil {
		return nil, err
	}
	ctx = core.WithCaller(ctx, c)
	received := time.Now()
	for _, p := range partitions {
		at, err := fe.resolve(ctx, &t, p, &start, received)
		if err != nil {
			return nil, fmt.Errorf("partition %d: %w", p, err)
		}
		list = append(list, core.PartitionPosition{Partition: p, Next: at})
	}
	return list, nil
}

// resolve returns the offset at which a read begins. Committed records never change, so any replica
// may serve them, but only a quorum knows where the log starts and ends (P12).
func (fe *Fetcher) resolve(ctx context.Context, t *topology.Topic, p topology.Partition, q *core.Start, received time.Time) (topology.Offset, error) {
	log := t.Log(p)
	start, err := fe.cluster.logStart(ctx, t, p)
	if err != nil {
		return 0, err
	}
	if q.Kind == core.FromTime && q.RecordTime {
		end, err := fe.resolve(ctx, t, p, &core.Start{Kind: core.FromEnd}, received)
		if err != nil {
			return 0, err
		}
		return fe.offsetForRecordTime(ctx, t, p, data.OffsetRange{From: max(start, fe.cfg.Logs.Info(log).Start), To: end}, q.Time)
	}
	if q.Kind == core.FromOffset && q.Offset < start {
		return 0, fe.belowStart(t, p, q.Offset)
	}
	end := fe.cfg.Logs.Info(log).HighWatermark
	needsEnd := q.Kind == core.FromEnd || q.Kind == core.FromTime || q.Kind == core.FromOffset && q.Offset > end
	var from topology.Offset
	read := func() (err error) {
		from, err = fe.reader.Resolve(ctx, log, t.MarginsOf(p), q)
		return err
	}
	confirm := needsEnd || start > end || end == 0 && !fe.cfg.Cluster.Leaders.Copies(t.PartitionToken(p))
	if !confirm {
		err = read()
		out, ok := errors.AsType[*topology.OutOfRange](err)
		if ok && q.Offset < out.Start {
			return 0, fe.belowStart(t, p, q.Offset)
		}
		confirm = ok // this broker led when it read end, and has been deposed since
	}
	if confirm {
		err = fe.cluster.confirmed(ctx, t, p, received, read)
	}
	return max(from, start), err
}

// belowStart returns the error for an offset below the start that some replica reports. That is
// *topology.OutOfRange only if this broker leads p, and its own start agrees. A follower, whether this
// broker or a peer, may mistake an eviction for a deletion (A3).
func (fe *Fetcher) belowStart(t *topology.Topic, p topology.Partition, at topology.Offset) error {
	err := errBelowCopy
	before, notLed := fe.cfg.Leadership.Lead(t.PartitionToken(p))
	info := fe.cfg.Logs.Info(t.Log(p))
	after, deposed := fe.cfg.Leadership.Lead(t.PartitionToken(p))
	if notLed == nil && deposed == nil && before == after && at < info.Start {
		err = &topology.OutOfRange{Start: info.Start, End: max(info.Start, info.HighWatermark)}
	}
	return fmt.Errorf("offset %d: %w", at, err)
}

// MemoryContended implements core.Fetcher.
func (fe *Fetcher) MemoryContended(c core.Caller) bool {
	return fe.reader.Memory.Blocks(c.Principal) || fe.peers.memory.Blocks(c.Principal)
}

// queuedForMemory returns the number of requests that wait for memory.
func (fe *Fetcher) queuedForMemory() int64 {
	return fe.reader.Memory.Queued() + fe.peers.memory.Queued()
}

// fetchFromLeader proxies a read to the leader if this broker is not a replica or may be behind, and
// reports whether it did. Without a live leader, the read is left to this broker.
func (fe *Fetcher) fetchFromLeader(ctx context.Context, q core.FetchRequest, respond core.Responder[core.FetchResult]) (sent bool, _ error) {
	c, t, p := fe.cfg.Cluster, &q.Topic, q.Partition
	if fromPeer(ctx) {
		return false, nil
	}
	info := fe.cfg.Logs.Info(t.Log(p))
	replica := c.Leaders.Copies(t.PartitionToken(p))
	first := q.Start.Offset
	if q.Start.Kind != core.FromOffset {
		first = info.Start
	}
	if replica && !needsLeader(info, &q.Start, q.Wait) && !fe.isBelowCopy(t.Log(p), first) {
		return false, nil
	}
	leader, err := c.Leaders.Leader(t.PartitionToken(p))
	if err != nil || leader == c.Self || !slices.Contains(c.Peers.Live(), leader) {
		return false, nil
	}
	var res core.FetchResult
	mem, err := fe.peers.withBudget(ctx, &q.FetchLimits, func(ctx context.Context, reserve func(int) error) (_ int, err error) {
		res, err = c.Forwarder.Fetch(ctx, leader, q, reserve)
		return res.Len(), err
	})
	if errors.Is(err, topology.ErrUnavailable) && replica && info.End > 0 && q.Start.Kind == core.FromStart {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("read %s/%d: %w", t.Name, p, err)
	}
	defer mem.Release()
	fe.metrics.responded(respond(&res))
	return true, nil
}

func checkPartitions(t *topology.Topic, partitions ...topology.Partition) error {
	for _, p := range partitions {
		if p < 0 || int(p) >= t.Partitions {
			return fmt.Errorf("%w partition %d: topic %q has partitions 0 to %d", topology.ErrInvalid, p, t.Name, t.Partitions-1)
		}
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
