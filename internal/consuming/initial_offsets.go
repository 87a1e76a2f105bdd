package consuming

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/topology"
)

// initSparse stores where a group begins on the partitions led here, unless it has been there before.
func (bd *binder) initSparse(ctx context.Context, name string, tp *offsets.Topic, led []topology.Partition, pol core.ResetPolicy, fresh bool) error {
	if len(led) == 0 {
		return nil
	}
	var logs []*offsets.Log // of what is known, but perhaps not committed since an earlier attempt, and of what is decided now
	known := make(map[topology.Partition]bool, len(led))
	decided := false
	for i, p := range led {
		if pos, ok := bd.store.Get(tp, p, name); ok {
			logs, known[p] = append(logs, tp.Lookup(p)), true
			decided = decided || i == 0 || pos.Reason != offsets.ByRegister
		}
	}
	if decided {
		return bd.store.Flush(ctx, logs)
	}
	if fresh {
		pol = core.ResetEarliest
	}
	decide := func(p topology.Partition) offsets.Change {
		info := bd.cfg.Logs.Info(tp.Topic.Log(p))
		return offsets.Change{Entry: offsets.Entry{
			Offset: initialOffset(pol, info), Version: info.Version, Timestamp: bd.cfg.Now().UnixMilli(), Reason: offsets.ByRegister,
		}}
	}
	for _, p := range led[1:] {
		if known[p] || pol == core.ResetEarliest {
			continue
		}
		if c := decide(p); c.Offset > 0 {
			logs = append(logs, bd.store.Set(tp, p, name, c))
		}
	}
	first := decide(led[0])
	if err := bd.store.Flush(ctx, logs); err != nil {
		return err
	}
	return bd.store.Flush(ctx, []*offsets.Log{bd.store.Set(tp, led[0], name, first)})
}

// initEach stores where a group that registered at since begins on each of partitions that it has no position on. They must be
// covered. Positions that are known are stored too where they are not yet. A group that was on the topic before begins at the beginning
// whatever decide says. While that is not known it is not decided where decide leaves out records: errNoInitialOffset.
func (bd *binder) initEach(ctx context.Context, name string, since time.Time, tp *offsets.Topic, partitions []topology.Partition, decide func(topology.LogID) topology.Offset) error {
	was := sync.OnceValues(func() (bool, error) { return bd.consumedEarlier(ctx, name, tp.Topic, since) })
	if slices.Contains(partitions, 0) {
		_, _ = was() // before there is a position
	}
	undecided := error(nil)
	logs := make([]*offsets.Log, 0, len(partitions))
	for _, p := range partitions {
		if _, ok := bd.store.Get(tp, p, name); ok {
			if l := tp.Lookup(p); l != nil && l.HasPending() {
				logs = append(logs, l)
			}
			continue
		}
		log := tp.Topic.Log(p)
		at := decide(log)
		if start := bd.cfg.Logs.Info(log).Start; at > start {
			there, err := was()
			if err != nil {
				undecided = err
				continue
			}
			if there {
				at = start
			}
		}
		logs = append(logs, bd.store.Set(tp, p, name, offsets.Change{Entry: offsets.Entry{
			Offset: at, Version: bd.cfg.Logs.Info(log).Version, Timestamp: bd.cfg.Now().UnixMilli(), Reason: offsets.ByRegister,
		}}))
	}
	if len(logs) == 0 {
		return undecided
	}
	return errors.Join(undecided, bd.store.Flush(ctx, logs))
}

// loadPartition loads the positions of a claim, and decides where the group begins if nobody has. It waits for disk and log.
func (bd *binder) loadPartition(ctx context.Context, cl *claim) error {
	if _, err := bd.store.Load(cl.offsets, cl.partition); err != nil || bd.cfg.Cluster.Standalone {
		return err
	}
	g := cl.sub.group
	g.mu.Lock()
	pol, since := cl.sub.initialPolicy, cl.sub.since
	g.mu.Unlock()
	err := bd.initEach(ctx, g.name, since, cl.offsets, []topology.Partition{cl.partition}, func(log topology.LogID) topology.Offset {
		return bd.offsetAtRegistration(log, pol, since)
	})
	if err != nil {
		return fmt.Errorf("decide where group %q begins on %s/%d: %w", g.name, cl.topic.Name, cl.partition, err)
	}
	return nil
}

// clockSkew is how far the clocks of brokers may be apart.
const clockSkew = time.Second

