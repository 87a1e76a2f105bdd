package ownership

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// change is what the policy asks of the proposer: to close one generation, or two neighbors at once.
// An attempt may end in another decision, if it finds one accepted or has to cancel a split or join.
type change struct {
	reason reason
	// closes has one generation or, in a joint change (join.go), two in ring order. Messages share the
	// slice, so it is replaced and never modified.
	closes []topology.Generation
	// primary is the index in closes of the generation whose replicas are called, and whose backoff
	// applies. Joined generations have the same replicas.
	primary  int
	splitFor topology.Ordinal   // the broker that gets the second part; valid only with reasonSplit
	heirs    []topology.Replica // superseded replicas whose heirs vote (O21); only with a forced reason
}

// gen returns the primary generation.
func (c *change) gen() *topology.Generation { return &c.closes[c.primary] }

// attempt carries out a change with one ballot. It is not persisted: after a restart, this broker
// relies on the acceptors' registers like any other, and uses a new ballot.
type attempt struct {
	change
	ballot   topology.Ballot // fixed; above every ballot that this broker had seen at the start
	phase    phase           // only advances
	deadline time.Time       // of the phase; the attempt fails then
	reportAt time.Time       // when the replicas next hear that it is still running (O7)

	// excluded has the replicas that will not vote in the current phase, and why. Each phase starts anew.
	excluded map[topology.Ordinal]string

	// Phase one. promises has only those for ballot, with sorted States, and gains none afterwards.
	promises   map[topology.Ordinal]topology.Promise
	graceUntil time.Time // how long a quorum waits for the leader; zero until there is a quorum
	tailsUntil time.Time // how long it waits for all healthy replicas; set with graceUntil
	intact     bool      // the promisers hold every acknowledged record
	checked    int       // the number of promises for which intact is valid

	// The successors. A decision needs the leader and a majority of each in present (R4).
	present map[topology.Ordinal]uuid.UUID // the disks that have responded during the attempt
	probing map[topology.Ordinal]bool      // each broker is probed at most once; true until that ends

	// Phase two. decision is set once, before the first Copy or Accept: a ballot has only one value.
	decision  *topology.Decision
	pollsFrom time.Time                 // every earlier lease has expired by then (P8); set with decision
	shortages []shortage                // no Accept is sent while one of them lacks a holder
	accepts   map[topology.Ordinal]bool // the replicas that have persisted decision
}

// phase is how far an attempt has come. It may skip inviting, confirming and copying.
type phase int

const (
	inviting   phase = iota // probing the new broker of a split, while writes continue (split.go)
	proposing               // phase one: collecting promises (propose.go)
	confirming              // probing the replicas of the successors (decide.go)
	copying                 // copying log tails (decide.go)
	accepting               // phase two: collecting acceptances (accept.go)
)

// mayPromise reports whether a replica has neither promised nor been excluded.
func (at *attempt) mayPromise(o topology.Ordinal) bool {
	_, promised := at.promises[o]
	_, excluded := at.excluded[o]
	return !promised && !excluded
}

func (at *attempt) isPresent(r topology.Replica) bool { return at.present[r.Ordinal] == r.Disk }

// addPromise validates and records a promise.
func (at *attempt) addPromise(from topology.Ordinal, p topology.Promise) error {
	if p.Ballot != at.ballot {
		return errors.New("replica promised another ballot")
	}
	if at.isJoint() && len(p.Joint) != 2 {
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
