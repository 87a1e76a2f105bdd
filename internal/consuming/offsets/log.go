package offsets

import (
	"errors"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Log is the in-memory state of one offsets log, with its pending changes. Only the partition's
// leader writes the log, one append at a time.
type Log struct {
	id      topology.LogID // of the offsets log
	Source  topology.LogID // the consumed partition
	layout  topology.Layout
	start   token.Token // of the partition
	version topology.Version
	index   *groupIndex

	mu      sync.Mutex
	retired error               // set once the topic is deleted or leadership is lost
	entries map[string]Entry    // by group: a function of the log below applied
	aux     map[string]Change   // retries, holds and settings by key; also as of applied
	applied topology.Offset     // <= high watermark of the log
	pending map[string]Change   // newer than entries, aux and current
	seq     uint64              // numbers the changes
	durable uint64              // the changes up to this number are committed
	current *attempt            // the write in flight
	unsaved map[string]struct{} // keys whose cached value is out of date
	saved   topology.Offset     // cached value of applied, or -1
	retries map[string]*retries // by group, including unwritten changes; may be nil
	listed  map[string]bool     // the groups for which index names this log

	failures      map[string]*Failures        // by group; not stored
	suspects      map[string]suspectRange     // by group; not stored
	missed        map[string]topology.Overrun // by group, until its next commit; not stored; may be nil
	expiringBelow atomic.Int64                // retention is waiting to remove the records below this offset
	expiringAt    atomic.Int64                // when it last asked, ms since the epoch
}

// Change sets or deletes an offset, a retry, a hold or settings, depending on its key (retry.go).
type Change struct {
	Entry
	retry    *Retry
	hold     *Hold
	Settings []byte // as stored
	Deleted  bool
	Replay   bool // a seek that keeps the pending retries below its offset; not stored
}

// value encodes c, which must not be a deletion.
func (c *Change) value() []byte {
	switch {
	case c.retry != nil:
		return appendRetry(nil, c.retry)
	case c.hold != nil:
		return appendHold(nil, c.hold)
	case c.Settings != nil:
		return c.Settings
	}
	return AppendEntry(nil, c.Entry)
}

// parseChange decodes a record of an offsets log. A null value is a deletion.
func parseChange(key string, value []byte) (Change, error) {
	if value == nil {
		return Change{Deleted: true}, nil
	}
	switch _, offset, isRetry := parseRetryKey(key); {
	case isRetry:
		r, err := decodeRetry(value)
		r.Offset = offset
		return Change{retry: &r}, err
	case isHoldKey(key):
		h, err := decodeHold(value)
		return Change{hold: h}, err
	case strings.HasSuffix(key, SettingsSuffix) && isGroupKey(key[:len(key)-1]):
		_, err := decodeSettings(value)
		return Change{Settings: slices.Clone(value)}, err
	}
	p, err := DecodeEntry(value)
	return Change{Entry: p}, err
}

func newLog(tp *Topic, p topology.Partition, under topology.Version) *Log {
	of := topology.LogID{Topic: tp.ID, Partition: p}
	return &Log{
		id: of.Positions(), Source: of, layout: tp.layout, start: tp.layout.Token(p), version: under, saved: -1,
		entries: map[string]Entry{}, aux: map[string]Change{}, suspects: map[string]suspectRange{}, failures: map[string]*Failures{},
		index: tp.index, listed: map[string]bool{},
	}
}

// Get returns the offset of group, including changes that are not yet durable.
func (l *Log) Get(group string) (Entry, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.getLocked(group)
}

// Has reports whether group has an offset.
func (l *Log) Has(group string) bool {
	_, ok := l.Get(group)
	return ok
}

// getLocked is Get for a caller that holds mu.
func (l *Log) getLocked(group string) (Entry, bool) {
	if c, ok := l.unapplied(group); ok {
		return c.Entry, !c.Deleted
	}
	p, ok := l.entries[group]
	return p, ok
}

// unapplied returns the latest change of key that is not committed yet. The caller holds mu, or l is
// not yet shared.
func (l *Log) unapplied(key string) (Change, bool) {
	c, ok := l.pending[key]
	if !ok {
		c, ok = l.inFlight()[key]
	}
	return c, ok
}

// inFlight returns the changes that are being written, or nil. The caller holds mu.
func (l *Log) inFlight() map[string]Change {
	if l.current == nil {
		return nil
	}
	return l.current.changes
}

// queue makes c pending. The caller holds mu.
func (l *Log) queue(key string, c Change) {
	if l.pending == nil {
		l.pending = map[string]Change{}
	}
	l.pending[key] = c
}

// Entries returns the offset of group, or of all groups if it is empty.
func (l *Log) Entries(group string) map[string]Entry {
	if group == "" {
		return l.groups()
	}
	if p, ok := l.Get(group); ok {
		return map[string]Entry{group: p}
	}
	return nil
}

// groups returns the offsets of all groups, including changes that are not yet durable.
func (l *Log) groups() map[string]Entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := maps.Clone(l.entries)
	for _, changes := range []map[string]Change{l.inFlight(), l.pending} {
		for g, c := range changes {
			switch {
			case !isGroupKey(g):
			case c.Deleted:
				delete(all, g)
			default:
				all[g] = c.Entry
			}
		}
	}
	return all
}

