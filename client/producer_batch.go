package client

import (
	"sync"
	"time"
)

const (
	minPack    = 512         // bytes of records below which compression is not tried
	batchGrace = time.Second // a batch that waits takes no records that are younger than its first by more
	keepBuffer = 256 << 10   // a larger buffer is reused only if its batch filled a quarter of it
)

// batch is records of one partition that are stored together, in their order.
type batch struct {
	bytes    []byte // room for the header, then records
	done     []func(Receipt, error)
	count    int
	cost     int           // of its records, in the room of the producer
	born     time.Time     // of its first record
	ahead    time.Duration // to be added to our clock
	baseTime int64         // ms
	maxTime  int64
}

var batches = sync.Pool{New: func() any { return new(batch) }}

func newBatch(now time.Time, ahead time.Duration) *batch {
	b := batches.Get().(*batch)
	b.bytes = append(b.bytes[:0], make([]byte, batchHeader)...)
	b.born, b.ahead, b.baseTime = now, ahead, now.Add(ahead).UnixMilli()
	return b
}

// free gives the buffers of b to other batches.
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
	case now != b.born:
		ms = now.Add(b.ahead).UnixMilli()
	}
	if b.count == 0 || ms > b.maxTime {
		b.maxTime = ms
	}
	b.bytes = appendRecord(b.bytes, r, ms-b.baseTime, int64(b.count))
	b.done = append(b.done, done)
	b.count++
	b.cost += cost
}

// size is that of its records, before compression.
func (b *batch) size() int { return len(b.bytes) - batchHeader }

// sealed appends b to dst as it is sent, without its signature.
func (b *batch) sealed(dst []byte, compress *payoff) []byte {
	m := batchMeta{count: b.count, baseTime: b.baseTime, maxTime: b.maxTime}
	start, raw := len(dst), b.bytes[batchHeader:]
	if len(raw) >= minPack && compress.try() {
		dst = pack(append(dst, b.bytes[:batchHeader]...), raw)
		paid := len(dst)-start-batchHeader <= len(raw)-len(raw)/10
		compress.note(paid)
		if paid {
			seal(dst[start:], m, codecZstd)
			return dst
		}
		dst = dst[:start]
	}
	dst = append(dst, b.bytes...)
	seal(dst[start:], m, codecNone)
	return dst
}

// records are those of b. They alias it.
func (b *batch) records() []Record {
	seal(b.bytes, batchMeta{count: b.count, baseTime: b.baseTime, maxTime: b.maxTime}, codecNone)
	sign(b.bytes, -1, -1, -1)
	records, _, err := decodeBatch(b.bytes)
	if err != nil {
		panic("client: cannot decode a locally built batch: " + err.Error())
	}
	return records
}

// split makes two batches of b, which is used up. It has two records or more.
func (b *batch) split() []*batch {
	halves := []*batch{newBatch(b.born, b.ahead), newBatch(b.born, b.ahead)}
	for i, r := range b.records() {
		halves[min(1, 2*i/b.count)].add(&r, b.born, b.done[i], r.size()+recordCost)
	}
	b.free()
	return halves
}

// payoff remembers whether compression pays for the records of a topic. After some batches for which it did not it is tried
// only now and then, until it pays again. nil never tries.
type payoff struct {
	mu     sync.Mutex
	misses int // tries in a row that did not pay
	skip   int // batches to let pass
}

const (
	payoffMisses = 4
	payoffPause  = 64
)

func (p *payoff) try() bool {
	if p == nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.skip > 0 {
		p.skip--
		return false
	}
	return true
}

func (p *payoff) note(paid bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if paid {
		p.misses = 0
		return
	}
	if p.misses++; p.misses >= payoffMisses {
		p.skip = payoffPause
	}
}
