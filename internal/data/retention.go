package data

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/index"
	"github.com/skeinmq/skein/internal/data/segment"
)

// RetainInterval is the time between two passes of retention.
const RetainInterval = 5 * time.Second

// retention applies age and size limits by moving log starts.
type retention struct {
	*env
	logs        *logTable
	checkpoints *checkpointer
	truncator   *truncator

	// advancing serializes the calls of Config.BeforeRetain, which may wait for peers. It is taken before
	// any other lock.
	advancing wait.Mutex
}

// Retain applies the topics' age and size limits to the local copies, and returns the logs whose start
// has moved. It removes entire segments first, then trims oversized ones (see trimmedStart).
func (s *Store) Retain() []topology.LogID {
	limited := s.retention.candidates()
	led := sortedWhere(limited, s.retention.mayMove)
	moved := s.retention.advanceStarts(s.retention.judge(led, expiry.startAfterSegments))
	trimmed := s.retention.advanceStarts(s.retention.judge(led, expiry.trimmedStart))
	moved = append(moved, trimmed...)
	if err := s.retention.reclaim(sortedWhere(limited, (*log).mayHaveHole), largeHoles); err != nil {
		s.logger.Warn().Err(err).Msg("retention could not free the space of a partly expired segment")
	}
	slices.SortFunc(moved, topology.CompareLogs)
	return slices.Compact(moved)
}

// sortedWhere filters before it sorts, because consumer groups may hold thousands of expired logs.
func sortedWhere(logs []*log, keep func(*log) bool) (kept []*log) {
	for _, l := range logs {
		if keep(l) {
			kept = append(kept, l)
		}
	}
	slices.SortFunc(kept, (*log).compare)
	return kept
}

// mayMove reports whether this broker decides where l starts.
func (r *retention) mayMove(l *log) bool { return r.cfg.Retains == nil || r.cfg.Retains(l.id) }

// RetainFrom is like Retain for one log, whose records below a committed offset have expired according
// to its other copies. The local copy may end before that offset, or not exist.
func (s *Store) RetainFrom(id topology.LogID, start topology.Offset) {
	if s.cfg.Retains != nil && !s.cfg.Retains(id) {
		return
	}
	l := s.logs.getOrCreate(id)
	if l != nil {
		s.retention.advanceStarts([]startMove{{l, start}})
	}
}

// candidates returns the logs whose counters show that they may exceed a limit or have space to free.
func (r *retention) candidates() (candidates []*log) {
	byTopic, now := r.logs.topics(), r.cfg.Now().UnixMilli()
	for topic, logs := range byTopic {
		p, ok := r.cfg.Policy(topic)
		if !ok {
			continue
		}
		age := p.RetentionAge.Milliseconds()
		for _, l := range logs {
			l.mu.Lock()
			// An unknown time, noTime, counts as old.
			old := p.RetentionAge > 0 && l.end > l.start && (min(l.oldest, l.newest) <= now-age || l.oldest >= now+age)
			if old || p.RetentionBytes > 0 && l.bytes > p.RetentionBytes || l.mayReclaim() {
				candidates = append(candidates, l)
			}
			l.mu.Unlock()
		}
	}
	return candidates
}

// judge returns the starts that startOf finds for the logs.
func (r *retention) judge(logs []*log, startOf func(expiry) (topology.Offset, error)) []startMove {
	var moves []startMove
	for _, l := range logs {
		p, ok := r.cfg.Policy(l.id.Topic)
		if !ok {
			continue
		}
		var start topology.Offset
		e, err := newExpiry(l, p, maxOffset, 0)
		if err == nil {
			start, err = startOf(e)
		}
		if err != nil {
			withLog(r.logger.Warn().Err(err), l.id).Msg("retention failed to inspect log")
			continue
		}
		if start > e.start && !e.isOutdated() {
			moves = append(moves, startMove{l, min(start, e.end)})
		}
	}
	return moves
}

// startMove is a new start for a log.
type startMove struct {
	log   *log
	start topology.Offset
}

// advanceStarts raises the starts as far as Config.BeforeRetain allows, and returns the logs that moved.
func (r *retention) advanceStarts(moves []startMove) (moved []topology.LogID) {
	r.advancing.Lock()
	defer r.advancing.Unlock()
	var allowed []startMove
	for _, move := range moves {
		l, start := move.log, move.start
		l.mu.Lock()
		current := l.start
		l.mu.Unlock()
		if start > current && r.cfg.BeforeRetain != nil {
			start = min(start, r.cfg.BeforeRetain(l.id, start))
		}
		if start > current {
			allowed = append(allowed, startMove{l, start})
		}
	}
	if len(allowed) == 0 {
		return nil
	}
	r.checkpoints.flushMu.Lock()
	allowed = slices.DeleteFunc(allowed, func(m startMove) bool { return m.log.truncating || m.log.dropped })
	err := r.truncator.setStarts(allowed)
	r.checkpoints.flushMu.Unlock()
	if err != nil {
		r.logger.Warn().Err(err).Msg("retention failed to remove some segments")
	}
	r.reserve.Refresh()
	for _, m := range allowed {
		moved = append(moved, m.log.id)
	}
	return moved
}

