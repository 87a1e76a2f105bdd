package dedup

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/anycopy"
)

// tailBytes is the least amount that is scanned of a log without a snapshot, regardless of age.
const tailBytes = 32 << 20

// Load starts to load the state that Admit needs in gen. It returns a channel that closes when the
// attempt ends, or nil if there is nothing to wait for.
func (p *Sequences) Load(log topology.LogID, gen topology.Version) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t := p.table(log); !p.ensureLoaded(log, t, gen) {
		return t.loading
	}
	return nil
}

// ensureLoaded reports whether the state is loaded for gen. If not, it starts loading, and the
// caller retries. p.mu must be held.
func (p *Sequences) ensureLoaded(log topology.LogID, t *producerTable, gen topology.Version) bool {
	if t.loadedFor >= gen {
		return true
	}
	if t.loading == nil {
		l := &loader{logs: p.logs, log: log, from: t.from, to: t.to, cuts: t.cuts}
		if p.start(func(ctx context.Context) { p.load(ctx, l, t, gen) }) {
			t.loading = make(chan struct{})
		}
	}
	return false
}

// load runs l and merges its result into t, which has kept observing appends.
func (p *Sequences) load(ctx context.Context, l *loader, t *producerTable, gen topology.Version) {
	err := l.run(ctx)
	p.mu.Lock()
	defer p.mu.Unlock()
	close(t.loading)
	t.loading = nil
	if err != nil || t.cuts != l.cuts || t.from > l.end {
		p.log.WithLevel(p.retries.Fail()).Err(err).Stringer("log", l.log).Msg("cannot load producer state yet")
		return
	}
	for _, pr := range t.producers { // the snapshot supersedes what was observed below its end
		pr.batches = slices.DeleteFunc(pr.batches, func(s StoredBatch) bool { return s.stored && s.Base < l.state.End })
	}
	for _, b := range l.state.batches {
		p.touch(t, b.ProducerID, "").observe(b)
	}
	t.from, t.to, t.loadedFor = 0, max(t.to, l.end), gen
	t.blindBelow = max(t.blindBelow, l.state.BlindBelow)
	t.unsaved = max(t.unsaved, l.scanned)
}

// loader reads the producer state that a table lacks, without holding its lock.
type loader struct {
	logs     LogReader
	log      topology.LogID
	from, to topology.Offset // of the table when the load began
	cuts     int             // likewise

	state   producerSnapshot // the latest snapshot, extended by the scanned batches
	end     topology.Offset  // of the scan; may be above the high watermark
	scanned int64            // bytes
}

func (l *loader) run(ctx context.Context) error {
	led, err := beginOf(l.logs, l.log)
	if err != nil {
		return err
	}
	info := l.logs.Info(l.log)
	l.end = max(info.End, led) // a new leader may lack the end of its predecessor's writes (P2)
	if l.observed(0) {
		return nil
	}
	saved, _, err := l.logs.LatestSnapshot(ctx, l.log)
	if err != nil {
		return err
	}
	// Recovery from a lost majority can leave a log shorter than its snapshot.
	if s, err := decodeSnapshot(saved); err == nil && s.End <= l.end {
		l.state = s
		if s.End < info.Start && !l.observed(s.End) {
			l.state.BlindBelow = info.Start
		}
		return l.scan(ctx, max(s.End, info.Start))
	}

	// Without a snapshot, scan the last producerTail by the leaders' clocks, and at least tailBytes.
	begin, err := l.logs.OffsetForTime(l.log, time.Now().Add(-producerTail))
	if err != nil {
		return err
	}
	tail, err := tailStart(ctx, l.logs, l.log, info.Start, l.end, tailBytes)
	if err != nil {
		return err
	}
	begin = max(min(begin, tail), info.Start)
	l.state.BlindBelow = begin
	return l.scan(ctx, begin)
}

// observed reports whether the table has every batch from an offset on, as on a follower that
// became leader.
func (l *loader) observed(begin topology.Offset) bool { return l.from <= begin && l.to >= l.end }

// scan adds the batches from an offset on.
func (l *loader) scan(ctx context.Context, next topology.Offset) error {
	var buf []byte
	for next < l.end && !l.observed(next) {
		res, grown, err := anycopy.Read(ctx, l.logs, l.log, next, l.end, scanBytes, buf)
		if err = errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		buf = grown
		if res.Lost() {
			next = res.Next
			l.state.BlindBelow = next
		}
		for _, c := range res.Batches {
			next = c.Header.Next()
			l.scanned += int64(c.Header.Size())
			if c.Header.Control() {
				continue
			}
			if b := loggedBatchOf(c.Header); b.ProducerID > 0 {
				b.Committed = res.Remote
				l.state.batches = append(l.state.batches, b)
			} else if time.Since(time.UnixMilli(b.AppendTime)) > producerAge { // compaction may have removed its ID
				l.state.BlindBelow = next
			}
		}
	}
	return nil
}
