package data

import (
	"errors"
	"fmt"

	"github.com/skeinmq/skein/internal/data/checkpoint"
	"github.com/skeinmq/skein/internal/data/vfs"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// filler stores batches from other replicas below the end of a log (P6), under flushMu:
//
//  1. Plan where each batch goes, and sync the log.
//  2. Overwrite damaged bytes in place where the batches fit.
//  3. Durably turn the other damaged ranges that the batches touch into gaps.
//  4. Write and sync the batches for gaps. Until step 5 recovery ignores them, because a segment
//     ends where a gap begins.
//  5. Store a checkpoint without those gaps, then publish the batches to readers.
type filler struct {
	db          checkpoint.DB
	writes      *writeState
	checkpoints *checkpointer
}

// Fill stores chunks that another replica holds where this log lacks them (P6): in gaps, in place of what is damaged, or
// behind the end. They are whole and ascending, with the offsets and versions that their headers say. Durable on return,
// whatever the flush policy. What is there already, or lies below the start, is passed over, so a fill may be repeated. A run
// of chunks goes on in the segment that ends where it begins, if that takes it, or becomes a new one: so a gap that is filled
// upwards does not fall into small files. A call costs two flushes and a synchronous write to the database: a few MiB at a time
// serve best.
//
// Errors: ErrMisplaced for a chunk that overlaps what the log holds, or whose version does not fit between its neighbours;
// recordbatch.ErrCorrupt; topology.ErrDiskFull, ErrUnavailable and ErrUnknownTopic as Commit says. Chunks before the one that
// is at fault may be stored then, and after a failure of the disk any of them.
func (s *Store) Fill(id topology.LogID, batches [][]byte) error {
	return s.FillFrom(id, batches, topology.Compaction{}, false)
}

// FillFrom is Fill for batches from a replica in the given compaction state. It ignores batches that
// may hold deleted keys, and returns topology.ErrUnavailable if the source has to finish a pass
// first (C4). With reserved it may use the disk reserve, as internal logs and decisions must (P5).
func (s *Store) FillFrom(id topology.LogID, batches [][]byte, source topology.Compaction, reserved bool) error {
	if err := s.fill(id, batches, source, reserved); err != nil {
		return fmt.Errorf("fill %s: %w", id, err)
	}
	return nil
}

// fillBatch is a chunk to be filled in.
type fillBatch struct {
	recordbatch.Header
	bytes []byte
}

func (s *Store) fill(id topology.LogID, batches [][]byte, source topology.Compaction, reserved bool) error {
	chunks, size, err := checkFill(batches)
	if err != nil || len(chunks) == 0 {
		return err
	}
	l := s.logs.getOrCreate(id)
	if l == nil {
		return topology.ErrUnknownTopic
	}
	if reserved {
		err = s.reserve.EnsureLast(size) // a range needs these records before it can delete anything
	} else {
		err = s.reserve.Admit(size)
	}
	if err == nil {
		err = s.AdvanceCompaction(id, source.Target, source.Horizon)
	}
	if err != nil {
		return err
	}
	var tail []fillBatch
	s.checkpoints.flushMu.Lock()
	if chunks, err = s.compactor.admitCopy(l, chunks, source); err == nil {
		tail, err = s.filler.fillBelowEnd(l, chunks)
	}
	s.checkpoints.flushMu.Unlock()
	if err == nil && len(tail) > 0 {
		err = s.fillTail(l, tail, reserved)
	}
	return err
}

// checkFill reads the headers of chunks to be filled in, and counts their bytes.
func checkFill(batches [][]byte) ([]fillBatch, int64, error) {
	chunks := make([]fillBatch, 0, len(batches))
	var size int64
	next := topology.Offset(0)
	for _, b := range batches {
		h, err := recordbatch.Check(b)
		if err == nil && h.Size() != len(b) {
			err = fmt.Errorf("%w: batch has %d bytes, but its header declares %d", recordbatch.ErrCorrupt, len(b), h.Size())
		}
		if errors.Is(err, recordbatch.ErrShort) {
			err = fmt.Errorf("%w: %w", recordbatch.ErrCorrupt, err)
		}
		if err != nil {
			return nil, 0, err
		}
		if h.BaseOffset < next || h.BaseOffset > maxOffset {
			return nil, 0, fmt.Errorf("%w: batch at %d follows a batch that ends at %d", ErrMisplaced, h.BaseOffset, next)
		}
		chunks = append(chunks, fillBatch{h, b})
		next = h.Next()
		size += int64(len(b))
	}
	return chunks, size, nil
}

// fillBelowEnd stores what lies below the end of the log, and returns the chunks that lie behind it. The caller holds flushMu.
func (f *filler) fillBelowEnd(l *log, chunks []fillBatch) ([]fillBatch, error) {
	plan, tail, err := f.planFill(l, chunks)
	if err != nil || plan == nil {
		return tail, err
	}
	defer func() {
		f.writes.commitMu.Lock()
		l.fillVersion = 0
		f.writes.commitMu.Unlock()
	}()
	if len(plan.state.segs) > 0 { // the note that is written below must not be ahead of the files
		f.checkpoints.flushAll([]*logFlush{plan.state})
		if err := f.writes.recordFlushed([]*logFlush{plan.state}); err != nil {
			return nil, fmt.Errorf("%w: %w", topology.ErrUnavailable, err)
		}
	}
	for _, m := range plan.overwrites {
		if err := m.write(l); err != nil {
			return nil, fillFailed(err)
		}
	}
	if err := f.convertLost(l, plan); err != nil {
		return nil, fillFailed(err)
	}
	if len(plan.runs) == 0 {
		return tail, nil
	}
	err = plan.writeRuns()
	if err == nil {
		err = f.checkpointRuns(l, plan)
	}
	if err != nil {
		f.writes.commitMu.Lock()
		l.strayFiles = true   // what was written is removed before anything else is
		f.writes.markDirty(l) // the note may be durable though its write failed: it is written again
		f.writes.commitMu.Unlock()
		return nil, fillFailed(err)
	}
	f.publishRuns(l, plan)
	return tail, nil
}

// fillFailed tells a fill that the disk or the database failed.
func fillFailed(err error) error {
	if vfs.IsNoSpace(err) {
		return fmt.Errorf("%w: %w", topology.ErrDiskFull, err)
	}
	return fmt.Errorf("%w: %w", topology.ErrUnavailable, err)
}

// fillTail appends what lies behind the end of the log, and flushes it.
func (s *Store) fillTail(l *log, chunks []fillBatch, reserved bool) error {
	for len(chunks) > 0 {
		n := 1
		for n < len(chunks) && chunks[n].BaseOffset == chunks[n-1].Next() && chunks[n].Version == chunks[0].Version {
			n++
		}
		round := make([]*Append, n)
		for i, c := range chunks[:n] {
			round[i] = &Append{Log: l.id, Version: c.Version, Batch: c.bytes, Internal: reserved, Placed: true, Base: c.BaseOffset}
		}
		s.Commit(round)
		for _, a := range round {
			if a.Err != nil {
				return a.Err
			}
		}
		chunks = chunks[n:]
	}
	if s.cfg.Flush == FlushAlways {
		return nil
	}
	if err := s.checkpoints.run(false); err != nil {
		return fmt.Errorf("%w: %w", topology.ErrOutcomeUnknown, err)
	}
	return nil
}