// overrunAt returns the latest overrun of a group whose offset next is about to replace.
func (l *Log) overrunAt(group string, next Entry, start topology.Offset) topology.Overrun {
	before, stored := l.Get(group)
	isFirstOffset := !stored && next.Reason != ByReset // otherwise an omitted offset stands for 0
	if isFirstOffset || next.Reason == BySeek {
		return before.Overrun
	}
	return topology.OverrunOf(before.Offset, start, next.Timestamp, before.Overrun)
}

// set queues a change to an offset or to settings, and maintains Entry.CaughtUp.
func (l *Log) set(key string, c Change) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.setLocked(key, c)
}

func (l *Log) setLocked(key string, c Change) {
	if l.retired != nil {
		return
	}
	if c.End > 0 {
		if c.CaughtUp = c.Timestamp; c.Offset < c.End {
			before, _ := l.getLocked(key)
			c.CaughtUp = before.CaughtUp
		}
	}
	if isGroupKey(key) && !c.Deleted {
		l.list(key)
	}
	l.queue(key, c)
	l.seq++
	l.dropPassed(key, &c)
}

// HasPending reports whether l has changes to flush.
func (l *Log) HasPending() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.pending) > 0 && l.retired == nil
}

// LastChange returns a number for IsDurable that stands for all changes so far. A retired log may have
// discarded some, so its number never becomes durable.
func (l *Log) LastChange() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.retired != nil {
		return math.MaxUint64
	}
	return l.seq
}

// IsDurable reports whether the changes up to a result of LastChange are committed. That stays true
// after the generation has ended.
func (l *Log) IsDurable(change uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return change <= l.durable
}

// IsRetired reports whether l has discarded its pending changes, and accepts no more.
func (l *Log) IsRetired() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.retired != nil
}

// IsDeleted reports whether the topic was deleted, which leaves nothing to commit.
func (l *Log) IsDeleted() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return errors.Is(l.retired, topology.ErrUnknownTopic)
}

// retire makes later writes fail with why, and waits for the write in flight.
func (l *Log) retire(why error) {
	l.mu.Lock()
	l.retired = why
	l.pending = nil
	current := l.current
	l.mu.Unlock()
	if current != nil {
		<-current.done
	}
}

// apply applies one committed record. The caller holds mu, or l is not yet shared.
func (l *Log) apply(key string, c Change) {
	switch {
	case isGroupKey(key) && c.Deleted:
		delete(l.entries, key)
		l.unlistIfDeleted(key)
	case isGroupKey(key):
		l.entries[key] = c.Entry
	case c.Deleted:
		delete(l.aux, key)
	default:
		l.aux[key] = c
	}
	_, hasNewer := l.unapplied(key)
	if group, offset, ok := parseRetryKey(key); ok && !hasNewer {
		l.indexRetry(group, offset, c.retry)
	}
	if l.unsaved == nil {
		l.unsaved = map[string]struct{}{}
	}
	l.unsaved[key] = struct{}{}
}

// LookupAux returns the retry or settings under key, including changes that are not yet durable.
func (l *Log) LookupAux(key string) (Change, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lookupAux(key)
}

func (l *Log) lookupAux(key string) (Change, bool) {
	if c, ok := l.unapplied(key); ok {
		return c, !c.Deleted
	}
	c, ok := l.aux[key]
	return c, ok
}

// Durable returns the offsets that are in the log, by group, without pending changes.
func (l *Log) Durable() map[string]Entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.entries)
}

// DurableOffset returns an offset of group that no failover can lower, or 0 if it has none. l may be nil.
func (l *Log) DurableOffset(group string) topology.Offset {
	if l == nil {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	latest, _ := l.getLocked(group) // lower after a seek back
	return min(l.entries[group].Offset, latest.Offset)
}

// dropPassed drops the settled retries and the suspects that a new committed offset has passed. A seek
// or the group's deletion drops all of them, the hold and the failure counts. Of the retries that a seek
// does not repeat, a replay keeps all. Any seek keeps the requested redeliveries among them, because their
// dead letters are closed. The caller holds mu.
func (l *Log) dropPassed(group string, c *Change) {
	rs := l.retries[group]
	all := c.Deleted || c.Reason == BySeek
	if all {
		l.dropHold(group)
		delete(l.failures, group)
		delete(l.missed, group)
	}
	if all || c.Offset >= l.suspects[group].end {
		delete(l.suspects, group)
	}
	if rs == nil || !all && rs.done == 0 {
		return
	}
	for _, o := range rs.sorted() {
		isPassed := o < c.Offset
		isSettled := isPassed && rs.byOffset[o].Done
		outlastsSeek := c.Replay || rs.byOffset[o].isRequested()
		isKept := isPassed && outlastsSeek && !c.Deleted
		if isSettled || (all && !isKept) {
			l.setRetry(group, o, nil)
		}
	}
}
