package consuming

import (
	"context"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/topology"
)

// Progress is where a group stands on a partition that this broker leads.
type Progress struct {
	Group     string
	Topic     topology.Topic
	Partition topology.Partition
	Offset    topology.Offset // the next record for the group
	Committed int64           // when it came there, ms since the epoch
	Reached   topology.Offset // End at that moment; 0 when not known
	CaughtUp  int64           // when a commit left nothing to read last, ms since the epoch; 0 when not known
	Start     topology.Offset // of the log, at the same moment as End
	End       topology.Offset // its high watermark
	Member    string          // that owns the partition; "" when none does
}

// progressLooks is how often after a change of leaders the positions on all that is led here are loaded, because some may not be whole at first.
const progressLooks = 3

// Progress lists where groups stand on what this broker leads, or one group unless only is empty. It looks at partitions that have positions, and
// at the others of their topics; one without groups costs nothing, but for a look at all after a change of leaders.
func (s *Service) Progress(ctx context.Context, only string) ([]Progress, error) {
	if left := s.progressLooks.Load(); left > 0 {
		if err := s.loadAll(ctx); err != nil {
			return nil, fmt.Errorf("load committed offsets: %w", err)
		}
		if only == "" { // somebody may ask for one group often, all at once
			s.progressLooks.CompareAndSwap(left, left-1)
		}
	}
	s.positions.mu.Lock()
	topics := make([]*topicPositions, 0, len(s.positions.byTopic))
	for _, tp := range s.positions.byTopic {
		topics = append(topics, tp)
	}
	s.positions.mu.Unlock()
	var list []Progress
	for _, tp := range topics {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		list = s.progressOn(list, tp, only)
	}
	return list, nil
}

// loadAll loads the positions on all that this broker leads and that anything was committed on.
func (s *Service) loadAll(ctx context.Context) error {
	if s.cfg.Cluster != nil {
		return s.coverLed(ctx, false)
	}
	if err := s.recoverViews(ctx); err != nil {
		return err
	}
	logs := map[topology.LogID]struct{}{}
	err := s.cfg.KV.Scan([]byte(viewPrefix), func(key, _ []byte) error {
		if log, group, ok := parseViewKey(key); ok && group != "" {
			logs[log] = struct{}{}
		}
		return nil
	})
	for log := range logs {
		if t, ok := s.cfg.Topics.ByID(log.Topic); ok && err == nil && int(log.Partition) < t.Partitions {
			_, err = s.positions.ensure(s.positions.of(t), log.Partition)
		}
	}
	return err
}

// progressOn appends where groups, or only one, stand on the partitions of one topic.
func (s *Service) progressOn(list []Progress, tp *topicPositions, only string) []Progress {
	t := tp.topic
	if !slices.ContainsFunc(tp.all(), func(l *positionLog) bool { return only == "" || l.has(only) }) {
		return list
	}
	known := make([]bool, t.Partitions) // where positions are, if there are any; a new leader may not have them yet
	for p := range known {
		_, err := s.positions.ensure(tp, topology.Partition(p))
		known[p] = err == nil
	}
	stands := map[string]map[topology.Partition]position{}
	for _, l := range tp.all() {
		if v, err := s.cfg.Leadership.Lead(l.start); err != nil || v != l.under {
			continue
		}
		for g, p := range l.groupsOr(only) {
			if !isGroupKey(g) {
				continue
			}
			if stands[g] == nil {
				stands[g] = map[topology.Partition]position{}
			}
			stands[g][l.of.Partition] = p
		}
	}
	if len(stands) == 0 {
		return list
	}
	if now, ok := s.cfg.Topics.ByID(t.ID); !ok || now.State == topology.TopicDeleted {
		return list
	}
	for group, at := range stands {
		member := s.ownersOf(group, t.Name)
		began := int64(0) // when the group came to the topic: it is at the beginning of partitions without a position
		for _, p := range at {
			if began == 0 || p.timestamp < began {
				began = p.timestamp
			}
		}
		for p := range topology.Partition(t.Partitions) {
			info := s.cfg.Logs.Info(t.Log(p))
			pos, stored := at[p]
			if !stored && (info.HighWatermark == 0 || !known[p]) {
				continue
			}
			if !stored {
				pos.timestamp = began
			}
			list = append(list, Progress{
				Group: group, Topic: t, Partition: p, Offset: pos.offset, Committed: pos.timestamp, Reached: pos.end, CaughtUp: pos.caughtUp,
				Start: info.Start, End: info.HighWatermark, Member: member(p),
			})
		}
	}
	return list
}

// ownersOf tells which member of a group owns a partition of a topic, as of the last time that it was computed.
func (s *Service) ownersOf(group, topic string) func(topology.Partition) string {
	s.mu.RLock()
	g := s.groups[group]
	s.mu.RUnlock()
	nobody := func(topology.Partition) string { return "" }
	if g == nil {
		return nobody
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	sub := g.subs[topic]
	if sub == nil || !sub.bound {
		return nobody
	}
	byIndex, members := sub.owners.byIndex, sub.owners.members
	return func(p topology.Partition) string { return ownerOf(byIndex, members, p) }
}
