package lag

import (
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

type topic struct {
	id    [16]byte
	parts []ends
}

// ends holds the bounds of a partition's log, and the groups' windows on it.
type ends struct {
	start   int64
	list    []sample // the last end offsets, oldest first
	readers []*partition
	margins topology.Margins
}

// count returns the offsets of [from, to) that may hold records.
func (e *ends) count(from, to int64) int64 {
	return e.margins.Count(topology.Offset(from), topology.Offset(to))
}

type sample struct {
	at  int64 // ms
	end int64
}

func (e *ends) newest() (int64, bool) {
	if e == nil || len(e.list) == 0 {
		return 0, false
	}
	return e.list[len(e.list)-1].end, true
}

// endsOf returns the ends of a partition, or nil if it is unknown.
func (s *State) endsOf(topic string, partition int) *ends {
	t := s.topics[topic]
	if t == nil || partition >= len(t.parts) {
		return nil
	}
	return &t.parts[partition]
}

// maxTopicPartitions bounds the memory that a partition number from a source can claim.
const maxTopicPartitions = 1 << 20

// topicOf creates or grows a topic, so that it has at least so many partitions.
func (s *State) topicOf(name string, partitions int32) *topic {
	t := s.topics[name]
	if t == nil {
		t = &topic{}
		s.topics[name] = t
	}
	if n := int(min(partitions, maxTopicPartitions)); n > len(t.parts) {
		// Readers keep no pointers into parts, so the slice may move.
		t.parts = append(t.parts, make([]ends, n-len(t.parts))...)
	}
	return t
}

func (s *State) takeEnds(o Ends, now time.Time) {
	if o.At.IsZero() {
		o.At = now
	}
	at := o.At.UnixMilli()
	s.ended = o.At
	for _, p := range o.Partitions {
		if p.Partition < 0 || p.Partition >= maxTopicPartitions {
			continue
		}
		e := &s.topicOf(p.Topic, max(p.Partition+1, p.Count)).parts[p.Partition]
		e.start, e.margins = p.Start, p.Margins
		next := sample{at: at, end: p.End}
		n := len(e.list)
		switch {
		case n > 1 && e.list[n-1].at-e.list[n-2].at < s.cfg.MinDistance.Milliseconds() && !s.cfg.Limits.Strict:
			e.list[n-1] = next
		case len(e.readers) == 0 && !s.cfg.Limits.Strict && len(e.list) > 0:
			// No group needs the earlier ends.
			e.list = append(e.list[:0], next)
		case len(e.list) >= s.cfg.Limits.Intervals:
			copy(e.list, e.list[1:])
			e.list[len(e.list)-1] = next
		default:
			e.list = append(e.list, next)
		}
		if o.Group == "" {
			for _, r := range e.readers {
				s.compare(r, e, at)
			}
		} else if g := s.groups[o.Group]; g != nil && int(p.Partition) < len(g.topics[p.Topic]) {
			s.compare(g.topics[p.Topic][p.Partition], e, at)
		}
	}
}

// compare applies a new end to a window. It fills in the lag of recent commits, and notes whether
// the group has caught up.
func (s *State) compare(p *partition, e *ends, at int64) {
	if len(p.commits) == 0 || s.cfg.Limits.Strict {
		return
	}
	for i := range p.commits {
		if c := &p.commits[i]; c.Lag == Unknown {
			c.Lag = e.lagAt(c.Offset, c.Time)
		}
	}
	if s.isCaughtUp(p, e) {
		p.caughtUp = at
	}
}

// isCaughtUp reports whether p's last commit is within the allowed lag of a known end.
func (s *State) isCaughtUp(p *partition, e *ends) bool {
	end, known := e.newest()
	return known && e.count(p.last().Offset, end)-p.emptyOffsets(e) <= s.cfg.Limits.AllowedLag
}

// lagAt estimates the lag of a commit from the ends before and after it. It is Unknown
// unless both exist.
func (e *ends) lagAt(offset, at int64) int64 {
	for i := len(e.list) - 1; i >= 0; i-- {
		s := e.list[i]
		if s.at > at {
			continue
		}
		if s.at == at {
			return e.count(offset, s.end)
		}
		if i == len(e.list)-1 {
			return Unknown
		}
		next := e.list[i+1]
		end := s.end + int64(float64(next.end-s.end)*float64(at-s.at)/float64(next.at-s.at))
		return e.count(offset, end)
	}
	if len(e.list) > 0 && e.list[0].end == offset {
		return 0 // there was nothing more even later
	}
	return Unknown
}

func (s *State) takeTopics(o Topics, now time.Time) {
	known := make(map[string]bool, len(o.Topics))
	for _, t := range o.Topics {
		known[t.Name] = true
		old := s.topics[t.Name]
		if old != nil && old.isReplacedBy(t) {
			s.dropTopic(t.Name, now)
		}
		s.topicOf(t.Name, t.Partitions).id = t.ID
	}
	for name := range s.topics {
		if !known[name] {
			s.dropTopic(name, now)
		}
	}
	s.listed = now
}

// Identify records the id of a topic, for a source that sends no Topics. If the name had another id,
// even in a restored snapshot, the topic was created again and its windows are dropped.
func (s *State) Identify(name string, id [16]byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	known := s.topicOf(name, 0).id
	if known != id && known != [16]byte{} {
		s.dropTopic(name, s.cfg.Now())
	}
	s.topicOf(name, 0).id = id
}

// TopicID returns the id of the topic that the windows under a name belong to, or zero if it is unknown.
func (s *State) TopicID(name string) (id [16]byte) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if t := s.topics[name]; t != nil {
		return t.id
	}
	return id
}

// isReplacedBy reports whether the topic was deleted and created again.
func (t *topic) isReplacedBy(next Topic) bool {
	hasOtherID := t.id != [16]byte{} && t.id != next.ID
	return hasOtherID || int(next.Partitions) < len(t.parts)
}

// dropTopic forgets a topic and all commits to it.
func (s *State) dropTopic(name string, now time.Time) {
	delete(s.topics, name)
	for _, g := range s.groups {
		s.leaveTopic(g, name, now)
	}
	s.unsaved.Store(true)
}
