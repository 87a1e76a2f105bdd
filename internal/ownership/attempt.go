package ownership

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership/history"
	"github.com/skeinmq/skein/internal/ownership/pages"
)

// noSplit is the value of attempt.split when the range keeps its boundaries.
const noSplit topology.Ordinal = -1

// attempt is one ballot of this broker's. It is not persisted: a restart uses a new ballot.
type attempt struct {
	g      topology.Generation  // the generation to close
	with   *topology.Generation // the neighbor that a joint attempt also closes (O10)
	place  int                  // index of g in closing()
	split  topology.Ordinal     // the broker that gets a part of g (O9), or noSplit
	forced bool                 // all remaining replicas must promise and accept (O17)
	heirs  []topology.Replica   // of a forced attempt: the superseded replicas whose heirs vote (O21)
	reason reason

	ballot     topology.Ballot
	phase      phase
	began      time.Time
	reported   time.Time // when progress was last reported (O7)
	deadline   time.Time // of the phase
	graceUntil time.Time // how long a quorum of promises waits for the leader's
	tailsUntil time.Time // how long it waits for those of all healthy replicas; see awaitsTails

	promises map[topology.Ordinal]topology.Promise
	excluded map[topology.Ordinal]string    // replicas that will not vote in this phase, and why
	present  map[topology.Ordinal]uuid.UUID // disks that have responded during the attempt (R4)
	probing  map[topology.Ordinal]bool      // brokers that were probed; true until they respond
	checked  int                            // number of promises at which intact was computed
	intact   bool                           // the promisers hold every acknowledged record

	decision  *topology.Decision
	pollsFrom time.Time
	shortages []shortage
	accepts   map[topology.Ordinal]bool
}

type phase int

const (
	inviting   phase = iota // probing the new broker of a split, while writes continue
	proposing               // collecting promises
	confirming              // probing the replicas of the successors (R4)
	copying                 // copying log tails
	accepting               // collecting acceptances
)

// shortage is a log tail that too few promisers hold (O2).
type shortage struct {
	gen     topology.GenerationID
	lacking int                       // how many more promisers must hold it
	copiers map[topology.Ordinal]bool // promisers that are fetching it
}

// closing returns the generations that the attempt closes, in ring order.
func (at *attempt) closing() []topology.Generation {
	if at.with == nil {
		return []topology.Generation{at.g}
	}
	return slices.Insert([]topology.Generation{*at.with}, at.place, at.g)
}

// generationOf returns the closing generation that a log belongs to.
func (at *attempt) generationOf(log topology.LogID, layout topology.Layout) topology.GenerationID {
	if at.with != nil && at.with.Contains(layout.Token(log.Partition)) {
		return at.with.ID()
	}
	return at.g.ID()
}

// resumes reports whether the attempt follows a power loss, and needs every replica or its heir (O21).
func (at *attempt) resumes() bool { return at.reason == reasonPowerLoss }

func (at *attempt) isPresent(r topology.Replica) bool { return at.present[r.Ordinal] == r.Disk }

// highestAccepted returns the accepted decision with the highest ballot in the promises for the
// generation at an index of closing().
func (at *attempt) highestAccepted(place int) (highest *topology.Decision) {
	for _, o := range sortedOrdinals(at.promises) {
		d := at.promises[o].Accepted
		if p := at.promises[o]; len(p.Joint) > 0 {
			d = p.Joint[place]
		}
		if d != nil && (highest == nil || d.Ballot.Compare(highest.Ballot) > 0) {
			highest = d
		}
	}
	return highest
}

// addPromise validates and records a promise.
func (at *attempt) addPromise(from topology.Ordinal, p topology.Promise) error {
	if p.Ballot != at.ballot {
		return errors.New("replica promised another ballot")
	}
	if at.with != nil && len(p.Joint) != 2 {
		return fmt.Errorf("%w promise: joint ballot with %d registers", topology.ErrInvalid, len(p.Joint))
	}
	for _, s := range p.States {
		if !s.Layout.Places(s.Log.Partition) || s.Start < 0 || s.End < 0 || s.HighWatermark < 0 {
			return fmt.Errorf("%w state of log %v with layout %d", topology.ErrInvalid, s.Log, s.Layout)
		}
	}
	if !slices.IsSortedFunc(p.States, compareStates) { // a joint promise lists one range after the other
		p.States = slices.SortedFunc(slices.Values(p.States), compareStates)
	}
	at.promises[from] = p
	return nil
}

func compareStates(a, b topology.LogState) int { return topology.CompareLogs(a.Log, b.Log) }

