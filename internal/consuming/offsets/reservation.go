package offsets

import (
	"github.com/skeinmq/skein/internal/core/topology"
)

// A Reservation is stored with a committed offset. It entitles the group to the records and tombstones
// that it has not read, even after retention has had to pass the offset. It also records the log's
// tombstone horizon when the group began to read, or was last moved by a seek.
//
// Offsets that were stored up to release 0.10.0 have none, and neither have imported ones that were
// already below the log start. Such a group counts as abandoned once retention has passed it.
type Reservation uint64

// firstReservation stands for horizon 0. Lower values are no reservation: up to release 0.10.0, the field
// held a count of membership changes, which nothing read.
const firstReservation Reservation = 1 << 34

func reserve(horizon topology.Offset) Reservation { return firstReservation + Reservation(horizon) }

func (r Reservation) exists() bool { return r >= firstReservation }

// horizon returns the offset below which all tombstones were already removed when the group began. It has
// never seen the keys that those deleted.
func (r Reservation) horizon() topology.Offset {
	if !r.exists() {
		return 0
	}
	return topology.Offset(r - firstReservation)
}

// renewed returns the reservation of a group that has committed.
func (r Reservation) renewed() Reservation { return reserve(r.horizon()) }

// isAbandoned reports whether e holds nothing in a log that has lost what lies below floor.
func (e Entry) isAbandoned(floor topology.Offset) bool {
	return !e.Reservation.exists() && e.Offset < floor
}

// reservationFor returns the reservation that goes with a group's next offset.
func (s *Store) reservationFor(l *Log, group string, next Entry, start topology.Offset) Reservation {
	before, stored := l.Get(group)
	switch {
	case next.IsImported() && next.Offset < start:
		return 0
	case !stored || next.Reason == BySeek:
		return reserve(s.cfg.Logs.Compaction(l.Source).Horizon)
	}
	return before.Reservation.renewed()
}

// NoteRead takes the offsets that a group has just read, among which were some records. If others were
// absent where the group may have missed a tombstone, it returns the range that contains them, and
// records an overrun. A log does not tell which of its absent records were tombstones.
func (s *Store) NoteRead(tp *Topic, p topology.Partition, group string, read topology.OffsetSpan, records int, now int64) (missed topology.OffsetSpan, _ bool) {
	absent := read.To - read.From - topology.Offset(records)
	if absent <= 0 {
		return missed, false
	}
	horizon := s.cfg.Logs.Compaction(topology.LogID{Topic: tp.ID, Partition: p}).Horizon
	l := tp.Lookup(p)
	if horizon <= read.From || l == nil {
		return missed, false
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	e, stored := l.getLocked(group)
	missed = topology.OffsetSpan{From: max(read.From, e.Reservation.horizon()), To: min(read.To, horizon)}
	if !stored || missed.From >= missed.To {
		return missed, false
	}
	if l.missed == nil {
		l.missed = map[string]topology.Overrun{}
	}
	l.missed[group] = topology.Overrun{From: max(missed.From, missed.To-absent), To: missed.To, At: now}
	return missed, true
}

// takeMissed returns the overrun that NoteRead has recorded since the group's last commit, or earlier.
func (l *Log) takeMissed(group string, earlier topology.Overrun) topology.Overrun {
	l.mu.Lock()
	defer l.mu.Unlock()
	missed, ok := l.missed[group]
	if !ok {
		return earlier
	}
	delete(l.missed, group)
	return missed
}
