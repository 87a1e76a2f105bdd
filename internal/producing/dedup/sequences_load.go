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

// ensureLoaded reports whether the log's tail is loaded for gen. If not, it starts loading, and the
// caller retries. p.mu must be held.
func (p *Sequences) ensureLoaded(log topology.LogID, t *producerTable, gen topology.GenerationID) bool {
	if t.loadedFor == gen.Version {
		return true
	}
	if !t.reading {
		t.reading = p.start(func(ctx context.Context) { p.load(ctx, log, t, gen) })
	}
	return false
}

// observed reports whether Appended saw every batch in a range, as on a follower that became
// leader.
func (p *Sequences) observed(t *producerTable, begin, end topology.Offset) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return t.from <= begin && t.to >= end
}

// load scans the tail of a log into t.
func (p *Sequences) load(ctx context.Context, log topology.LogID, t *producerTable, gen topology.GenerationID) {
	begin, end, err := p.tail(log)
	var heads []recordbatch.Header
	if err == nil && !p.observed(t, begin, end) {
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
		p.touch(t, h.ProducerID).merge(h)
	}
	t.loadedFor = gen.Version
}

// merge inserts a batch from the log into the history, in sequence order.
func (pr *producer) merge(h recordbatch.Header) {
	c := BatchOf(h)
	if c.Epoch != pr.epoch || len(pr.batches) == 0 {
		pr.observe(c, h)
		return
	}
	i := len(pr.batches)
	for i > 0 && !isAfter(c.Sequence, pr.batches[i-1].seq) {
		if i--; pr.batches[i].seq == c.Sequence {
			pr.observe(c, h)
			return
		}
	}
	pr.batches = slices.Insert(pr.batches, i, StoredBatch{seq: c.Sequence, records: c.Records, digest: c.digest, added: pr.seen, stored: true, Base: h.BaseOffset, Version: h.Version})
	pr.trim()
	last := &pr.batches[len(pr.batches)-1]
	pr.next = nextSequence(last.seq, last.records)
}

// tailBytes is the least amount of log that is scanned, regardless of age. It covers client retries
// after a long outage.
const tailBytes = 32 << 20

// tail returns the offsets that must be known before a batch is declared new: the last producerTail
// by the leaders' clocks, and at least tailBytes. It includes batches above the high watermark.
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
	// A new leader may lack the end of its predecessor's writes (P2). The scan must include it.
	return max(tailFrom(from, info.End), info.Start), max(info.End, led), nil
}

// readTail returns the headers of the batches with a producer ID in a range, oldest first.
func (p *Sequences) readTail(ctx context.Context, log topology.LogID, next, to topology.Offset) ([]recordbatch.Header, error) {
	var heads []recordbatch.Header
	var buf []byte
	for {
		if next = skipLost(p.logs, log, next); next >= to {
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
				return nil, topology.ErrUnavailable // a gap is being repaired (P6)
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
