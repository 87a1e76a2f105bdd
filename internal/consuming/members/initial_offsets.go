package members

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// initSparse stores the initial offsets of a group that is new to the topic. All partitions must
// be loaded. The first one is written last and marks completion. Others are omitted if they start at
// offset 0, so that a missing offset below the log start means that records were lost.
func (bd *Binder) initSparse(ctx context.Context, name string, t topology.Topic, led []topology.Partition, pol core.ResetPolicy) error {
	tp := bd.cfg.Store.Topic(t)
	var logs []*offsets.Log // includes offsets that an earlier attempt may not have flushed
	known := make(map[topology.Partition]bool, len(led))
	decided := false
	for i, p := range led {
		if pos, ok := bd.cfg.Store.Get(tp, p, name); ok {
			logs, known[p] = append(logs, tp.Lookup(p)), true
			decided = decided || i == 0 || pos.Reason != offsets.ByRegister
		}
	}
	if decided {
		return bd.cfg.Store.Flush(ctx, logs)
	}
	decide := func(p topology.Partition) (offsets.Change, error) {
		log := t.Log(p)
		at, err := bd.initialOffset(ctx, log, pol)
		return offsets.Change{Entry: offsets.Entry{
			Offset: at, Version: bd.cfg.Logs.Info(log).Version, Timestamp: bd.cfg.Now().UnixMilli(), Reason: offsets.ByRegister,
		}}, err
	}
	for _, p := range led[1:] {
		if known[p] {
			continue
		}
		if c, err := decide(p); err != nil {
			return err
		} else if c.Offset > 0 {
			logs = append(logs, bd.cfg.Store.Set(tp, p, name, c))
		}
	}
	first, err := decide(led[0])
	if err != nil {
		return err
	}
	if err := bd.cfg.Store.Flush(ctx, logs); err != nil {
		return err
	}
	return bd.cfg.Store.Flush(ctx, []*offsets.Log{bd.cfg.Store.Set(tp, led[0], name, first)})
}

// initEach stores missing initial offsets for a group that registered at since, and flushes pending
// ones. The partitions must be loaded.
//
// A group that consumed the topic earlier starts at offset 0, regardless of decide, so that its poll
// reports what retention has deleted. While that history is unknown, partitions on which decide would
// skip records get no offset, and the error is ErrNoInitialOffset.
func (bd *Binder) initEach(ctx context.Context, name string, since time.Time, t topology.Topic, partitions []topology.Partition, decide func(topology.LogID) (topology.Offset, error)) error {
	tp := bd.cfg.Store.Topic(t)
	was := sync.OnceValues(func() (bool, error) { return bd.consumedEarlier(ctx, name, t, since) })
	if slices.Contains(partitions, 0) {
		_, _ = was() // evaluate before partition 0 gets an offset
	}
	undecided := error(nil)
	logs := make([]*offsets.Log, 0, len(partitions))
	for _, p := range partitions {
		if _, ok := bd.cfg.Store.Get(tp, p, name); ok {
			if l := tp.Lookup(p); l != nil && l.HasPending() {
				logs = append(logs, l)
			}
			continue
		}
		log := t.Log(p)
		at, err := decide(log)
		if err != nil {
			undecided = err
			continue
		}
		if at > 0 {
			there, err := was()
			if err != nil && at > bd.cfg.Logs.Info(log).Start {
				undecided = err
				continue
			}
			if there {
				at = 0
			}
		}
		logs = append(logs, bd.cfg.Store.Set(tp, p, name, offsets.Change{Entry: offsets.Entry{
			Offset: at, Version: bd.cfg.Logs.Info(log).Version, Timestamp: bd.cfg.Now().UnixMilli(), Reason: offsets.ByRegister,
		}}))
	}
	if len(logs) == 0 {
		return undecided
	}
	return errors.Join(undecided, bd.cfg.Store.Flush(ctx, logs))
}

// IsLoaded reports whether p can be read in a generation without LoadPartition: its offsets are loaded,
// and the group has an initial offset. The caller holds the group's lock.
func (sub *Subscription) IsLoaded(p topology.Partition, version topology.Version) bool {
	if !sub.Offsets.IsLoaded(p, version) {
		return false
	}
	cursor := sub.Cursors.Cursor(p)
	hasCursor := cursor != nil && cursor.Version == version
	if hasCursor || sub.sparse {
		return true
	}
	_, isStored := sub.Stored(p)
	return isStored
}

// LoadPartition loads the offsets of p, and stores an initial offset if needed. It blocks on
// I/O.
func (bd *Binder) LoadPartition(ctx context.Context, sub *Subscription, t topology.Topic, tp *offsets.Topic, p topology.Partition) error {
	if _, err := bd.cfg.Store.Load(tp, p); err != nil {
		return err
	}
	g := sub.Group
	g.Lock()
	pol, since := sub.initialPolicy, sub.since
	sparse := sub.sparse
	g.Unlock()
	if sparse {
		return nil
	}
	err := bd.initEach(ctx, g.Name, since, t, []topology.Partition{p}, func(log topology.LogID) (topology.Offset, error) {
		return bd.offsetAtRegistration(ctx, log, pol, since)
	})
	if err != nil {
		return fmt.Errorf("initialize the offset of group %q on %s/%d: %w", g.Name, t.Name, p, err)
	}
	return nil
}

