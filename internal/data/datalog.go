package data

import (
	"github.com/skeinmq/skein/internal/topology"
)

// Datalog is the read side of a Store, for those who send its logs to other brokers.
type Datalog interface {
	// Logs lists the logs that were ever written.
	Logs() []topology.LogID
	// Info describes a log; zero for one that was never written.
	Info(id topology.LogID) LogInfo
	// ReadTo reads whole chunks up to an offset, also above the high watermark.
	ReadTo(id topology.LogID, from, to topology.Offset, maxBytes int, buf []byte) (ReadResult, []byte, error)
	// Gaps lists what a log does not hold up to its end or to, whichever is higher.
	Gaps(id topology.LogID, to topology.Offset) []OffsetRange
	// Compaction returns the compaction progress of a log.
	Compaction(id topology.LogID) topology.Compaction
	// Stretches lists the generations that wrote a log.
	Stretches(id topology.LogID) []Stretch
}

var _ Datalog = (*Store)(nil)

// Stretch is the part of a log that one generation wrote (docs/internals/design.md, section 1), from First up to the next stretch.
type Stretch struct {
	Version topology.Version
	First   topology.Offset // as far as this log holds it: what the generation wrote first may lie in a gap
}

// Stretches lists the stretches of a log, ascending.
func (s *Store) Stretches(id topology.LogID) []Stretch {
	l := s.lookup(id)
	if l == nil {
		return nil
	}
	l.mu.Lock()
	table := l.stretches
	l.mu.Unlock()
	list := make([]Stretch, len(table.list))
	for i, st := range table.list {
		list[i] = Stretch{Version: st.version, First: st.from}
	}
	return list
}

// Logs lists the logs that were ever written and not dropped, by topic and partition.
func (s *Store) Logs() []topology.LogID {
	var ids []topology.LogID
	for _, l := range s.allLogs() {
		if l.written() {
			ids = append(ids, l.id)
		}
	}
	return ids
}
