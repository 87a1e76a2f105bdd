package archive

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

const (
	// quorumTimeout bounds a step that moves a start.
	quorumTimeout = 10 * time.Second
	// pressedBytes is the size down to which disk pressure evicts a log.
	pressedBytes = 1 << 20
)

// A startLock orders the changes of the starts of some logs. Until a log has a logical start, the
// store's retention and DeleteRecords move its local start after they have asked the Archiver. The
// first logical start must not be below such a move, even if that is still in progress.
type startLock struct {
	wait.Mutex
	removed map[topology.LogID]topology.Offset // the highest such move that may be in progress
	pruneAt int                                // the size of removed at which it is pruned
	// separating holds the logs whose first logical start was sent but is not known to be committed.
	separating map[topology.LogID]*ledLog
}

func (a *Archiver) startLock(log topology.LogID) *startLock {
	return &a.starts[(binary.BigEndian.Uint32(log.Topic[12:])+uint32(log.Partition))%uint32(len(a.starts))]
}

// isSeparate reports whether a log has a logical start, or may be about to get one.
func (s *startLock) isSeparate(a *Archiver, log topology.LogID) bool {
	_, ok := a.cfg.Logs.LogicalStart(log)
	if l := s.separating[log]; l != nil && !ok && l == a.lookup(log) {
		return true
	}
	delete(s.separating, log)
	return ok
}

// allow records a move of the local start, and forgets those that have finished.
func (s *startLock) allow(a *Archiver, log topology.LogID, start topology.Offset) {
	if s.removed == nil {
		s.removed = map[topology.LogID]topology.Offset{}
	}
	if len(s.removed) >= max(s.pruneAt, 16) {
		maps.DeleteFunc(s.removed, func(log topology.LogID, to topology.Offset) bool {
			info := a.cfg.Logs.Info(log)
			return info.Start >= to || info.End == 0
		})
		s.pruneAt = 2 * len(s.removed)
	}
	s.removed[log] = max(s.removed[log], start)
}

// MayRetain reports whether the store's retention may move the local start of a log to an offset.
// Once a log has a logical start, the Archiver applies retention instead.
func (a *Archiver) MayRetain(log topology.LogID, start topology.Offset) bool {
	lock := a.startLock(log)
	if !lock.TryLock() { // its holder may be waiting for a quorum
		return false
	}
	defer lock.Unlock()
	if lock.isSeparate(a, log) {
		return false
	}
	lock.allow(a, log, start)
	return true
}

// DeleteRecords raises the logical start of a log, if it has one. The caller then raises the local
// start to the same offset.
func (a *Archiver) DeleteRecords(ctx context.Context, log topology.LogID, generation topology.Version, start topology.Offset) error {
	lock := a.startLock(log)
	lock.Lock()
	defer lock.Unlock()
	if lock.isSeparate(a, log) {
		return a.setLogicalStart(ctx, lock, log, generation, start)
	}
	lock.allow(a, log, start)
	return nil
}

// separateStarts gives a log a logical start, equal to its local one, unless it has one (A3).
func (a *Archiver) separateStarts(ctx context.Context, l *ledLog) error {
	lock := a.startLock(l.id)
	lock.Lock()
	defer lock.Unlock()
	if lock.separating == nil {
		lock.separating = map[topology.LogID]*ledLog{}
	}
	lock.separating[l.id] = l
	err := a.setLogicalStart(ctx, lock, l.id, l.generation, 0)
	if err == nil {
		delete(lock.separating, l.id)
	}
	return err
}

func (a *Archiver) setLogicalStart(ctx context.Context, lock *startLock, log topology.LogID, generation topology.Version, start topology.Offset) error {
	current, ok := a.cfg.Logs.LogicalStart(log)
	if !ok {
		start = max(start, a.cfg.Logs.Info(log).Start, lock.removed[log])
	} else if start <= current {
		return nil
	}
	return a.cfg.Logs.SetLogicalStart(ctx, log, generation, start)
}

