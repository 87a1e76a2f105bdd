package data

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

// Keys of the KV, each followed by a log. Layouts: docs/internals/formats.md, "Compaction".
const (
	keyCompaction = "n/c" // compactionState
	keySwap       = "n/w" // swapIntent
)

// compactionState is the durable compaction state of a log. Its fields are its stored layout.
type compactionState struct {
	topology.Compaction
	Aging      topology.Offset // Cleaned at AgingSince; the next candidate for Horizon
	AgingSince int64           // ms since the epoch
	Fills      int64           // counts fills, which invalidate a pass in progress
}

// compactionOf returns the state of a log that may be nil.
func compactionOf(l *log) compactionState {
	if l != nil {
		if c := l.compaction.Load(); c != nil {
			return *c
		}
	}
	return compactionState{}
}

// Compaction returns the compaction progress of a log. It does not block.
func (s *Store) Compaction(id topology.LogID) topology.Compaction {
	return compactionOf(s.lookup(id)).Compaction
}

// CompactedLogs lists the logs of the topics whose policy is to compact.
func (s *Store) CompactedLogs() (ids []topology.LogID) {
	s.logsMu.RLock()
	topics := slices.Collect(maps.Keys(s.byTopic))
	s.logsMu.RUnlock()
	for _, topic := range topics {
		if p, _ := s.cfg.Policy(topic); p.Compact {
			for _, l := range s.logsOf(topic) {
				ids = append(ids, l.id)
			}
		}
	}
	slices.SortFunc(ids, compareLogs)
	return ids
}

// ExpiredTombstones returns the highest horizon that this replica allows: an offset up to which it
// has been clean for at least the topic's delete retention (C3).
func (s *Store) ExpiredTombstones(id topology.LogID) topology.Offset {
	c := compactionOf(s.lookup(id))
	if c.Aging > c.Horizon && c.Purged >= 0 {
		if p, _ := s.cfg.Policy(id.Topic); p.Compact && ageOf(s.cfg.Now(), c.AgingSince) >= p.DeleteRetention {
			return c.Aging
		}
	}
	return c.Horizon
}

const (
	// A pass may rewrite the whole log, so it normally waits until the log has doubled. That bounds
	// its writes to twice the appended bytes. The exceptions are small logs, old records and topics
	// with their own dirty ratio.
	smallLogBytes    = 64 << 10
	maxCompactionLag = 24 * time.Hour
)

// CompactionDue returns the next target for a log, or its current target if no pass is due. The
// last segment counts once it is old enough to roll, so that an idle log is compacted too. On a
// full disk, any uncompacted segment makes a pass due.
func (s *Store) CompactionDue(id topology.LogID) (topology.Offset, error) {
	l := s.lookup(id)
	c := compactionOf(l)
	if l == nil || !c.Done() || s.HighWatermark(id) <= c.Target {
		return c.Target, nil
	}
	p, _ := s.cfg.Policy(id.Topic)
	_, rollAge := s.segmentLimits(id.Topic)
	now, full := s.cfg.Now(), s.room.isFull()
	l.mu.Lock()
	limit := s.readable(l)
	if !l.roll && !full && ageOf(now, l.last.first).Abs() < rollAge {
		limit = min(limit, l.last.base)
	}
	l.mu.Unlock()
	if limit <= c.Target {
		return c.Target, nil
	}
	extents, err := s.extents(l, limit)
	var clean, dirty int64
	target, overdue := c.Target, false
	for _, e := range extents {
		if e.until <= c.Target {
			clean += e.size
			continue
		}
		oldest, newest, err := s.timesOf(l, e)
		if err != nil {
			return c.Target, err
		}
		age := ageOf(now, newest)
		if e.until > limit || age.Abs() < p.MinCompactionLag {
			break
		}
		target, dirty = e.until, dirty+e.size
		overdue = overdue || age-p.MinCompactionLag >= maxCompactionLag ||
			p.MaxCompactionLag > 0 && ageOf(now, oldest) >= p.MaxCompactionLag
	}
	enough := dirty >= clean || clean <= smallLogBytes
	if p.MinDirtyRatio > 0 {
		enough = float64(dirty) >= p.MinDirtyRatio*float64(dirty+clean)
	}
	if !enough && !overdue && !full {
		return c.Target, nil
	}
	return target, err
}

// extent is a segment as it was at one moment.
type extent struct {
	seg         *segment
	from, until topology.Offset // from is at least the log start
	size        int64
	oldest      int64 // append time in ms, or noTime
	newest      int64 // append time in ms, or noTime
}

// extents lists the segments that hold retained offsets below limit.
func (s *Store) extents(l *log, limit topology.Offset) (list []extent, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := s.load(l); err != nil {
		return nil, err
	}
	for i, seg := range l.segs {
		if e := (extent{seg, max(seg.base, l.start), l.untilOf(i), seg.size, seg.first, seg.max}); e.from < min(e.until, limit) {
			list = append(list, e)
		}
	}
	return list, nil
}

// timesOf returns the first and the highest append time of a segment. It reads the disk at most once
// per segment.
func (s *Store) timesOf(l *log, e extent) (oldest, newest int64, _ error) {
	if e.oldest != noTime && e.newest != noTime {
		return e.oldest, e.newest, nil
	}
	v, err := s.view(l, e.from)
	if v.handle == nil {
		return noTime, noTime, err
	}
	defer s.files.release(v.handle)
	return s.segmentTimes(l, v)
}

// saveCompaction makes c the state of l, durably. The caller holds flushMu.
func (s *Store) saveCompaction(l *log, c compactionState) error {
	if c.Aging <= c.Horizon {
		c.Aging, c.AgingSince = c.Cleaned, s.cfg.Now().UnixMilli()
	}
	if err := s.putFixed(keyCompaction, l, c); err != nil {
		return err
	}
	l.compaction.Store(&c)
	return nil
}

// putFixed durably stores a struct of integers for a log. The caller holds flushMu.
func (s *Store) putFixed(prefix string, l *log, value any) error {
	if l.gone {
		return topology.ErrUnknownTopic
	}
	b, err := binary.Append(nil, binary.BigEndian, value)
	if err != nil {
		return err
	}
	return s.kv.Update(true, func(put func(key, value []byte), _ func(key []byte)) { put(logKey(prefix, l.id), b) })
}

// scanFixed reads the values that putFixed stored under a prefix.
func scanFixed[T any](kv KV, prefix string) (map[topology.LogID]T, error) {
	values := map[topology.LogID]T{}
	return values, kv.Scan([]byte(prefix), func(key, b []byte) error {
		var value T
		id, ok := parseLogKey(prefix, key)
		if n, err := binary.Decode(b, binary.BigEndian, &value); !ok || err != nil || n != len(b) {
			return fmt.Errorf("key %x: %w", key, errNote)
		}
		values[id] = value
		return nil
	})
}

// recoverCompaction loads the compaction states and completes interrupted swaps. It runs before any
// log is loaded.
func (s *Store) recoverCompaction() error {
	states, err := scanFixed[compactionState](s.kv, keyCompaction)
	if err != nil {
		return err
	}
	for id, c := range states {
		if l := s.lookup(id); l != nil {
			l.compaction.Store(&c)
		}
	}
	swaps, err := scanFixed[swapIntent](s.kv, keySwap)
	for id, intent := range swaps {
		if l := s.lookup(id); l != nil && err == nil {
			err = s.recoverSwap(l, intent)
		}
	}
	return err
}
