package consuming

import (
	"context"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/consuming/offsets"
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

// reloads is how often after a change of leaders the positions on all that is led here are loaded, because some may not be whole at first.
const progressReloads = 3

// Progress lists where groups stand on what this broker leads, or one group unless only is empty. It looks at partitions that have positions, and
// at the others of their topics; one without groups costs nothing, but for a look at all after a change of leaders.
func (ad *Admin) Progress(ctx context.Context, only string) ([]Progress, error) {
	if left := ad.reloads.Load(); left > 0 {
		if err := ad.store.LoadAll(ctx); err != nil {
			return nil, fmt.Errorf("load committed offsets: %w", err)
		}
		if only == "" { // somebody may ask for one group often, all at once
			ad.reloads.CompareAndSwap(left, left-1)
		}
	}
	var list []Progress
	for _, tp := range ad.store.LoadedTopics() {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		list = ad.progressOn(list, tp, only)
	}
	return list, nil
}

// progressOn appends where groups, or only one, stand on the partitions of one topic.
func (ad *Admin) progressOn(list []Progress, tp *offsets.Topic, only string) []Progress {
	t := tp.Topic
	if !slices.ContainsFunc(tp.Loaded(), func(l *offsets.Log) bool { return only == "" || l.Has(only) }) {
		return list
	}
	known := make([]bool, t.Partitions) // where positions are, if there are any; a new leader may not have them yet
	for p := range known {
		_, err := ad.store.Load(tp, topology.Partition(p))
		known[p] = err == nil
	}
	committed := map[string]map[topology.Partition]offsets.Entry{}
	for _, l := range tp.Loaded() {
		if !ad.store.IsLed(l) {
			continue
		}
		for g, p := range l.Entries(only) {
			if committed[g] == nil {
				committed[g] = map[topology.Partition]offsets.Entry{}
			}
			committed[g][l.Source.Partition] = p
		}
	}
	if len(committed) == 0 {
		return list
	}
	if now, ok := ad.cfg.Topics.ByID(t.ID); !ok || now.State == topology.TopicDeleted {
		return list
	}
	for group, at := range committed {
		member := ad.ownersOf(group, t.Name)
		began := int64(0) // when the group came to the topic: it is at the beginning of partitions without a position
		for _, p := range at {
			if began == 0 || p.Timestamp < began {
				began = p.Timestamp
			}
		}
		for p := range topology.Partition(t.Partitions) {
			info := ad.cfg.Logs.Info(t.Log(p))
			pos, stored := at[p]
			if !stored && (info.HighWatermark == 0 || !known[p]) {
				continue
			}
			if !stored {
				pos.Timestamp = began
			}
			list = append(list, Progress{
				Group: group, Topic: t, Partition: p, Offset: pos.Offset, Committed: pos.Timestamp, Reached: pos.End, CaughtUp: pos.CaughtUp,
				Start: info.Start, End: info.HighWatermark, Member: member(p),
			})
		}
	}
	return list
}

// ownersOf tells which member of a group owns a partition of a topic, as of the last time that it was computed.
func (ad *Admin) ownersOf(group, topic string) func(topology.Partition) string {
	g := ad.members.group(group)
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
