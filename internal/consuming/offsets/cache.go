package offsets

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Key prefixes of the offset cache in the local database:
//
//	p/ | topic id:16 | partition:4                    value: applied:8, the first uncached offset of the log
//	p/ | topic id:16 | partition:4 | name of a group  value: its committed offset, as in the log
//	r/ | topic id:16 | partition:4 | other key        value: a retry or settings (retry.go)
//
// The topic id is that of the consumed topic. Integers are big-endian. Group names are never empty,
// so the first key is unambiguous. A partition's entries and applied offset change in one
// transaction. They may lag the log by one save interval, and Load replays the difference.
//
// Bit 62 of applied marks the r/ keys as current. A partition that is stored without it may lack
// some, so its state is rebuilt from the log.
const (
	CachePrefix = "p/"
	AuxPrefix   = "r/"
)

// withAux marks an applied offset that also covers the r/ entries.
const withAux = 1 << 62

func topicPrefix(prefix string, topic uuid.UUID) []byte { return append([]byte(prefix), topic[:]...) }

// CacheKey returns the database key for an entry of log. An empty key selects the applied offset.
func CacheKey(log topology.LogID, key string) []byte {
	prefix := CachePrefix
	if !isGroupKey(key) {
		prefix = AuxPrefix
	}
	return append(logPrefix(prefix, log), key...)
}

func logPrefix(prefix string, log topology.LogID) []byte {
	return binary.BigEndian.AppendUint32(topicPrefix(prefix, log.Topic), uint32(log.Partition))
}

// parseCacheKey is the inverse of CacheKey for both prefixes.
func parseCacheKey(key []byte) (log topology.LogID, group string, ok bool) {
	const head = len(CachePrefix) + 16 + 4
	if len(key) < head || string(key[:len(CachePrefix)]) != CachePrefix && string(key[:len(AuxPrefix)]) != AuxPrefix {
		return topology.LogID{}, "", false
	}
	copy(log.Topic[:], key[len(CachePrefix):])
	log.Partition = topology.Partition(binary.BigEndian.Uint32(key[head-4:]))
	return log, string(key[head:]), true
}

// parseApplied is the inverse of delta.appliedValue. whole reports whether withAux is set.
func parseApplied(value []byte) (at topology.Offset, whole, ok bool) {
	if len(value) != 8 || value[0]&0x80 != 0 {
		return 0, false, false
	}
	v := binary.BigEndian.Uint64(value)
	return topology.Offset(v &^ withAux), v&withAux != 0, true
}

var errCorruptCache = errors.New("corrupt offset cache in the local database")

// readCache fills l from the local database.
func (s *Store) readCache(l *Log) error {
	err := s.cfg.KV.Scan(logPrefix(CachePrefix, l.Source), func(key, value []byte) error {
		log, group, ok := parseCacheKey(key)
		switch {
		case !ok || log != l.Source:
			return fmt.Errorf("%w: key %x", errCorruptCache, key)
		case group == "":
			at, whole, ok := parseApplied(value)
			if !ok {
				return fmt.Errorf("%w: applied offset of %x", errCorruptCache, key)
			}
			if whole {
				l.saved, l.applied = at, at
			}
			return nil
		}
		p, err := DecodeEntry(value)
		if err != nil {
			return fmt.Errorf("%w: key %x: %w", errCorruptCache, key, err)
		}
		l.entries[group] = p
		return nil
	})
	if err != nil {
		return err
	}
	return s.cfg.KV.Scan(logPrefix(AuxPrefix, l.Source), func(key, value []byte) error {
		log, k, ok := parseCacheKey(key)
		if !ok || log != l.Source {
			return fmt.Errorf("%w: key %x", errCorruptCache, key)
		}
		c, err := parseChange(k, value)
		if err != nil {
			return fmt.Errorf("%w: key %x: %w", errCorruptCache, key, err)
		}
		l.aux[k] = c
		if group, offset, ok := parseRetryKey(k); ok {
			l.indexRetry(group, offset, c.retry)
		}
		return nil
	})
}

// SaveCache writes changed entries to the local database. It does not fsync, because the cache can
// be rebuilt from the logs.
func (s *Store) SaveCache() error {
	s.saveMu.Lock()
	defer s.saveMu.Unlock()
	s.mu.Lock()
	logs := slices.Collect(maps.Keys(s.unsaved))
	clear(s.unsaved)
	s.mu.Unlock()
	t := transaction{kv: s.cfg.KV}
	for _, l := range logs {
		if _, ok := s.cfg.Topics.ByID(l.Source.Topic); !ok {
			continue // the topic was deleted
		}
		if d, ok := l.takeDelta(); ok {
			t.add(d)
		}
	}
	t.commit()
	if t.err == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range logs {
		s.unsaved[l] = struct{}{}
	}
	return fmt.Errorf("save offset cache: %w", t.err)
}

