package fetch

import (
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

const (
	maxCachedRanges = 16
	maxCachedAge    = 10 * time.Second
)

// remoteCache is an LRU cache of batches fetched from other replicas but not yet delivered.
// Entries expire, because compaction may delete their records.
type remoteCache struct {
	mu   sync.Mutex
	list []*cachedRange // under mu; most recently used last
}

// cachedRange is an immutable copy of a run of batches.
type cachedRange struct {
	log     topology.LogID
	batches []data.Batch // contiguous
	added   time.Time
}

// keep caches a copy of the contiguous batches starting at from, replacing any entry that contains
// that offset. It ignores oversized runs.
func (p *remoteCache) keep(log topology.LogID, from topology.Offset, batches []data.Batch) {
	for len(batches) > 0 && batches[0].Header.Next() <= from {
		batches = batches[1:]
	}
	size := 0
	for i := range batches {
		if i > 0 && batches[i].Header.BaseOffset != batches[i-1].Header.Next() {
			batches = batches[:i]
			break
		}
		size += len(batches[i].Bytes)
	}
	if size == 0 || size > 2*ReadBytes {
		return
	}
	b, list := make([]byte, 0, size), make([]data.Batch, len(batches))
	for i := range batches {
		at := len(b)
		b = append(b, batches[i].Bytes...)
		list[i] = data.Batch{Header: batches[i].Header, Bytes: b[at:len(b):len(b)]}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if i := p.find(log, from); i >= 0 {
		p.list = append(p.list[:i], p.list[i+1:]...)
	}
	if len(p.list) >= maxCachedRanges {
		p.list = append(p.list[:0], p.list[1:]...)
	}
	p.list = append(p.list, &cachedRange{log: log, batches: list, added: time.Now()})
}

// find returns the index of the entry that contains at, or -1. The caller holds mu.
func (p *remoteCache) find(log topology.LogID, at topology.Offset) int {
	return slices.IndexFunc(p.list, func(k *cachedRange) bool {
		return k.log == log && k.batches[0].Header.BaseOffset <= at && at < k.batches[len(k.batches)-1].Header.Next()
	})
}

// read returns cached batches in [from, to), limited as by fit. A miss returns none.
func (p *remoteCache) read(log topology.LogID, from, to topology.Offset, maxBytes int) (r data.ReadResult) {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := p.find(log, from)
	if i < 0 || time.Since(p.list[i].added) > maxCachedAge {
		return r
	}
	k := p.list[i]
	p.list = append(append(p.list[:i], p.list[i+1:]...), k)
	first := 0
	for k.batches[first].Header.Next() <= from {
		first++
	}
	r.Batches = fit(k.batches[first:], to, maxBytes)
	if n := len(r.Batches); n > 0 {
		r.Next = r.Batches[n-1].Header.Next()
	}
	return r
}

// fit returns the batches that start below to and fit in maxBytes. The first may exceed maxBytes.
func fit(batches []data.Batch, to topology.Offset, maxBytes int) []data.Batch {
	size := 0
	for i := range batches {
		if size += len(batches[i].Bytes); batches[i].Header.BaseOffset >= to || i > 0 && size > maxBytes {
			return batches[:i:i]
		}
	}
	return batches
}
