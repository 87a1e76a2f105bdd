package consuming

import (
	"context"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/topology"
)

// Progress describes a group's committed offset on a partition that this broker leads.
type Progress struct {
	Group     string
	Topic     topology.Topic
	Partition topology.Partition
	Offset    topology.Offset // the next record for the group
	Committed int64           // time of the commit, Unix ms
	Reached   topology.Offset // End at the time of the commit; 0 if unknown
	CaughtUp  int64           // time of the last commit with zero lag, Unix ms; 0 if unknown
	Start     topology.Offset // log start, sampled together with End
	End       topology.Offset // high watermark
	Member    string          // owner of the partition, or ""
}

// progressReloads is how many calls of Progress load all offsets after a leadership change. One is
// not enough, because some offset logs may be incomplete at first.
const progressReloads = 3

// Progress lists the progress of the group named only, or of all groups if it is empty, on the
// partitions that this broker leads. Topics without committed offsets cost nothing, except for the
// full scans after a leadership change.
func (ad *Admin) Progress(ctx context.Context, only string) ([]Progress, error) {
	if left := ad.reloads.Load(); left > 0 {
		if err := ad.store.LoadAll(ctx); err != nil {
			return nil, fmt.Errorf("load committed offsets: %w", err)
		}
		if only == "" { // a burst of single-group queries must not use up the reloads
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

// progressOn appends the results of Progress for one topic.
func (ad *Admin) progressOn(list []Progress, tp *offsets.Topic, only string) []Progress {
	t := tp.Topic
	if !slices.ContainsFunc(tp.Loaded(), func(l *offsets.Log) bool { return only == "" || l.Has(only) }) {
		return list
	}
	known := make([]bool, t.Partitions) // offsets are loaded; a new leader may lack them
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
		began := int64(0) // oldest commit time; used for partitions without an offset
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

// ownersOf returns a lookup of partition owners in the group's last computed assignment.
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
