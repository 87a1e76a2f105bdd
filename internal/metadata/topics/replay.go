package topics

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// loadPartition takes p's lock, reads its offsets from localdb and replays the tail of its log.
func (v *view) loadPartition(ctx context.Context, p *partition) error {
	if err := p.lock(ctx); err != nil {
		return err
	}
	defer p.unlock()
	for offset, key := range map[*topology.Offset][]byte{&p.applied: offsetKey(appliedPrefix, p.id), &p.floor: offsetKey(floorPrefix, p.id)} {
		value, err := v.cfg.KV.Get(key)
		if err != nil {
			return fmt.Errorf("read the offsets of %s: %w", p.log(), err)
		}
		if len(value) == 8 {
			*offset = topology.Offset(binary.BigEndian.Uint64(value))
		}
	}
	p.floor = min(p.floor, p.applied) // rewind does not store the floor
	if err := v.replay(ctx, p, false); err != nil && ctx.Err() != nil {
		return err
	}
	return nil // the rest comes from peers, or when this broker leads
}

// prepare replays the whole log of p, so that its leader can decide a change. A new leader must first
// have every record below the start of its generation (T1).
func (v *view) prepare(ctx context.Context, p *partition) error {
	version, err := v.cfg.Leadership.Lead(p.token())
	if err != nil {
		return fmt.Errorf("change topics of %s: %w", p.log(), err)
	}
	begin, complete := v.cfg.Leadership.Begin(p.log(), p.token())
	if p.prepared != version {
		if !complete {
			return errIncomplete
		}
		v.rewind(p, max(begin, v.cfg.Log.Info(p.log()).HighWatermark))
	}
	if err := v.replay(ctx, p, complete); err != nil {
		return err
	}
	if p.applied < begin {
		return fmt.Errorf("the topic metadata log is applied up to offset %d of %d: %w", p.applied, begin, errIncomplete)
	}
	p.prepared = version
	p.caughtUp.Store(true)
	return nil
}

// rewind handles a log that ends below the view, which only a lost or damaged disk causes. The topics
// stay, because their data may still exist, but any later record overrides them.
func (v *view) rewind(p *partition, end topology.Offset) {
	if p.applied <= end && p.highest <= end {
		return
	}
	v.cfg.Logger.Error().Int32("partition", int32(p.id)).Int64("applied", int64(max(p.applied, p.highest))).
		Int64("highWatermark", int64(end)).Msg("topic metadata log ends before the applied offset")
	p.applied, p.highest, p.floor = min(p.applied, end), min(p.highest, end), min(p.floor, end)
	for _, e := range v.index.entriesOf(p.id) {
		if e.Next > end && e.State == topology.TopicActive {
			v.putLive(&entry{Topic: e.Topic})
		}
	}
}

var errIncomplete = fmt.Errorf("this broker is still missing part of the topic metadata log: %w", topology.ErrUnavailable)

// replay applies the committed records that the view lacks. If the local log is complete, it skips
// the lost records. It stops with errIncomplete at any other gap.
func (v *view) replay(ctx context.Context, p *partition, complete bool) error {
	var dec recordbatch.Decoder
	for {
		info := v.cfg.Log.Info(p.log())
		if p.applied >= info.HighWatermark {
			return nil
		}
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("read %s: %w", p.log(), err)
		}
		if p.applied < info.Start { // the log starts with a snapshot (T6)
			p.applied = info.Start
			continue
		}
		res, buf, err := v.cfg.Log.Read(p.log(), p.applied, 1<<20, p.buf)
		p.buf = buf
		if err != nil {
			return fmt.Errorf("read %s from %d: %w: %w", p.log(), p.applied, topology.ErrUnavailable, err)
		}
		next, gaps := res.Next, gapsOf(res)
		for _, gap := range gaps {
			if !complete || !v.isLost(p, gap) {
				next = gap.From
				break
			}
		}
		if err := v.applyRead(p, &dec, res, next); err != nil {
			return err
		}
		if next != res.Next {
			p.applied = max(p.applied, next)
			return errIncomplete
		}
		for _, gap := range gaps {
			v.logLost(p, gap.From, gap.To)
		}
		if res.Next <= p.applied && len(res.Batches) == 0 {
			return fmt.Errorf("read %s from %d to %d: no records returned: %w", p.log(), p.applied, info.HighWatermark, topology.ErrUnavailable)
		}
		p.applied = max(p.applied, res.Next)
	}
}

// isLost reports whether no replica can fill a gap. Even a log that counts as complete may have another
// kind, because a read can be the first to notice damage. A snapshot would then undo those changes (T6).
func (v *view) isLost(p *partition, gap data.OffsetRange) bool {
	end, lost := v.cfg.Log.Lost(p.log(), gap.From)
	return lost && end >= gap.To
}

// gapsOf returns the offsets that a read skipped, in order.
func gapsOf(res data.ReadResult) []data.OffsetRange {
	list := slices.Concat(res.Damaged, res.Missing)
	slices.SortFunc(list, func(a, b data.OffsetRange) int { return cmp.Compare(a.From, b.From) })
	return list
}

// applyRead applies the records of a read below end.
func (v *view) applyRead(p *partition, dec *recordbatch.Decoder, res data.ReadResult, end topology.Offset) error {
	for _, batch := range res.Batches {
		records, err := dec.Decode(batch.Bytes)
		if err != nil {
			v.logLost(p, batch.Header.BaseOffset, batch.Header.Next())
			continue
		}
		for _, r := range records {
			if r.Offset < p.applied || r.Offset >= end {
				continue
			}
			t, err := decodeTopic(r.Value)
			if err != nil {
				v.cfg.Logger.Error().Err(err).Int32("partition", int32(p.id)).Int64("offset", int64(r.Offset)).Msg("skipping an invalid topic metadata record")
				continue
			}
			if err := v.apply(p, r.Offset, t); err != nil {
				return err
			}
		}
	}
	return nil
}

func (v *view) logLost(p *partition, from, to topology.Offset) {
	v.cfg.Logger.Error().Int32("partition", int32(p.id)).Int64("from", int64(from)).Int64("to", int64(to)).
		Msg("topic metadata records are lost; this broker cannot apply their changes")
}
