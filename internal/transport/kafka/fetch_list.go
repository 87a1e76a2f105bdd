package kafka

import (
	"cmp"
	"maps"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// fetchList holds the partitions of a full Fetch request, and of the session that it opens. After
// that, its methods touch only the partitions that a request names or that are active.
type fetchList struct {
	partitions []core.PartitionFetch
	entries    []fetchEntry // parallel to partitions
	index      map[fetchKey]int
	session    core.FetchSession
	turns      int64 // the highest Turn
	nameBytes  int   // of the keys
}

// fetchKey names a partition as a request does: by topic name, or from version 13 by topic ID.
type fetchKey struct {
	topic     string
	topicID   uuid.UUID
	partition int32
}

// fetchEntry is a requested partition, with the bounds that the client last received.
type fetchEntry struct {
	fetchKey
	logStart, highWatermark, unstable topology.Offset
}

// update stores the bounds of a result, and reports whether they or the outcome are news to the client.
func (e *fetchEntry) update(p *core.PartitionFetch) bool {
	changed := p.Err != nil || p.ReadFrom != nil || p.HighWatermark != e.highWatermark || p.LogStart != e.logStart || p.Unstable != e.unstable
	if e.logStart, e.highWatermark, e.unstable = p.LogStart, p.HighWatermark, p.Unstable; p.Err != nil {
		e.highWatermark = -1 // the end of the error is news too
	}
	return changed
}

func newFetchList(req *kmsg.FetchRequest) *fetchList {
	n := 0
	for _, t := range req.Topics {
		n += len(t.Partitions)
	}
	l := &fetchList{partitions: make([]core.PartitionFetch, 0, n), entries: make([]fetchEntry, 0, n), index: make(map[fetchKey]int, n)}
	l.apply(req)
	return l
}

// apply updates l with the partitions that req lists or forgets. A partition that is listed twice
// keeps its first position and its last values.
func (l *fetchList) apply(req *kmsg.FetchRequest) {
	for _, t := range req.Topics {
		for _, listed := range t.Partitions {
			key := fetchKey{t.Topic, t.TopicID, listed.Partition}
			i, ok := l.index[key]
			if !ok {
				i = l.add(key)
			}
			p := &l.partitions[i]
			p.Offset, p.LeaderEpoch, p.MaxBytes = topology.Offset(listed.FetchOffset), listed.CurrentLeaderEpoch, int(listed.PartitionMaxBytes)
			l.session.Active = append(l.session.Active, i)
		}
	}
	if !isFullFetch(req) {
		for _, t := range req.ForgottenTopics {
			for _, p := range t.Partitions {
				l.remove(fetchKey{t.Topic, t.TopicID, p})
			}
		}
	}
	slices.Sort(l.session.Active)
	l.session.Active = slices.DeleteFunc(slices.Compact(l.session.Active), func(i int) bool { return i >= len(l.entries) })
	if len(l.entries) < cap(l.entries)/2 { // the session is charged only for its length
		l.partitions, l.entries = slices.Clone(l.partitions), slices.Clone(l.entries)
		l.index = maps.Collect(maps.All(l.index))
	}
}

func (l *fetchList) add(key fetchKey) int {
	l.turns++
	l.nameBytes += len(key.topic)
	l.index[key] = len(l.entries)
	l.entries = append(l.entries, fetchEntry{fetchKey: key, highWatermark: -1})
	l.partitions = append(l.partitions, core.PartitionFetch{
		PartitionRef: partitionRef(key.topic, key.partition, core.NoEpoch), TopicID: key.topicID, Turn: l.turns,
	})
	return len(l.entries) - 1
}

// remove replaces a partition with the last one.
func (l *fetchList) remove(key fetchKey) {
	i, ok := l.index[key]
	if !ok {
		return
	}
	last := len(l.entries) - 1
	l.entries[i], l.partitions[i] = l.entries[last], l.partitions[last]
	l.index[l.entries[i].fetchKey] = i
	delete(l.index, key)
	l.entries, l.partitions = slices.Delete(l.entries, last, last+1), slices.Delete(l.partitions, last, last+1)
	l.nameBytes -= len(key.topic)
	l.session.Active = append(l.session.Active, i)
}

// record moves the results of a fetch out of l, and returns those that are news to the client. After
// an incremental fetch, partitions with records go last, so that the others get their turn. Partitions
// that have been read to the end become idle.
func (l *fetchList) record(full bool) (changed []core.PartitionFetch) {
	active := l.session.Active
	slices.SortFunc(active, func(i, j int) int { return cmp.Compare(l.partitions[i].Turn, l.partitions[j].Turn) })
	l.session.Active = slices.DeleteFunc(active, func(i int) (idle bool) {
		p := &l.partitions[i]
		hasRecords := p.Err == nil && p.Size() > 0
		if l.entries[i].update(p) || hasRecords || full {
			changed = append(changed, *p)
		}
		if hasRecords && !full {
			l.turns++
			p.Turn = l.turns
		}
		idle = p.Err == nil && p.ReadFrom == nil && p.Offset >= p.HighWatermark
		p.Err, p.ReadFrom, p.Files, p.Batches = nil, nil, nil, nil
		return idle
	})
	return changed
}