// clockSkew is the tolerated difference between broker clocks.
const clockSkew = time.Second

// offsetAtRegistration returns the initial offset for a partition that was not initialized when the
// group registered. Records produced since then are not skipped.
func (bd *Binder) offsetAtRegistration(ctx context.Context, log topology.LogID, pol core.ResetPolicy, since time.Time) (topology.Offset, error) {
	at, err := bd.initialOffset(ctx, log, pol)
	start := bd.cfg.Logs.Info(log).Start
	if err != nil || at <= start {
		return at, err
	}
	registered, err := bd.cfg.Logs.OffsetForTime(log, since.Add(-clockSkew))
	if err != nil {
		return 0, fmt.Errorf("%w: %w", ErrNoInitialOffset, err)
	}
	return max(start, min(at, registered)), nil
}

// initialOffset applies a reset policy to a log. The default policy of PolarStreams' port includes a
// log's only record, because its clients' tests require that (docs/internals/wire.md, 0.14). The latest
// offset is the stable one, so that the group gets all of an open transaction.
func (bd *Binder) initialOffset(ctx context.Context, log topology.LogID, p core.ResetPolicy) (topology.Offset, error) {
	info := bd.cfg.Logs.Info(log)
	if p == core.ResetEarliest {
		return info.Start, nil
	}
	b, err := bd.cfg.Reader.Bounds(ctx, log, info)
	switch {
	case err != nil:
		return 0, fmt.Errorf("%w: %w", ErrNoInitialOffset, err)
	case p == core.ResetDefault && b.Visible <= 1:
		return b.Start, nil
	}
	return b.Stable, nil
}

// A sole replica stores initial offsets sparsely (Binder.initSparse). After the cluster grows, a
// missing offset may mean either a new group or an existing group that has yet to read the
// partition. Only the leader of partition 0 can distinguish the two.

// historyCall asks the leader of partition 0 whether a group consumed the topic before its current
// registration.
type historyCall struct {
	Group string    `json:"group"`
	Topic uuid.UUID `json:"topic"`
	Since int64     `json:"since"` // when it registered, ms since the epoch
}

// ErrNoInitialOffset means that the group's history on the topic is unavailable.
var ErrNoInitialOffset = fmt.Errorf("the group's initial offset is not known yet: %w", topology.ErrUnavailable)

// topicHistory caches the result of consumedEarlierLocal.
type topicHistory struct {
	topic    uuid.UUID // zero until cached
	consumed bool
}

// consumedEarlier reports whether a group had offsets on t before it registered at since.
func (bd *Binder) consumedEarlier(ctx context.Context, group string, t topology.Topic, since time.Time) (bool, error) {
	c := historyCall{Group: group, Topic: t.ID, Since: since.UnixMilli()}
	if bd.cfg.Cluster.Leads(t, 0) {
		return bd.consumedEarlierLocal(t, &c)
	}
	leader, err := bd.cfg.Cluster.Leaders.Leader(t.PartitionToken(0))
	if err != nil {
		return false, fmt.Errorf("%w: the first partition: %w", ErrNoInitialOffset, err)
	}
	was, err := bd.calls.history.At(ctx, leader, c)
	if err != nil {
		return false, fmt.Errorf("%w: broker %d, which leads the first partition: %w", ErrNoInitialOffset, leader, err)
	}
	return was, nil
}

// consumedEarlierLocal is consumedEarlier on the leader of partition 0. The first result is cached
// while the group has members, because an offset records only its latest commit time.
func (bd *Binder) consumedEarlierLocal(t topology.Topic, c *historyCall) (bool, error) {
	tp := bd.cfg.Store.Topic(t)
	if _, err := bd.cfg.Store.Load(tp, 0); err != nil {
		return false, fmt.Errorf("%w: %w", ErrNoInitialOffset, err)
	}
	look := func() bool {
		pos, ok := bd.cfg.Store.Get(tp, 0, c.Group)
		grewBetween := t.InitialPartitions != 0 && pos.Timestamp <= t.Updated.UnixMilli() && t.Updated.UnixMilli() <= c.Since
		return ok && (grewBetween || pos.Reason != offsets.ByRegister || pos.Timestamp < c.Since-clockSkew.Milliseconds())
	}
	g := bd.table.GroupOrEmpty(c.Group)
	g.Lock()
	defer g.Unlock()
	sub := g.Subs[t.Name]
	if sub == nil {
		return look(), nil
	}
	if sub.history.topic != t.ID {
		sub.history = topicHistory{topic: t.ID, consumed: look()}
	}
	return sub.history.consumed, nil
}

func (bd *Binder) handleHistory(_ context.Context, c historyCall) (bool, error) {
	if err := topology.CheckName("group", c.Group); err != nil {
		return false, err
	}
	t, ok := bd.cfg.Topics.ByID(c.Topic)
	if !ok {
		return false, fmt.Errorf("look up history of group %q: %w", c.Group, topology.ErrUnknownTopic)
	}
	return bd.consumedEarlierLocal(t, &c)
}
