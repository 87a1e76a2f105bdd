package dedup

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// isWhole tells whether all is known that the log can tell of earlier attempts. If not it has the tail of the log read:
// those who ask come again. p.mu is held.
func (p *Sequences) isWhole(log topology.LogID, t *producerTable, gen topology.GenerationID) bool {
	if t.whole == gen.Version {
		return true
	}
	if !t.reading {
		t.reading = p.start(func(ctx context.Context) { p.read(ctx, log, t, gen) })
	}
	return false
}

// saw tells whether a part of a log was written under the eyes of this process, as on a follower that takes over.
func (p *Sequences) saw(t *producerTable, begin, end topology.Offset) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return t.from <= begin && t.to >= end
}

// read reads the tail of a log for a table.
func (p *Sequences) read(ctx context.Context, log topology.LogID, t *producerTable, gen topology.GenerationID) {
	begin, end, err := p.tail(log)
	var heads []recordbatch.Header
	if err == nil && !p.saw(t, begin, end) {
		heads, err = p.readTail(ctx, log, begin, end)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	t.reading = false
	if err != nil {
		p.log.Debug().Err(err).Stringer("topic", log.Topic).Int32("partition", int32(log.Partition)).
			Msg("cannot load producer state from the log yet")
		return
	}
	for _, h := range heads {
		p.of(t, h.ProducerID).merge(h)
	}
	t.whole = gen.Version
}

// merge notes a chunk that was read from the log, in order with those that are known from elsewhere.
func (pr *producer) merge(h recordbatch.Header) {
	c := BatchOf(h)
	if c.Epoch != pr.epoch || len(pr.chunks) == 0 {
		pr.note(c, h)
		return
	}
	i := len(pr.chunks)
	for i > 0 && !beyond(c.Sequence, pr.chunks[i-1].seq) {
		if i--; pr.chunks[i].seq == c.Sequence {
			pr.note(c, h)
			return
		}
	}
	pr.chunks = slices.Insert(pr.chunks, i, StoredBatch{seq: c.Sequence, records: c.Records, digest: c.digest, noted: pr.seen, stored: true, Base: h.BaseOffset, Version: h.Version})
	pr.trim()
	last := &pr.chunks[len(pr.chunks)-1]
	pr.next = after(last.seq, last.records)
}

// tailBytes is how much of the end of a log belongs to its tail, however old it is: what clients try to write again after
// all brokers were away for a while.
const tailBytes = 32 << 20

// tail is where the tail of a log lies, which is to be known before a producer is told that a chunk is new: what was
// appended within the last minute, by the clocks of those who led, and the last tailBytes.
func (p *Sequences) tail(log topology.LogID) (begin, end topology.Offset, err error) {
	info := p.logs.Info(log)
	from, err := p.logs.OffsetForTime(log, time.Now().Add(-producerTail))
	if err != nil {
		return 0, 0, err
	}
	if n := info.End - info.Start; n > 0 && info.Bytes > 0 {
		from = min(from, info.End-topology.Offset(float64(n)*min(1, tailBytes/float64(info.Bytes))))
	}
	led, err := beginOf(p.logs, log)
	if err != nil {
		return 0, 0, err
	}
	// A leader may lack the end of what others wrote (P2): it is read once it is here.
	return max(tailFrom(from, info.End), info.Start), max(info.End, led), nil
}

// readTail is the headers of the signed chunks of a part of a log, oldest first.
func (p *Sequences) readTail(ctx context.Context, log topology.LogID, next, to topology.Offset) ([]recordbatch.Header, error) {
	var heads []recordbatch.Header
	var buf []byte
	for {
		if next = passLost(p.logs, log, next); next >= to {
			return heads, nil
		}
		var res data.ReadResult
		var err error
		res, buf, err = p.logs.ReadTo(log, next, to, scanBytes, buf)
		if err = errors.Join(err, ctx.Err()); err != nil {
			return nil, err
		}
		for i := range res.Chunks {
			h := &res.Chunks[i].Header
			if h.BaseOffset > next {
				return nil, topology.ErrUnavailable // a part is not here: it is being repaired (P6)
			}
			next = h.Next()
			if h.ProducerID > 0 {
				heads = append(heads, *h)
			}
		}
		if res.Next > next || len(res.Chunks) == 0 {
			return nil, topology.ErrUnavailable
		}
	}
}
