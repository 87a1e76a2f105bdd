package data

import (
	"fmt"

	"github.com/skeinmq/skein/internal/topology"
)

// Discard deletes the local copy of a log that other brokers store (P6). Unlike SetStart, it leaves
// the start offset alone, so the records count as missing and repair can fetch them again. It does
// nothing unless the log still ends at end. The result is durable on return.
func (s *Store) Discard(id topology.LogID, end topology.Offset) error {
	l := s.lookup(id)
	if l == nil {
		return nil
	}
	s.flushMu.Lock()
	defer s.flushMu.Unlock()
	s.commitMu.Lock()
	defer s.commitMu.Unlock()
	if l.gone || l.end != end {
		return nil
	}
	err := l.failed
	if err == nil {
		err = s.dropSegments(l)
	}
	if err != nil {
		return fmt.Errorf("discard %s: %w", id, err)
	}
	return nil
}

// dropSegments truncates a log to its start, which need not be a batch boundary. The caller holds
// flushMu and commitMu.
func (s *Store) dropSegments(l *log) error {
	l.mu.Lock()
	if err := s.load(l); err != nil || len(l.segs) == 0 {
		l.mu.Unlock()
		return err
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