// offsetAtRegistration is where a group begins on a log that was not led by anybody who knew of the group when it registered: what
// came since then is for it.
func (bd *binder) offsetAtRegistration(log topology.LogID, pol core.ResetPolicy, since time.Time) topology.Offset {
	info := bd.cfg.Logs.Info(log)
	at := initialOffset(pol, info)
	if at == info.Start {
		return at
	}
	registered, err := bd.cfg.Logs.OffsetForTime(log, since.Add(-clockSkew))
	if err != nil {
		return info.Start // too early is harmless
	}
	return max(info.Start, min(at, registered))
}

// initialOffset is where a group with this policy begins on a log. Where no policy is named, a log that holds a single record
// is delivered from its beginning: programs often produce one record first and subscribe then (docs/wire.md, 0.14).
func initialOffset(p core.ResetPolicy, log data.LogInfo) topology.Offset {
	switch {
	case p == core.ResetEarliest, p == core.ResetDefault && log.HighWatermark <= 1:
		return log.Start
	default:
		return log.HighWatermark
	}
}

// resetOffset is where a group goes on whose position is above the end of the log (P9): at that end when it asked for that by name,
// else at the first record there is.
func resetOffset(p core.ResetPolicy, start, highWatermark topology.Offset) topology.Offset {
	if p == core.ResetLatest {
		return highWatermark
	}
	return start
}

// A broker that is alone stores where a group begins on the first partition of a topic, and on others only where that is not
// their beginning (binder.initSparse). When it has become one of several, whoever leads a partition without a position cannot tell a
// group that was there before, and has all of that still to read, from one that is new: the leader of the first partition can.

// callHistory asks the leader of the first partition of a topic whether a group was there before it registered: historyCall → true or false.
const callHistory = "consumers/before"

type historyCall struct {
	Group string    `json:"group"`
	Topic uuid.UUID `json:"topic"`
	Since int64     `json:"since"` // when it registered, ms since the epoch
}

// errNoInitialOffset means that it is not known where a group begins, as whoever can tell does not answer.
var errNoInitialOffset = fmt.Errorf("where the group begins is not known yet: %w", topology.ErrUnavailable)

// topicHistory tells whether the group of a subscription was on a topic before it registered.
type topicHistory struct {
	topic    uuid.UUID // zero: it is not known
	consumed bool
}

// consumedEarlier tells whether a group was on a topic before it registered at since.
func (bd *binder) consumedEarlier(ctx context.Context, group string, t topology.Topic, since time.Time) (bool, error) {
	c := historyCall{Group: group, Topic: t.ID, Since: since.UnixMilli()}
	if bd.cluster.leads(t, 0) {
		return bd.consumedEarlierLocal(t, &c)
	}
	leader, err := bd.cfg.Cluster.Leaders.Leader(t.PartitionToken(0))
	if err != nil {
		return false, fmt.Errorf("%w: the first partition: %w", errNoInitialOffset, err)
	}
	body, err := json.Marshal(c)
	if err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, bd.cfg.PeerTimeout)
	defer cancel()
	reply, err := bd.cfg.Cluster.Peers.Call(ctx, leader, callHistory, body)
	var was bool
	if err == nil {
		err = json.Unmarshal(reply, &was)
	}
	if err != nil {
		return false, fmt.Errorf("%w: broker %d, which leads the first partition: %w", errNoInitialOffset, leader, err)
	}
	return was, nil
}

// consumedEarlierLocal is consumedEarlier at the leader of the first partition. What it finds first counts as long as the group has members there: a
// position tells when it was committed last, and not since when there is one.
func (bd *binder) consumedEarlierLocal(t topology.Topic, c *historyCall) (bool, error) {
	tp := bd.store.Topic(t)
	if _, err := bd.store.Load(tp, 0); err != nil {
		return false, fmt.Errorf("%w: %w", errNoInitialOffset, err)
	}
	look := func() bool {
		pos, ok := bd.store.Get(tp, 0, c.Group)
		return ok && (pos.Reason != offsets.ByRegister || pos.Timestamp < c.Since-clockSkew.Milliseconds())
	}
	g := bd.members.group(c.Group)
	if g == nil {
		return look(), nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	sub := g.subs[t.Name]
	if sub == nil {
		return look(), nil
	}
	if sub.history.topic != t.ID {
		sub.history = topicHistory{topic: t.ID, consumed: look()}
	}
	return sub.history.consumed, nil
}

func (bd *binder) handleHistory(_ context.Context, _ topology.Ordinal, c historyCall) ([]byte, error) {
	if err := topology.CheckName("group", c.Group); err != nil {
		return nil, err
	}
	t, ok := bd.cfg.Topics.ByID(c.Topic)
	if !ok {
		return nil, fmt.Errorf("question about group %q: %w", c.Group, topology.ErrUnknownTopic)
	}
	was, err := bd.consumedEarlierLocal(t, &c)
	if err != nil {
		return nil, err
	}
	return json.Marshal(was)
}
