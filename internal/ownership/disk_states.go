package ownership

import (
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership/history"
)

// DiskInfo is the persisted record of a broker's disk (O12).
type DiskInfo struct {
	Ordinal    topology.Ordinal `json:"ordinal"`
	Disk       uuid.UUID        `json:"disk"`
	Start      uint64           `json:"start"` // the highest start number seen
	Run        uuid.UUID        `json:"run"`   // the incarnation of that start
	Superseded bool             `json:"superseded,omitempty"`
	Lost       bool             `json:"lost,omitempty"` // declared by an operator (O17); implies Superseded

	// Successor is a later disk of the same broker, or zero if none is known. It implies Superseded.
	Successor uuid.UUID `json:"successor,omitzero"`
	// KeptData is set if Successor is known to be this disk under a new id (O21).
	KeptData bool `json:"keptData,omitempty"`

	// Applied is set once its broker has been decommissioned with this disk (O13).
	Applied *AppliedDecisions `json:"applied,omitempty"`
}

// AppliedDecisions says how far a disk's logs are durably truncated: for every decision up to those that
// created these generations.
type AppliedDecisions struct {
	Open []topology.GenerationID `json:"open"`
}

func (d *DiskInfo) replica() topology.Replica {
	return topology.Replica{Ordinal: d.Ordinal, Disk: d.Disk}
}

// setSuccessor records a later disk. A successor that is known as an heir remains one.
func (d *DiskInfo) setSuccessor(id uuid.UUID, keptData bool) {
	knownHeir := d.KeptData && d.Successor == id
	d.Successor = id
	d.KeptData = keptData || knownHeir
}

// diskState is what has become of a disk id (O12).
type diskState int

const (
	diskActive    diskState = iota // nothing is known to have replaced it
	diskInherited                  // the disk has taken a new id after a power loss (O21)
	diskReplaced                   // it is superseded, and no heir is known
	diskLost                       // an operator has declared it or its last successor lost (O17)
)

// mayVote reports whether the id counts toward a majority.
func (s diskState) mayVote() bool { return s == diskActive }

// mayHoldRecords reports whether the disk's broker may still have records that were stored under
// the id. Only an operator can rule that out: a replacement may be an heir that is not known as
// one, or a new database next to the old logs.
func (s diskState) mayHoldRecords() bool { return s != diskLost }

// diskTable holds the disks that this broker has met or knows to be superseded.
type diskTable map[uuid.UUID]DiskInfo

func (t diskTable) state(id uuid.UUID) diskState {
	switch disk := t[id]; {
	case !disk.Superseded:
		return diskActive
	case t[t.latest(id)].Lost:
		return diskLost
	case disk.KeptData:
		return diskInherited
	}
	return diskReplaced
}

// lineage returns id and its known successors, oldest first. Peers supply the links, so it
// tolerates a cycle.
func (t diskTable) lineage(id uuid.UUID) []uuid.UUID {
	ids := []uuid.UUID{id}
	for next := t[id].Successor; next != uuid.Nil && !slices.Contains(ids, next); next = t[next].Successor {
		ids = append(ids, next)
	}
	return ids
}

// latest returns the last known successor of id, or id if it has none.
func (t diskTable) latest(id uuid.UUID) uuid.UUID {
	ids := t.lineage(id)
	return ids[len(ids)-1]
}

// disksOf returns the ids of a broker that the table or the generations mention, with repeats and
// in no order.
func (t diskTable) disksOf(o topology.Ordinal, gens []topology.Generation) (ids []uuid.UUID) {
	for _, disk := range t {
		if disk.Ordinal == o {
			ids = append(ids, t.lineage(disk.Disk)...)
		}
	}
	for i := range gens {
		if r, ok := gens[i].Replica(o); ok {
			ids = append(ids, r.Disk)
		}
	}
	return ids
}

// allLost reports whether a broker has had disks, and none of them may hold records.
func (t diskTable) allLost(o topology.Ordinal, gens []topology.Generation) bool {
	ids := t.disksOf(o, gens)
	forcedOut := forcedOut(o, gens)
	for _, id := range ids {
		state := t.state(id)
		wasDeclared := forcedOut && state == diskReplaced
		if state.mayHoldRecords() && !wasDeclared {
			return false
		}
	}
	return len(ids) > 0
}

// forcedOut reports whether a forced recovery went ahead without a broker, which has not returned
// since. That may be the only stored trace of an operator's declaration, with no disk marked lost.
func forcedOut(o topology.Ordinal, gens []topology.Generation) bool {
	named := byGeneration[uuid.UUID]{}
	var forced uuid.UUID
	for _, g := range gens {
		r, isReplica := g.Replica(o)
		named[g.ID()] = r.Disk
		returned := isReplica && forced != uuid.Nil && r.Disk != forced
		survived := isReplica && g.Leader == o
		switch {
		case survived || returned:
			forced = uuid.Nil
		case g.Reason == reasonRecover.name && len(g.Parents) > 0:
			was := named[g.Parents[0]]
			hasNewDisk := isReplica && r.Disk != was
			if was != uuid.Nil && !hasNewDisk {
				forced = was
			}
		}
	}
	return forced != uuid.Nil
}

// holders returns the current and former replicas of a range, latest first.
func holders(of token.Range, gens []topology.Generation) (list []topology.Ordinal) {
	for _, g := range slices.Backward(gens) {
		for _, r := range g.Replicas {
			if history.Overlap(g.Range, of) && !slices.Contains(list, r.Ordinal) {
				list = append(list, r.Ordinal)
			}
		}
	}
	return list
}

// Holders returns the brokers that may hold spans of a range (P6), latest first: all current and
// former replicas, including decommissioned ones. A superseded disk id excludes none of them, because
// a disk keeps its records when it takes a new id (O21).
func (m *Machine) Holders(of token.Range) []topology.Ordinal { return holders(of, m.Generations()) }

// AllDisksLost reports whether an operator's declarations (O17) cover all known disks of a broker.
func (m *Machine) AllDisksLost(o topology.Ordinal) bool {
	return m.disks.known.allLost(o, m.Generations())
}
