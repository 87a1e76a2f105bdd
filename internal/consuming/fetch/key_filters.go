package fetch

import (
	"context"
	"math"
	"slices"
	"sort"
	"sync"
	"time"
	"unsafe"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// KeyFilters caches which keys the committed offsets of logs may have, as one Bloom filter for each
// stretch of a log. Only reads by key add to it; see keyReader. It is safe for concurrent use.
//
// Invariant: a stretch's filter has the terms of every record that a read of its offsets returns.
// Retention and compaction only remove records, truncation stops at the high watermark, and a
// re-created topic has other logs. Committed offsets get other records only if a majority has lost
// them, and then in a new generation. So a log's filters are dropped when its version changes.
type KeyFilters struct {
	limit int // stretches; each reader that is adding may exceed it by one read's worth

	mu        sync.Mutex
	logs      map[topology.LogID]*logFilters // none is empty
	stretches int                            // of all logs
	claims    map[logOffset]context.Context  // see claim
}

type logFilters struct {
	version   topology.Version
	used      time.Time
	stretches []*stretch // ascending and disjoint
}

type logOffset struct {
	log    topology.LogID
	offset topology.Offset
}

// keyTerm is a term of a record's key; see search.RecordTerms.
type keyTerm struct {
	offset topology.Offset
	size   int // of the record
	hash   uint64
}

const (
	// idleTime is how long unused filters keep their share of the cache.
	idleTime = 10 * time.Minute
	// claimTime is how long one reader can keep others waiting.
	claimTime = 250 * time.Millisecond

	stretchMemory = int64(unsafe.Sizeof(stretch{}))
)

func newKeyFilters(bytes int64) *KeyFilters {
	return &KeyFilters{
		limit:  int(max(1, bytes/stretchMemory)),
		logs:   map[topology.LogID]*logFilters{},
		claims: map[logOffset]context.Context{},
	}
}

// Bytes returns the memory of the filters.
func (f *KeyFilters) Bytes() int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return int64(f.stretches) * stretchMemory
}

// skipped is the leading part of a range that lacks the wanted terms. It may be empty.
type skipped struct {
	to        topology.Offset
	records   int64 // an estimate if offsets have gaps
	isCovered bool  // a filter covers the first offset of the range

	stretchEnd topology.Offset // of the stretch at to, if that may have a wanted term
}

// skip returns how much of a range a reader may skip. It also drops the filters that info outdates.
func (f *KeyFilters) skip(log topology.LogID, info data.LogInfo, within data.OffsetRange, wanted []uint64) skipped {
	f.mu.Lock()
	defer f.mu.Unlock()
	result := skipped{to: within.From}
	l := f.logs[log]
	if l == nil {
		return result
	}
	if l.version == info.Version {
		f.dropFirst(log, l.search(info.Start))
	} else {
		f.dropFirst(log, len(l.stretches))
	}
	l.used = time.Now()
	for _, s := range l.stretches[l.search(within.From):] {
		if s.from > result.to || result.to == within.To {
			break
		}
		result.isCovered = true
		if slices.ContainsFunc(wanted, s.mayHave) {
			result.stretchEnd = s.to
			break
		}
		to := min(s.to, within.To)
		share := float64(to-result.to) / float64(s.to-s.from)
		result.records += int64(math.Round(share * float64(s.records)))
		result.to = to
	}
	return result
}

// search returns the first stretch that ends after an offset, or the number of stretches.
func (l *logFilters) search(offset topology.Offset) int {
	return sort.Search(len(l.stretches), func(i int) bool { return l.stretches[i].to > offset })
}

// claim lets one reader at a time learn the keys at an offset, which then calls done. If another
// reader is doing so, claim waits until that is done, is canceled or has used up its claimTime.
func (f *KeyFilters) claim(ctx context.Context, log topology.LogID, offset topology.Offset) (done func()) {
	at := logOffset{log, offset}
	f.mu.Lock()
	if other := f.claims[at]; other != nil && other.Err() == nil {
		f.mu.Unlock()
		select {
		case <-other.Done():
		case <-ctx.Done():
		}
		return func() {}
	}
	own, cancel := context.WithTimeout(ctx, claimTime)
	f.claims[at] = own
	f.mu.Unlock()
	return func() {
		cancel()
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.claims[at] == own {
			delete(f.claims, at)
		}
	}
}

// add covers a range that was read at the given version of its log. terms are those of all its records,
// ascending by offset. add stops at the first offset that is covered, and reports whether there was none.
func (f *KeyFilters) add(log topology.LogID, version topology.Version, r data.OffsetRange, terms []keyTerm) bool {
	if r.From >= r.To {
		return true
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	l := f.logs[log]
	if l == nil {
		l = &logFilters{version: version, used: time.Now()}
		f.logs[log] = l
	}
	i, to := l.search(r.From), r.To
	if i < len(l.stretches) {
		to = min(to, l.stretches[i].from)
	}
	if l.version != version || to <= r.From {
		return false
	}
	begin := func(from topology.Offset) {
		l.stretches = slices.Insert(l.stretches, i, &stretch{from: from, to: from})
		f.stretches++
		i++
	}
	if i == 0 || l.stretches[i-1].to < r.From {
		begin(r.From)
	}
	for _, term := range terms {
		if term.offset >= to {
			break
		}
		last := l.stretches[i-1]
		isNextRecord := term.offset >= last.to
		if isNextRecord && last.isFull() {
			begin(last.to)
		}
		l.stretches[i-1].add(term)
	}
	l.stretches[i-1].to = to
	return to == r.To
}

// evict frees space if the cache is full. An idle log gives way first, and otherwise the one with the most
// filters, so one long search does not displace the other logs. The oldest records go first.
func (f *KeyFilters) evict() {
	f.mu.Lock()
	defer f.mu.Unlock()
	idleSince := time.Now().Add(-idleTime)
	for f.stretches >= f.limit {
		var largest topology.LogID
		most := 0
		for log, l := range f.logs {
			if l.used.Before(idleSince) {
				f.dropFirst(log, len(l.stretches))
			} else if len(l.stretches) > most {
				largest, most = log, len(l.stretches)
			}
		}
		if f.stretches >= f.limit {
			f.dropFirst(largest, 1+most/16)
		}
	}
}

func (f *KeyFilters) forgetTopic(topic uuid.UUID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for log, l := range f.logs {
		if log.Topic == topic {
			f.dropFirst(log, len(l.stretches))
		}
	}
}

// dropFirst drops the first n stretches of a log. The caller holds mu.
func (f *KeyFilters) dropFirst(log topology.LogID, n int) {
	l := f.logs[log]
	clear(l.stretches[:n])
	l.stretches = l.stretches[n:]
	f.stretches -= n
	if len(l.stretches) == 0 {
		delete(f.logs, log)
	}
}
