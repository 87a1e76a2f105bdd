package replication

import (
	"errors"
	"fmt"

	"github.com/skeinmq/skein/internal/core/topology"
)

var errNotOpen = errors.New("the generation is not open on this broker")

// sealer makes this replica's promise to a proposer (O1):
//
//  1. The generation stops appending and acknowledging, for all its logs in one Step.
//  2. Its queued writes end, and are flushed if the store acknowledges from the page cache (P5).
//  3. Sealed reports the durable ends and how long a lease may still run (P8).
//  4. The proposer may then have the replica fetch the records that it lacks (O2).
type sealer struct {
	cfg     *CoreConfig
	step    *step
	gens    *generationTable
	backoff *diskBackoff
	leader  *leader // sends its deferred batches before the seal

	early   map[topology.GenerationID]bool // to be sealed when they open
	flushes map[uint64]*generation         // by ID of the Flush
	fetches map[uint64]FetchRequested      // by ID of the FetchPieces
}

func (s *sealer) request(ev SealRequested) {
	id := ev.Gen.ID()
	g := s.gens.byID[id]
	if g == nil {
		s.step.emit(&Sealed{Gen: id, Ballot: ev.Ballot, Err: fmt.Errorf("seal version %d: %w", id.Version, errNotOpen)})
		return
	}
	s.seal(g)
	if ev.Ballot.Compare(g.ballot) > 0 {
		g.ballot = ev.Ballot
	}
	g.seals = append(g.seals, ev.Ballot)
	s.respond(g)
}

// sealEarly seals a generation ahead of the queued requests, and reports whether it is open. One
// that is not will open sealed: a restarted replica must neither append nor report its ends between
// Opened and the SealRequested that follows (O1, F25).
func (s *sealer) sealEarly(id topology.GenerationID) bool {
	if g := s.gens.byID[id]; g != nil {
		s.seal(g)
		return true
	}
	if id.Version > s.gens.closed[id.Start] {
		s.early[id] = true
	}
	return false
}

func (s *sealer) opened(g *generation) {
	if s.early[g.id] {
		delete(s.early, g.id)
		s.seal(g)
	}
}

func (s *sealer) seal(g *generation) {
	if g.sealed {
		return
	}
	s.leader.stopDeferring(g)
	g.sealed = true
	s.gens.version++
	g.lease.revoke()
}

// respond sends Sealed for the waiting requests once everything is stored and flushed.
func (s *sealer) respond(g *generation) {
	if len(g.seals) == 0 || g.storing > 0 || g.flushing != 0 {
		return
	}
	if s.cfg.FlushOnSeal && !g.flushed {
		if s.backoff.until.After(s.step.now) {
			return
		}
		g.flushing = s.step.nextID()
		s.flushes[g.flushing] = g
		s.step.emit(&Flush{ID: g.flushing})
		return
	}
	states := s.states(g)
	left := inheritedLease(g.pollsFrom.Sub(s.step.now)) // other replicas may have granted leases of earlier generations
	if g.role == roleFollower {
		left = max(left, g.follow.grantedUntil.Sub(s.step.now))
	}
	for _, b := range g.seals {
		s.step.emit(&Sealed{Gen: g.id, Ballot: b, States: states, LeaseLeft: left, WasLeader: g.role == roleLeader})
	}
	g.seals = g.seals[:0]
}

// states returns the durable ends of all logs of the range, whether or not they were written in g
// (F5). The high watermark of a deleted topic is capped, so that no decision waits for it (T3).
func (s *sealer) states(g *generation) []topology.LogState {
	ends := withEnds(g.idle, g.activeEnds())
	states := make([]topology.LogState, len(ends))
	gone := false
	for i, e := range ends {
		if i == 0 || e.Log.Topic != ends[i-1].Log.Topic {
			gone = s.cfg.Topics.Deleted(e.Log.Topic)
		}
		states[i] = topology.LogState{Log: e.Log, Layout: e.Layout, Start: e.Start, End: e.End, HighWatermark: e.End, Gone: gone}
	}
	for _, l := range g.active {
		if i, _ := topology.SearchEnds(ends, l.log); !states[i].Gone || l.hw < l.durable {
			states[i].HighWatermark = l.hw
		}
	}
	return states
}

func (s *sealer) flushed(ev Flushed) {
	g := s.flushes[ev.ID]
	if g == nil {
		return
	}
	delete(s.flushes, ev.ID)
	g.flushing = 0
	if ev.Err != nil {
		for _, b := range g.seals {
			s.step.emit(&Sealed{Gen: g.id, Ballot: b, Err: fmt.Errorf("flush for the seal of version %d: %w", g.id.Version, ev.Err)})
		}
		g.seals = g.seals[:0]
		return
	}
	g.flushed = true
	s.respond(g)
}

// fetch copies the records that the proposer of the promised ballot asks for (O2).
func (s *sealer) fetch(ev FetchRequested) {
	id := ev.Gen.ID()
	g := s.gens.byID[id]
	var err error
	switch {
	case g == nil:
		err = errNotOpen
	case !g.sealed || ev.Ballot != g.ballot:
		err = fmt.Errorf("another ballot was promised: %w", topology.ErrGenerationClosed)
	}
	if err != nil {
		s.step.emit(&Fetched{Gen: id, Ballot: ev.Ballot, Err: fmt.Errorf("copy to version %d: %w", id.Version, err)})
		return
	}
	f := &FetchPieces{ID: s.step.nextID(), Gen: ev.Gen, Pieces: ev.Pieces}
	for _, p := range ev.Pieces {
		if g.activate(p.Log) == nil && g.inRange(p.Log, p.Layout) {
			g.addSpan(p.Log, p.Layout, 0)
		}
		if l := g.logs[p.Log]; l != nil {
			f.Begins = append(f.Begins, topology.LogEnd{Log: l.log, Layout: l.layout, Start: l.start, End: l.begin})
		}
	}
	g.storing++ // a seal and the decision wait for it
	s.fetches[f.ID] = ev
	s.step.emit(f)
}

// fetched reports the result of a fetch and returns its generation, or nil for an unknown fetch.
func (s *sealer) fetched(ev *PiecesFetched) *generation {
	request, ok := s.fetches[ev.ID]
	if !ok {
		return nil
	}
	delete(s.fetches, ev.ID)
	id := request.Gen.ID()
	g := s.gens.byID[id]
	if g == nil {
		panic("replication: generation closed during a copy")
	}
	err := ev.Err
	for _, h := range ev.Logs {
		if l := g.logs[h.Log]; l != nil && h.End > l.durable && h.Version == g.desc.Version {
			l.durable, l.queued, l.next = h.End, h.End, max(l.next, h.End)
		}
	}
	if err == nil && g.ballot != request.Ballot {
		err = fmt.Errorf("copy to version %d: a higher ballot was promised: %w", id.Version, topology.ErrGenerationClosed)
	}
	s.step.emit(&Fetched{Gen: id, Ballot: request.Ballot, Err: err})
	return g
}
