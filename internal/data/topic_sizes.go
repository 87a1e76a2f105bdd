package data

import "github.com/google/uuid"

// TopicSize sums up the local logs of a topic, in bytes.
type TopicSize struct {
	Stored  int64
	Written int64 // appended since the store was opened
}

// TopicSizes returns the size of each topic that has logs. It reads no file.
func (s *Store) TopicSizes() map[uuid.UUID]TopicSize {
	sizes := map[uuid.UUID]TopicSize{}
	for topic, logs := range s.logs.topics() {
		var size TopicSize
		for _, l := range logs {
			l.mu.Lock()
			size.Stored += l.bytes - l.hole
			size.Written += l.written
			l.mu.Unlock()
		}
		sizes[topic] = size
	}
	return sizes
}