func ageOf(now time.Time, ms int64) time.Duration { return now.Sub(time.UnixMilli(ms)) }

// Retention normally removes whole segments, which roll at a quarter of the limits. Segments
// written before a limit was lowered can be far larger, so retention also trims within a segment:
//
//  1. The leader moves the log start to a batch boundary inside the first segment. The start is
//     made durable and replicated like any other (P9).
//  2. Each replica takes a durable checkpoint, so that recovery never replays or validates the
//     bytes below the start.
//  3. Each replica punches a hole from the beginning of the file to the last index entry at or
//     below the start. File name, size and batch positions stay the same.
//
// The hole is recorded nowhere: a restart repeats steps 2 and 3, and unreadable bytes below the
// start never count as damage. Copying the retained batches to a new segment would be more portable,
// but needs free space, and lowering a limit is the way out of a full disk.

// hole is the leading part of a segment that lies below the start of its log.
type hole struct {
	log      *log
	seg      *segment.Segment
	size     int64
	start    topology.Offset // of the log when the hole was found
	rewrites uint32          // likewise
}

// holeSizes selects the holes that are worth a checkpoint.
type holeSizes int

const (
	largeHoles holeSizes = iota // an eighth of their log, unless the disk is full
	anyHole
)

// reclaim frees the disk space below the starts of the logs. The next call retries what failed.
func (r *retention) reclaim(logs []*log, sizes holeSizes) error {
	var holes []hole
	var errs []error
	for _, l := range logs {
		h, err := l.findHole(sizes)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", l.id, err))
		} else if h.size > 0 {
			holes = append(holes, h)
		}
	}
	if len(holes) == 0 {
		return errors.Join(errs...)
	}
	r.checkpoints.flushMu.Lock()
	err := r.checkpoints.runLocked(true)
	if err == nil {
		err = r.checkpoints.saveRunMarker(false) // also syncs the states that an earlier checkpoint stored without a sync
	}
	r.checkpoints.flushMu.Unlock()
	if err != nil {
		return err
	}
	for _, h := range holes {
		if err := r.punch(h); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", h.log.id, err))
		}
	}
	r.reserve.Refresh()
	return errors.Join(errs...)
}

// mayReclaim reports whether l may have space to free below its start. The caller holds l.mu.
func (l *log) mayReclaim() bool {
	return l.reclaimed != l.start && l.bytes > int64(l.cfg.IndexInterval)
}

// mayHaveHole is mayReclaim for callers that do not hold l.mu.
func (l *log) mayHaveHole() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mayReclaim()
}

// findHole returns the hole to punch, or a zero hole if it is too small. Replicas roll segments
// independently, so a follower usually holds a little below its start.
func (l *log) findHole(sizes holeSizes) (hole, error) {
	l.mu.Lock()
	start, rewrites := l.start, l.rewrites
	l.mu.Unlock()
	v, bytesBefore, err := l.firstSegment(start)
	if err != nil || v.handle == nil {
		return hole{}, err
	}
	defer l.files.Release(v.handle)
	var at cursor
	if v.base < start {
		if at, err = v.seekEntry(func(entries []index.Entry) int { return index.SearchOffset(entries, start) }); err != nil {
			return hole{}, err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if v.seg.Sent {
		at.pos -= at.pos % maxFolioBytes // see Pin
	}
	worthwhile := (l.bytes - bytesBefore - v.seg.Hole) / 8
	if sizes == anyHole || l.reserve.LastUsage().Full { // workers may need the space to finish the later records
		worthwhile = 0
	}
	if at.pos-v.seg.Hole <= worthwhile {
		l.reclaimed = start
		return hole{}, nil
	}
	return hole{log: l, seg: v.seg, size: at.pos, start: start, rewrites: rewrites}, nil
}

// punch deallocates a hole that a durable checkpoint covers.
func (r *retention) punch(h hole) error {
	r.checkpoints.flushMu.Lock()
	defer r.checkpoints.flushMu.Unlock()
	l := h.log
	l.mu.Lock()
	inUse := h.seg.Sent && (h.size%maxFolioBytes != 0 || r.files.FirstPinned(h.seg) < h.size)
	if inUse || l.rewrites != h.rewrites || !slices.Contains(l.segs, h.seg) {
		l.mu.Unlock()
		return nil
	}
	l.rewrites++ // a read in progress retries instead of reporting the zeros as damage
	l.mu.Unlock()
	f, err := r.files.Acquire(l.id, h.seg, segment.MustExist)
	if err != nil {
		return err
	}
	defer r.files.Release(f)
	err = f.DiscardPrefix(h.size)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil || errors.Is(err, errors.ErrUnsupported) {
		l.reclaimed = h.start
	}
	if err == nil {
		h.seg.Hole = h.size
		l.countHole()
	}
	return err
}
