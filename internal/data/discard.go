package data

import (
	"fmt"

	"github.com/skeinmq/skein/internal/topology"
)

// Discard durably deletes the last segment of a log that other brokers store (P6), and reports
// whether more remain. Appends to all logs wait meanwhile, so a call deletes only one file. Unlike
// SetStart, it leaves the start offset alone: the records count as missing, and repair can fetch
// them again. It does nothing if the log has grown beyond end.
func (s *Store) Discard(id topology.LogID, end topology.Offset) (more bool, _ error) {
	l := s.lookup(id)
	if l == nil {
		return false, nil
	}
	s.flushMu.Lock()
	defer s.flushMu.Unlock()
	s.commitMu.Lock()
	defer s.commitMu.Unlock()
	if l.gone || l.end > end {
		return false, nil
	}
	err := l.failed
	if err == nil {
		err = s.dropLastSegment(l)
	}
	if err != nil {
		return false, fmt.Errorf("discard %s: %w", id, err)
	}
	return len(l.segs) > 0 && l.end > l.start, nil
}

// dropLastSegment truncates a log by one segment. With the only segment it truncates to the start,
// which need not be a batch boundary. The caller holds flushMu and commitMu.
func (s *Store) dropLastSegment(l *log) error {
	l.mu.Lock()
	if err := s.load(l); err != nil || len(l.segs) == 0 {
		l.mu.Unlock()
		return err
	}
	if base := l.segs[len(l.segs)-1].base; len(l.segs) > 1 && base > l.start {
		l.mu.Unlock()
		return s.truncateAt(l, base, 0, false)
	}
	for _, seg := range l.cutAt(l.start, 0, false) {
		s.files.drop(seg)
	}
	l.stretches, l.oldest, l.newest = stretches{}, noTime, noTime
	l.countHole()
	l.mu.Unlock()
	l.cutting = true
	err := s.finishCut(l)
	if err != nil {
		s.fail(l, err)
	}
	return err
}