// Limits for one transaction, well below those of the local database.
const (
	transactionKeys  = 400
	transactionBytes = 64 << 10
)

// transaction batches deltas into database transactions. It writes nothing after an error.
type transaction struct {
	kv     KV
	deltas []delta
	keys   int
	bytes  int
	err    error
}

func (t *transaction) add(d delta) {
	if d.bytes > transactionBytes || len(d.changes) > transactionKeys {
		t.addLarge(d)
		return
	}
	if t.keys+len(d.changes)+1 > transactionKeys || t.bytes+d.bytes > transactionBytes {
		t.commit()
	}
	t.deltas = append(t.deltas, d)
	t.keys += len(d.changes) + 1
	t.bytes += d.bytes
}

func (t *transaction) commit() {
	if t.err == nil && len(t.deltas) > 0 {
		t.err = t.kv.Update(false, func(put func(key, value []byte), del func(key []byte)) {
			for _, d := range t.deltas {
				for g, c := range d.changes {
					d.store(g, c, put, del)
				}
				put(CacheKey(d.log.Source, ""), d.appliedValue())
			}
		})
	}
	for _, d := range t.deltas {
		d.log.savedDelta(d, t.err == nil)
	}
	t.deltas, t.keys, t.bytes = t.deltas[:0], 0, 0
}

// addLarge stores a delta in several transactions. The applied offset is absent in between, so a
// crash forces a rebuild from the log.
func (t *transaction) addLarge(d delta) {
	t.commit()
	update := func(fn func(put func(key, value []byte), del func(key []byte))) {
		if t.err == nil {
			t.err = t.kv.Update(false, fn)
		}
	}
	update(func(_ func(key, value []byte), del func(key []byte)) { del(CacheKey(d.log.Source, "")) })
	const part = transactionBytes / maxEntryBytes
	for groups := range slices.Chunk(slices.Sorted(maps.Keys(d.changes)), part) {
		update(func(put func(key, value []byte), del func(key []byte)) {
			for _, g := range groups {
				d.store(g, d.changes[g], put, del)
			}
		})
	}
	update(func(put func(key, value []byte), _ func(key []byte)) {
		put(CacheKey(d.log.Source, ""), d.appliedValue())
	})
	d.log.savedDelta(d, t.err == nil)
}

// Estimated bytes per entry: without its key and strings, and the maximum with them.
const (
	entryOverhead = 96
	maxEntryBytes = entryOverhead + 2*255 + core.MaxNackReason
)

// bytes estimates the stored size of c without its key.
func (c *Change) bytes() int {
	n := entryOverhead + len(c.Member) + len(c.Settings)
	if c.retry != nil {
		n += len(c.retry.Reason)
	}
	return n
}

// delta holds the changes of a Log that are not yet cached.
type delta struct {
	log     *Log
	changes map[string]Change
	applied topology.Offset
	bytes   int // estimated size of changes
}

func (d delta) appliedValue() []byte {
	return binary.BigEndian.AppendUint64(nil, uint64(d.applied)|withAux)
}

func (d delta) store(group string, c Change, put func(key, value []byte), del func(key []byte)) {
	if c.Deleted {
		del(CacheKey(d.log.Source, group))
	} else {
		put(CacheKey(d.log.Source, group), c.value())
	}
}

func (l *Log) takeDelta() (delta, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.retired != nil || l.applied == l.saved && len(l.unsaved) == 0 {
		return delta{}, false
	}
	d := delta{log: l, changes: make(map[string]Change, len(l.unsaved)), applied: l.applied}
	for g := range l.unsaved {
		p, ok := l.entries[g]
		c := Change{Entry: p, Deleted: !ok}
		if !isGroupKey(g) {
			if c, ok = l.aux[g]; !ok {
				c.Deleted = true
			}
		}
		d.changes[g] = c
		d.bytes += len(g) + c.bytes()
	}
	l.unsaved = nil
	return d, true
}

func (l *Log) savedDelta(d delta, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if ok {
		l.saved = d.applied
		return
	}
	if l.unsaved == nil {
		l.unsaved = map[string]struct{}{}
	}
	for g := range d.changes {
		l.unsaved[g] = struct{}{}
	}
}

// DeletePrefix removes all entries below prefix.
func (s *Store) DeletePrefix(prefix []byte) error {
	var keys [][]byte
	err := s.cfg.KV.Scan(prefix, func(key, _ []byte) error {
		keys = append(keys, slices.Clone(key))
		return nil
	})
	if err != nil {
		return fmt.Errorf("scan keys with prefix %q: %w", prefix, err)
	}
	for part := range slices.Chunk(keys, 1000) {
		err := s.cfg.KV.Update(false, func(_ func(key, value []byte), del func(key []byte)) {
			for _, k := range part {
				del(k)
			}
		})
		if err != nil {
			return fmt.Errorf("delete keys with prefix %q: %w", prefix, err)
		}
	}
	return nil
}
