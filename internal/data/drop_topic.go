package data

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/data/checkpoint"
	"github.com/skeinmq/skein/internal/data/span"
)

// DropTopic durably removes the logs of a topic, if any, and rejects further appends to it.
func (s *Store) DropTopic(topic uuid.UUID) error {
	if err := s.dropTopic(topic); err != nil {
		return fmt.Errorf("drop topic %s: %w", topic, err)
	}
	return nil
}

// dropTopic removes the files without a lock, because that is slow and must not block checkpoints or
// truncations. Nothing writes to them by then.
func (s *Store) dropTopic(topic uuid.UUID) error {
	if files, err := s.markDropped(topic); err != nil || !files {
		return err
	}
	if err := s.fs.RemoveAll(s.dir.TopicPath(topic)); err != nil {
		return err
	}
	if err := s.fs.SyncDir(s.dir.LogsPath()); err != nil {
		return err
	}
	s.checkpoints.flushMu.Lock()
	s.checkpoints.purged = append(s.checkpoints.purged, topic)
	s.checkpoints.flushMu.Unlock()
	s.reserve.Refresh()
	return nil
}

// markDropped stores the drop marker, after which recovery removes the topic and replays nothing into
// it. It reports whether there are files to remove. Once they are gone, the checkpoint that releases
// the topic's journal records deletes the marker.
func (s *Store) markDropped(topic uuid.UUID) (files bool, _ error) {
	s.checkpoints.flushMu.Lock()
	defer s.checkpoints.flushMu.Unlock()
	if len(s.logs.ofTopic(topic)) == 0 {
		if _, err := s.fs.ReadDir(s.dir.TopicPath(topic)); errors.Is(err, fs.ErrNotExist) && s.dropIfEmpty(topic) {
			return false, nil
		}
	}
	logs := s.logs.ofTopic(topic)
	if err := s.db.PutDropped(topic); err != nil {
		return false, err
	}
	s.detachTopic(topic)
	return true, s.db.DeleteLogs(idsOf(logs))
}

// dropIfEmpty drops a topic that has no logs, and reports whether it did.
func (s *Store) dropIfEmpty(topic uuid.UUID) bool {
	s.writes.commitMu.Lock()
	defer s.writes.commitMu.Unlock()
	if len(s.logs.ofTopic(topic)) > 0 {
		return false
	}
	s.logs.logsMu.Lock()
	defer s.logs.logsMu.Unlock()
	s.logs.dropped[topic] = struct{}{}
	return true
}

// ForgetDropped stops rejecting appends to dropped topics, which frees the memory that they take.
// The caller guarantees that no append for them can still arrive.
func (s *Store) ForgetDropped(topics []uuid.UUID) {
	s.logs.logsMu.Lock()
	defer s.logs.logsMu.Unlock()
	for _, topic := range topics {
		delete(s.logs.dropped, topic)
	}
}

// detachTopic removes the logs of a topic from memory, between two group commits.
func (s *Store) detachTopic(topic uuid.UUID) {
	s.writes.commitMu.Lock()
	defer s.writes.commitMu.Unlock()
	for _, l := range s.logs.removeTopic(topic) {
		l.dropped = true
		delete(s.checkpoints.unsaved, l.id)
		l.mu.Lock()
		segs := l.segs
		s.metrics.retired.Add(float64(l.bytes))
		l.grow(-l.bytes)
		l.start, l.segs, l.loaded, l.last, l.gaps = l.end, nil, true, checkpoint.Tail{}, span.Gaps{}
		l.countHole()
		l.mu.Unlock()
		for _, seg := range segs {
			s.files.Drop(seg)
		}
	}
}
