package client

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	minCompressBytes = 512         // smaller batches are not compressed
	maxBatchSpan     = time.Second // longest time between a batch's first and last record, unless Linger is longer
	keepBuffer       = 256 << 10   // a larger buffer is reused only if its batch filled a quarter of it
)

// batch holds encoded records of one partition, in send order.
type batch struct {
	batchMeta
	bytes     []byte // space for the header, then the records
	done      []func(Receipt, error)
	cost      int           // buffer space that its records hold
	created   time.Time     // when its first record was added
	clockSkew time.Duration // added to the local clock for default timestamps
}

var batches = sync.Pool{New: func() any { return new(batch) }}

func newBatch(now time.Time, skew time.Duration) *batch {
	b := batches.Get().(*batch)
	b.bytes = append(b.bytes[:0], make([]byte, batchHeaderSize)...)
	b.created, b.clockSkew, b.baseTime = now, skew, now.Add(skew).UnixMilli()
	return b
}

// free returns b to the pool.
func (b *batch) free() {
	if cap(b.bytes) > max(keepBuffer, 4*len(b.bytes)) {
		return
	}
	clear(b.done)
	*b = batch{bytes: b.bytes[:0], done: b.done[:0]}
	batches.Put(b)
}

func (b *batch) add(r *Record, now time.Time, done func(Receipt, error), cost int) {
	ms := b.baseTime
	switch {
	case !r.Timestamp.IsZero():
		ms = r.Timestamp.UnixMilli()
	case now != b.created:
		ms = now.Add(b.clockSkew).UnixMilli()
	}
	if b.count == 0 || ms > b.maxTime {
		b.maxTime = ms
	}
	b.bytes = appendRecord(b.bytes, r, ms-b.baseTime, int64(b.count))
	b.done = append(b.done, done)
	b.count++
	b.cost += cost
}

// size returns the bytes of the records before compression.
func (b *batch) size() int { return len(b.bytes) - batchHeaderSize }

// encode appends the wire encoding of b to dst. The caller then sets the fields of writeProducer.
func (b *batch) encode(dst []byte, stats *compressionStats) []byte {
	start, raw := len(dst), b.bytes[batchHeaderSize:]
	if len(raw) >= minCompressBytes && stats.try() {
		dst = compress(append(dst, b.bytes[:batchHeaderSize]...), raw)
		effective := len(dst)-start-batchHeaderSize <= len(raw)-len(raw)/10
		stats.observe(effective)
		if effective {
			writeHeader(dst[start:], b.batchMeta, codecZstd)
			return dst
		}
		dst = dst[:start]
	}
	dst = append(dst, b.bytes...)
	writeHeader(dst[start:], b.batchMeta, codecNone)
	return dst
}

// records decodes the records of b, which alias it.
func (b *batch) records() []Record {
	writeHeader(b.bytes, b.batchMeta, codecNone)
	writeProducer(b.bytes, -1, -1, -1)
	records, _, err := decodeBatch(b.bytes)
	if err != nil {
		panic("client: cannot decode a locally built batch: " + err.Error())
	}
	return records
}

// split divides b, which must have at least two records, into two batches, and frees it.
func (b *batch) split() []*batch {
	halves := []*batch{newBatch(b.created, b.clockSkew), newBatch(b.created, b.clockSkew)}
	for i, r := range b.records() {
		halves[min(1, 2*i/b.count)].add(&r, b.created, b.done[i], r.size()+recordCost)
	}
	b.free()
	return halves
}

// compressionStats tracks whether a topic's records compress well. After several batches that did
// not, compression is tried only occasionally until one does. A nil value never compresses.
type compressionStats struct {
	misses atomic.Int64 // consecutive batches that did not compress well
	skip   atomic.Int64 // batches to send uncompressed before the next try, if positive
}

const (
	maxCompressionMisses = 4
	compressionBackoff   = 64
)

func (p *compressionStats) try() bool {
	if p == nil {
		return false
	}
	left := p.skip.Add(-1)
	return left < 0
}

func (p *compressionStats) observe(effective bool) {
	if effective {
		p.misses.Store(0)
		return
	}
	misses := p.misses.Add(1)
	if misses >= maxCompressionMisses {
		p.skip.Store(compressionBackoff)
	}
}
