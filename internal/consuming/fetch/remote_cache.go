package fetch

import (
	"sync"

	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/topology"
)

// maxCachedRanges is how many pieces of other replicas are kept at most.
const maxCachedRanges = 16

// remoteCache are what was fetched last from other replicas and not used at once: the next poll does not fetch it again. Chunks below
// the high watermark stay as they are, so a piece is never wrong.
type remoteCache struct {
	mu   sync.Mutex
	list []*cachedRange // under mu: the one that was used last at the end
}

// cachedRange is a run of chunks in memory of its own, which nobody changes.
type cachedRange struct {
	log     topology.LogID
	batches []data.Chunk // each begins where the one before ends
}

// keep keeps a copy of those of chunks that hold records from an offset on, in place of what was kept there. A piece that is large
// for its chunk, which is fetched whole, is not kept.
func (p *remoteCache) keep(log topology.LogID, from topology.Offset, chunks []data.Chunk) {
	for len(chunks) > 0 && chunks[0].Header.Next() <= from {
		chunks = chunks[1:]
	}
	size := 0
	for i := range chunks {
		if i > 0 && chunks[i].Header.BaseOffset != chunks[i-1].Header.Next() {
			chunks = chunks[:i]
			break
		}
		size += len(chunks[i].Bytes)
	}
	if size == 0 || size > 2*ReadBytes {
		return
	}
	b, list := make([]byte, 0, size), make([]data.Chunk, len(chunks))
	for i := range chunks {
		at := len(b)
		b = append(b, chunks[i].Bytes...)
		list[i] = data.Chunk{Header: chunks[i].Header, Bytes: b[at:len(b):len(b)]}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if i := p.find(log, from); i >= 0 {
		p.list = append(p.list[:i], p.list[i+1:]...)
	}
	if len(p.list) >= maxCachedRanges {
		p.list = append(p.list[:0], p.list[1:]...)
	}
	p.list = append(p.list, &cachedRange{log: log, batches: list})
}

// find is the index of the piece that holds an offset, -1 if there is none. The caller holds mu.
func (p *remoteCache) find(log topology.LogID, at topology.Offset) int {
	for i, k := range p.list {
		if k.log == log && k.batches[0].Header.BaseOffset <= at && at < k.batches[len(k.batches)-1].Header.Next() {
			return i
		}
	}
	return -1
}

// read gives the chunks from an offset on, below to, as many as fit into maxBytes and at least one; none if they are not kept.
func (p *remoteCache) read(log topology.LogID, from, to topology.Offset, maxBytes int) (r data.ReadResult) {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := p.find(log, from)
	if i < 0 {
		return r
	}
	k := p.list[i]
	p.list = append(append(p.list[:i], p.list[i+1:]...), k)
	first := 0
	for k.batches[first].Header.Next() <= from {
		first++
	}
	r.Chunks = fit(k.batches[first:], to, maxBytes)
	if n := len(r.Chunks); n > 0 {
		r.Next = r.Chunks[n-1].Header.Next()
	}
	return r
}

// fit is as many of chunks, below to, as fit into maxBytes, and at least one.
func fit(chunks []data.Chunk, to topology.Offset, maxBytes int) []data.Chunk {
	size := 0
	for i := range chunks {
		if size += len(chunks[i].Bytes); chunks[i].Header.BaseOffset >= to || i > 0 && size > maxBytes {
			return chunks[:i:i]
		}
	}
	return chunks
}