// narrow reduces a joint attempt to g.
func (at *attempt) narrow() {
	for o, p := range at.promises {
		p.Accepted, p.Joint = p.Joint[at.place], nil
		p.States = slices.DeleteFunc(slices.Clone(p.States), func(s topology.LogState) bool {
			return !at.g.Contains(s.Layout.Token(s.Log.Partition))
		})
		at.promises[o] = p
	}
	at.with, at.place = nil, 0
	if at.reason == reasonJoin {
		at.reason = reasonFinish
	}
}

// state returns the state of a log in a replica's promise, or the zero value.
func (at *attempt) state(o topology.Ordinal, log topology.LogID) topology.LogState {
	states := at.promises[o].States
	if i, ok := slices.BinarySearchFunc(states, topology.LogState{Log: log}, compareStates); ok {
		return states[i]
	}
	return topology.LogState{}
}

// unsettled returns the logs whose end differs from the high watermark in some promise, sorted. No
// other log can lack records or need a copy.
func (at *attempt) unsettled() (logs []topology.LogID) {
	for _, p := range at.promises {
		for i := range p.States {
			if s := &p.States[i]; s.End != s.HighWatermark {
				logs = append(logs, s.Log)
			}
		}
	}
	slices.SortFunc(logs, topology.CompareLogs)
	return slices.Compact(logs)
}

// findLoss returns a log state whose high watermark is above the end that any promiser holds.
func (at *attempt) findLoss(h *history.History) (_ topology.LogState, held topology.Offset, found bool) {
	ordinals := sortedOrdinals(at.promises)
	for _, log := range at.unsettled() {
		held = 0
		for _, o := range ordinals {
			held = max(held, at.state(o, log).End)
		}
		for _, o := range ordinals {
			s := at.state(o, log)
			if s.HighWatermark > held && s.HighWatermark > max(s.Start, h.SpanStart(at.generationOf(log, s.Layout), log)) {
				return s, held, true
			}
		}
	}
	return topology.LogState{}, 0, false
}

// mergeEnds returns the decided end of each log: the highest end among the promises, but never less
// than the start of the span (F5). It drops a log only if all promises report its topic as deleted.
func (at *attempt) mergeEnds(h *history.History) []topology.LogEnd {
	var ends []topology.LogEnd
	for _, g := range at.closing() {
		if parent := h.CreatedBy(g.ID()); parent != nil {
			ends = pages.Ends(ends).Raise(topology.EndsIn(parent.Ends, g.Range))
		}
	}
	var previous []topology.LogState
	deleted := map[topology.LogID]int{}
	for _, o := range sortedOrdinals(at.promises) {
		states := at.promises[o].States
		if !slices.Equal(states, previous) {
			ends, previous = pages.States(states).Raise(ends), states
		}
		for i := range states {
			if states[i].Gone {
				deleted[states[i].Log]++
			}
		}
	}
	if len(deleted) == 0 {
		return ends
	}
	return slices.DeleteFunc(ends, func(e topology.LogEnd) bool { return deleted[e.Log] == len(at.promises) })
}

// planCopies records the tails above the high watermark that fewer than quorum promisers hold, and
// returns the pieces that each promiser must fetch (F9). A piece starts at the high watermark even if
// that leaves a gap, because lower records are on a majority and repair fills it (P6).
func (at *attempt) planCopies(h *history.History, quorum int) map[topology.Ordinal][]topology.Piece {
	ordinals, pieces := sortedOrdinals(at.promises), map[topology.Ordinal][]topology.Piece{}
	for _, log := range at.unsettled() {
		e, ok := at.decision.Ended(log)
		if !ok {
			continue // its topic was deleted
		}
		id := at.generationOf(log, e.Layout)
		watermark := max(h.SpanStart(id, log), e.Start)
		holders, source := 0, topology.Ordinal(-1)
		for _, o := range ordinals {
			watermark = max(watermark, at.state(o, log).HighWatermark)
			if at.state(o, log).End >= e.End {
				if holders++; holders == 1 {
					source = o
				}
			}
		}
		if e.End <= watermark || holders >= quorum {
			continue
		}
		s := shortage{id, quorum - holders, map[topology.Ordinal]bool{}}
		for _, o := range ordinals {
			if end := at.state(o, log).End; end < e.End {
				s.copiers[o] = true
				pieces[o] = append(pieces[o], topology.Piece{Log: log, Layout: e.Layout, From: max(watermark, end), To: e.End, Source: source})
			}
		}
		at.shortages = append(at.shortages, s)
	}
	return pieces
}

// leaseLeft returns how long a lease of the closing generation may still run (P8): the longest that a
// promiser granted. A leader that has promised has stopped, so only the leases before its own count.
func (at *attempt) leaseLeft() time.Duration {
	var longest int64
	for _, p := range at.promises {
		longest = max(longest, p.LeaseMS)
	}
	if p := at.promises[at.g.Leader]; p.WasLeader {
		longest = p.LeaseMS
	}
	return time.Duration(longest) * time.Millisecond
}