// plan updates what a log is waiting for, and reports whether moveStarts may have work.
func (a *Archiver) plan(l *ledLog) bool {
	info, now := a.cfg.Logs.Info(l.id), time.Now()
	start, separate := a.cfg.Logs.LogicalStart(l.id)
	a.measure(l, info)
	lock, unsure := a.startLock(l.id), false
	if !separate && lock.TryLock() {
		unsure = lock.isSeparate(a, l.id)
		lock.Unlock()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.settings
	if !s.Tiered || s.Local != l.evictFor {
		l.evictTo = 0
	}
	needsLogicalStart := !separate && info.Start > 0
	mayEvict := s.mayExceed(s.localLimits(info), info, now) || l.evictTo > info.Start
	switch {
	case unsure, s.Tiered && needsLogicalStart, s.Tiered && mayEvict:
		return true
	case !separate:
		return false
	}
	return start > info.Start || s.mayExceed(s.Retention, info, now) || l.expired(s.Retention, a.cfg.Age) > start
}

// localLimits returns the limits of the local copy. Under disk pressure, each step halves it.
func (s Log) localLimits(info data.LogInfo) Limits {
	if half := max(info.Bytes/2, pressedBytes); s.Pressed && (s.Local.Bytes <= 0 || half < s.Local.Bytes) {
		s.Local.Bytes = half
	}
	return s.Local
}

// moveStarts applies the retention limits of a log. It sends no request to the store (A6).
func (a *Archiver) moveStarts(ctx context.Context, l *ledLog) error {
	ctx, cancel := context.WithTimeout(ctx, quorumTimeout)
	defer cancel()
	l.mu.Lock()
	s := l.settings
	l.mu.Unlock()
	if err := a.separateStarts(ctx, l); err != nil {
		return err
	}
	err := a.expire(ctx, l, s)
	if s.Tiered {
		err = errors.Join(err, a.evict(ctx, l, s))
	}
	return err
}

// localExcess returns the first offset on the disks that is within the limits, or 0 if they are not
// clearly exceeded.
func (a *Archiver) localExcess(ctx context.Context, s Log, limits Limits) (topology.Offset, error) {
	if !s.mayExceed(limits, a.cfg.Logs.Info(s.ID), time.Now()) {
		return 0, nil
	}
	expired, _, err := a.cfg.Logs.Expired(ctx, s.ID, data.Policy{RetentionAge: limits.Age, RetentionBytes: limits.Bytes})
	if expired.To <= expired.From {
		return 0, err
	}
	return expired.To, err
}

// mayExceed reports whether the disks may hold clearly more of a log than the limits allow.
func (s Log) mayExceed(limits Limits, local data.LogInfo, now time.Time) bool {
	if s.Incomplete {
		return limits.Age > 0 || limits.Bytes > 0
	}
	return limits.exceededBy(local, now)
}

// expire raises the logical start for the limits of the whole log. If a local record is beyond them,
// so is everything before it, which needs no listing.
func (a *Archiver) expire(ctx context.Context, l *ledLog, s Log) error {
	want, err := a.localExcess(ctx, s, s.Retention)
	if err != nil {
		return err
	}
	start, _ := a.cfg.Logs.LogicalStart(l.id)
	want = max(want, a.expiredObjects(l, s.Retention, start))
	if want > start {
		if want = a.cfg.Logs.MayExpire(l.id, want); want > start {
			if err := a.DeleteRecords(ctx, l.id, l.generation, want); err != nil {
				return err
			}
			start = want
			l.mu.Lock()
			if l.listed {
				l.setListing(l.listing, start, max(start, a.cfg.Logs.Info(l.id).Start))
			}
			l.mu.Unlock()
		}
	}
	if start > a.cfg.Logs.Info(l.id).Start {
		return a.cfg.Logs.SetStart(l.id, start)
	}
	return nil
}

// expiredObjects is ledLog.expired for a log with the given logical start. It measures the backlog before
// it passes any object, because the estimate also grows with the old records that repair copies (P6).
func (a *Archiver) expiredObjects(l *ledLog, limits Limits, start topology.Offset) topology.Offset {
	l.mu.Lock()
	if l.expired(limits, a.cfg.Age) <= start {
		l.mu.Unlock()
		return 0
	}
	l.backlog = backlog{}
	l.mu.Unlock()
	a.measure(l, a.cfg.Logs.Info(l.id))
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.expired(limits, a.cfg.Age)
}

// evict raises the local start for the local limits, as far as the archive allows (A4).
func (a *Archiver) evict(ctx context.Context, l *ledLog, s Log) (err error) {
	info := a.cfg.Logs.Info(l.id)
	l.mu.Lock()
	want := l.evictTo
	l.mu.Unlock()
	if want <= info.Start {
		if want, err = a.localExcess(ctx, s, s.localLimits(info)); err != nil {
			return err
		}
	}
	l.mu.Lock()
	l.evictTo, l.evictFor = want, s.Local
	archived := l.confirmed
	if l.diverged || l.stale {
		archived = 0
	}
	l.mu.Unlock()
	if want = min(want, archived); want <= info.Start {
		return nil
	}
	if err := a.cfg.Claim.Shared(s.Replicas); err != nil {
		return fmt.Errorf("cannot evict: %w", err)
	}
	if want, err = a.cfg.Logs.MayEvict(ctx, s, want); err != nil || want <= info.Start {
		return err
	}
	if err := a.cfg.Logs.SetStart(l.id, want); err != nil {
		return err
	}
	a.metrics.evicted.Add(float64(want - info.Start))
	return nil
}
