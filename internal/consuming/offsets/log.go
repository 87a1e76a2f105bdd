package offsets

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// Log is the view of one positions log, and the changes that are to be written to it. Only the leader of the
// partition writes to the log, one call at a time.
type Log struct {
	id         topology.LogID // of the positions log
	Source     topology.LogID // the log that it keeps positions of
	partitions int            // partitions of the topic
	start      token.Token    // of the partition
	version    topology.Version

	mu      sync.Mutex
	retired error               // not nil when it is out of use: the topic or the leadership is gone
	entries map[string]Entry    // by group: a function of the log below applied
	aux     map[string]Change   // what else the log holds, by key; a function of the log below applied too
	applied topology.Offset     // <= high watermark of the log
	pending map[string]Change   // newer than view and current
	seq     uint64              // numbers the changes
	current *attempt            // the write in flight
	unsaved map[string]struct{} // keys whose entry in the local database is older than view and kept
	saved   topology.Offset     // applied as the local database has it; -1 when it has nothing
	retries map[string]*retries // by group: kept with all that is newer; nil when there are none

	suspects      map[string]suspectRange // by group; not stored
	expiringBelow atomic.Int64            // retention is waiting to remove the records below this offset
	expiringAt    atomic.Int64            // when it last asked, ms since the epoch
}

// Change is a new position of a group, or its end; or the same of a retry or of settings, as the key says (retry.go).
type Change struct {
	Entry
	retry    *Retry
	Settings []byte // as stored
	Deleted  bool   // there is none any more
}

// value is the stored form of c, which is not gone.
func (c *Change) value() []byte {
	switch {
	case c.retry != nil:
		return appendRetry(nil, c.retry)
	case c.Settings != nil:
		return c.Settings
	}
	return AppendEntry(nil, c.Entry)
}

// parseChange reads what the record of a positions log with that key and value says; a null value is the end of what was there.
func parseChange(key string, value []byte) (Change, error) {
	if value == nil {
		return Change{Deleted: true}, nil
	}
	switch _, offset, isRetry := parseRetryKey(key); {
	case isRetry:
		r, err := decodeRetry(value)
		r.Offset = offset
		return Change{retry: &r}, err
	case strings.HasSuffix(key, SettingsSuffix) && isGroupKey(key[:len(key)-1]):
		_, err := decodeSettings(value)
		return Change{Settings: slices.Clone(value)}, err
	}
	p, err := DecodeEntry(value)
	return Change{Entry: p}, err
}

func newLog(t topology.Topic, p topology.Partition, under topology.Version) *Log {
	of := t.Log(p)
	return &Log{
		id: of.Positions(), Source: of, partitions: t.Partitions, start: t.PartitionToken(p), version: under, saved: -1,
		entries: map[string]Entry{}, aux: map[string]Change{}, suspects: map[string]suspectRange{},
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

// getLocked is position for a caller that holds mu.
func (l *Log) getLocked(group string) (Entry, bool) {
	if c, ok := l.pending[group]; ok {
		return c.Entry, !c.Deleted
	}
	if l.current != nil {
		if c, ok := l.current.changes[group]; ok {
			return c.Entry, !c.Deleted
		}
	}
	p, ok := l.entries[group]
	return p, ok
}

// Entries is groups, or only one of them unless group is empty.
func (l *Log) Entries(group string) map[string]Entry {
	if group == "" {
		return l.groups()
	}
	if p, ok := l.Get(group); ok {
		return map[string]Entry{group: p}
	}
	return nil
}

// groups lists the groups with a position.
func (l *Log) groups() map[string]Entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := maps.Clone(l.entries)
	overlay := func(changes map[string]Change) {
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
	if l.current != nil {
		overlay(l.current.changes)
	}
	overlay(l.pending)
	return all
}

// set makes a change to a position, or to settings. A position remembers when its group had nothing to read last.
func (l *Log) set(key string, c Change) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.retired != nil {
		return
	}
	if l.pending == nil {
		l.pending = map[string]Change{}
	}
	if c.End > 0 {
		if c.CaughtUp = c.Timestamp; c.Offset < c.End {
			before, _ := l.getLocked(key)
			c.CaughtUp = before.CaughtUp
		}
	}
	l.pending[key] = c
	l.seq++
	l.dropPassed(key, &c)
}

// HasPending reports whether l has changes to flush.
func (l *Log) HasPending() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.pending) > 0 && l.retired == nil
}

// IsDeleted tells whether the topic is gone, and with it what there was to commit.
func (l *Log) IsDeleted() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return errors.Is(l.retired, topology.ErrUnknownTopic)
}

// retire makes l refuse what comes, with why, and waits for the write in flight.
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

// apply takes one record of the log into the view. The caller holds mu, or is the only one to know l.
func (l *Log) apply(key string, c Change) {
	switch {
	case isGroupKey(key) && c.Deleted:
		delete(l.entries, key)
	case isGroupKey(key):
		l.entries[key] = c.Entry
	case c.Deleted:
		delete(l.aux, key)
	default:
		l.aux[key] = c
	}
	if group, offset, ok := parseRetryKey(key); ok && !l.isNewer(key) {
		l.indexRetry(group, offset, c.retry)
	}
	if l.unsaved == nil {
		l.unsaved = map[string]struct{}{}
	}
	l.unsaved[key] = struct{}{}
}

// isNewer tells whether there is a change of key that the view lacks. The caller holds mu, or is the only one to know l.
func (l *Log) isNewer(key string) bool {
	_, waits := l.pending[key]
	if l.current != nil && !waits {
		_, waits = l.current.changes[key]
	}
	return waits
}

// LookupAux is what the log holds under a key that is not that of a position, or will.
func (l *Log) LookupAux(key string) (Change, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c, ok := l.pending[key]; ok {
		return c, !c.Deleted
	}
	if l.current != nil {
		if c, ok := l.current.changes[key]; ok {
			return c, !c.Deleted
		}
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

// dropPassed drops the settled retries and the suspects that a new committed offset has passed. A seek
// or the group's deletion drops all of them. The caller holds mu.
func (l *Log) dropPassed(group string, c *Change) {
	rs := l.retries[group]
	all := c.Deleted || c.Reason == BySeek
	if all || c.Offset >= l.suspects[group].end {
		delete(l.suspects, group)
	}
	if rs == nil || !all && rs.done == 0 {
		return
	}
	for _, o := range rs.sorted() {
		if all || rs.byOffset[o].Done && o < c.Offset {
			l.setRetry(group, o, nil)
		}
	}
}
