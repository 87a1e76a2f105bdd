//go:build integration

package sim

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// checker sees everything that happens in the cluster at once, which no broker can, and ends the run when something is
// wrong.
type checker struct {
	s         *Sim
	decisions map[topology.GenerationID]*topology.Decision // what closed each generation
	texts     map[topology.GenerationID]string             // the same, to be compared
	gens      map[topology.GenerationID]topology.Generation
	made      map[topology.GenerationID]*topology.Decision // what made each generation
	attempts  map[string]*attempt                          // by value
	byGen     map[topology.GenerationID][]*attempt         // those that were handed to its leader
	acked     map[topology.LogID]map[topology.Offset]string
	shown     map[topology.LogID]map[topology.Offset]string // what somebody could have read
	where     map[string]place                              // of what is in shown
	disks     map[uuid.UUID]*disk                           // all that ever were
	ended     map[topology.LogID]topology.Offset            // highest decided ends
	proved    map[topology.LogID]topology.Offset            // high watermarks that were found on a majority
	skipped   map[topology.LogID]topology.Margins           // offsets that a broker has declared lost, as in the catalog (A18)
	whole     map[topology.LogID]*wholeLog                  // with Config.Retention
	acks      int
	lost      map[string]bool // values that a power loss destroyed (O21)
	dec       recordbatch.Decoder
	buf       []byte
}

type place struct {
	log    topology.LogID
	offset topology.Offset
}

// fate is what a writer knows of an attempt to write a batch.
type fate int

const (
	inFlight fate = iota
	acked
	refused // will never be stored
	unknown
)

// attempt is one batch that was handed to a leader.
type attempt struct {
	writer string
	values []string
	log    topology.LogID
	gen    topology.GenerationID
	fate   fate
	base   topology.Offset
	placed bool
	at     topology.Offset // if placed, the only offset that it may get

	previous, next *attempt // its neighbors in its log and generation, with Config.Overlaps
}

func newChecker(s *Sim) *checker {
	return &checker{
		s:         s,
		decisions: map[topology.GenerationID]*topology.Decision{},
		texts:     map[topology.GenerationID]string{},
		gens:      map[topology.GenerationID]topology.Generation{},
		made:      map[topology.GenerationID]*topology.Decision{},
		attempts:  map[string]*attempt{},
		byGen:     map[topology.GenerationID][]*attempt{},
		acked:     map[topology.LogID]map[topology.Offset]string{},
		shown:     map[topology.LogID]map[topology.Offset]string{},
		where:     map[string]place{},
		disks:     map[uuid.UUID]*disk{},
		ended:     map[topology.LogID]topology.Offset{},
		skipped:   map[topology.LogID]topology.Margins{},
		whole:     map[topology.LogID]*wholeLog{},
		lost:      map[string]bool{},
		proved:    map[topology.LogID]topology.Offset{},
	}
}

// decided is called whenever a broker takes a decision for made. At most one closes a generation (O1), and all that hear
// of it hear the same.
func (c *checker) decided(b *broker, d topology.Decision) {
	s := c.s
	text := canonical(d)
	for _, id := range d.Closes {
		old := c.decisions[id]
		if old == nil {
			continue
		}
		if c.texts[id] != text {
			s.fail("two decisions close %s:\n  %s\n  %s (heard by b%d)", s.genName(id), s.decisionName(*old), s.decisionName(d), b.ordinal)
		}
		if !d.NoEnds && !old.NoEnds && !slices.Equal(old.Ends, d.Ends) && !s.endsLost {
			s.fail("the decision that closes %s has other ends:\n  %s\n  %s (heard by b%d)", s.genName(id), s.decisionName(*old), s.decisionName(d), b.ordinal)
		}
		if old.NoEnds && !d.NoEnds {
			c.decisions[id] = &d
			c.checkEnds(d)
		}
		return
	}
	s.tracef(b, "DECIDED %s", s.decisionName(d))
	for _, id := range d.Closes {
		c.decisions[id], c.texts[id] = &d, text
	}
	for _, g := range d.Next {
		if old, ok := c.gens[g.ID()]; ok {
			s.fail("generation %s is made twice: %+v and %+v", s.genName(g.ID()), old, g)
		}
		for _, parent := range d.Closes {
			if g.Version <= parent.Version {
				s.fail("generation %s follows %s (O16)", s.genName(g.ID()), s.genName(parent))
			}
		}
		c.gens[g.ID()], c.made[g.ID()] = g, &d
	}
	c.checkTree(d)
	recoversBlackout := d.Forced && s.cfg.Blackouts
	if d.Next[0].Reason == topology.ReasonPowerLoss || recoversBlackout {
		c.lostPower(d)
	} else if d.Forced {
		s.forced = append(s.forced, d)
	}
	s.lastDecision = s.now
	c.checkEnds(d)
	c.checkCopies(d)
}

// checkCopies: what lies below a decided end is durable at a majority of the replicas that are left (O2).
func (c *checker) checkCopies(d topology.Decision) {
	s := c.s
	if d.NoEnds || d.Forced { // what was lost is lost (O17)
		return
	}
	for _, id := range d.Closes {
		g, ok := c.gens[id]
		if !ok {
			continue
		}
		for _, e := range d.Ends {
			if before, _ := c.made[id].Ended(e.Log); before.End == e.End || !g.Contains(e.Token()) || s.deleted(e.Log) {
				continue
			}
			holds, lost := 0, 0
			for _, r := range g.Replicas {
				current := s.brokers[r.Ordinal].disk
				if current.id != r.Disk {
					lost++
				}
				// An heir keeps its promise (O21), so a delayed request can make it copy the tail.
				copiedByHeir := slices.Contains(current.former, r.Disk) && current.held[e.Log] >= e.End
				if old := c.disks[r.Disk]; copiedByHeir || old != nil && old.held[e.Log] >= e.End {
					holds++
				}
			}
			if n := len(g.Replicas); holds < min(topology.Majority(n), n-lost) {
				s.fail("%s ends at %d when %s is closed, and %d of its replicas hold that (O2)", s.logName(e.Log), e.End, s.genName(id), holds)
			}
		}
	}
}

// canonical is what must be the same of a decision wherever it is heard.
func canonical(d topology.Decision) string {
	d.Ends, d.NoEnds, d.Ballot = nil, false, topology.Ballot{}
	d.Next = slices.Clone(d.Next)
	for i := range d.Next {
		d.Next[i].Status = topology.StatusCommitted
	}
	text, err := json.Marshal(d)
	if err != nil {
		panic(err)
	}
	return string(text)
}

// checkEnds: nothing that was acknowledged or shown lies beyond a decided end, and ends never go back (O2, P4).
func (c *checker) checkEnds(d topology.Decision) {
	if d.NoEnds {
		return
	}
	s := c.s
	for _, e := range d.Ends {
		c.ended[e.Log] = max(c.ended[e.Log], e.End)
	}
	for _, id := range d.Closes {
		if parent := c.made[id]; parent != nil && !parent.NoEnds {
			g := c.gens[id]
			for _, e := range parent.Ends {
				if !g.Contains(e.Token()) || s.deleted(e.Log) {
					continue // of the other half of a split, or gone
				}
				if now, ok := d.Ended(e.Log); !ok || now.End < e.End {
					s.fail("%s ended at %d before, and at %d when %s was closed (O2)", s.logName(e.Log), e.End, now.End, s.genName(id))
				}
			}
		}
	}
	for _, id := range d.Closes {
		for _, a := range c.byGen[id] {
			if s.deleted(a.log) {
				continue
			}
			if a.fate == acked {
				c.checkAck(a, d)
			}
			e, _ := d.Ended(a.log)
			for _, v := range a.values {
				if p, ok := c.where[v]; ok && p.offset >= e.End {
					s.fail("offset %d of %s (%s) was below a high watermark, and %s ends at %d", p.offset, s.logName(a.log), v, s.genName(id), e.End)
				}
			}
		}
	}
}

// handed is called when an attempt goes to a leader's core.
func (c *checker) handed(a *attempt, gen topology.GenerationID) {
	a.gen = gen
	c.byGen[gen] = append(c.byGen[gen], a)
}

func (c *checker) checkAck(a *attempt, d topology.Decision) {
	s := c.s
	e, ok := d.Ended(a.log)
	if next := a.base + topology.Offset(len(a.values)); !ok || next > e.End {
		s.fail("%v at %d of %s was acknowledged in %s, which ends at %d (P7)", a.values, a.base, s.logName(a.log), s.genName(a.gen), e.End)
	}
}

// acknowledged is called when a leader answers a batch as written.
func (c *checker) acknowledged(b *broker, a *attempt, base topology.Offset) {
	s := c.s
	if a.fate == acked && a.base != base {
		s.fail("%v of %s was acknowledged at %d and at %d", a.values, s.logName(a.log), a.base, base)
	}
	if a.fate == refused {
		s.fail("%v of %s is acknowledged by b%d at %d, and was refused before", a.values, s.logName(a.log), b.ordinal, base)
	}
	if a.placed && base != a.at {
		s.fail("%v of %s was placed at %d and acknowledged at %d (M1)", a.values, s.logName(a.log), a.at, base)
	}
	a.fate, a.base = acked, base
	c.acks++
	m := c.acked[a.log]
	if m == nil {
		m = map[topology.Offset]string{}
		c.acked[a.log] = m
	}
	for i, v := range a.values {
		o := base + topology.Offset(i)
		if old, ok := m[o]; ok && old != v {
			s.fail("offset %d of %s was acknowledged to %s and now to %s (P1)", o, s.logName(a.log), old, v)
		}
		m[o] = v
		c.pin(b, a.log, o, v)
	}
	if d := c.decisions[a.gen]; d != nil && !d.NoEnds {
		c.checkAck(a, *d)
	}
}

// notWritten is called when a leader answers a batch as never to be stored.
func (c *checker) notWritten(b *broker, a *attempt) {
	if a.fate == acked {
		c.s.fail("%v of %s was acknowledged at %d, and is now refused by b%d", a.values, c.s.logName(a.log), a.base, b.ordinal)
	}
	a.fate = refused
	for _, v := range a.values {
		if p, ok := c.where[v]; ok {
			c.s.fail("%s is at %d of %s, and is now refused by b%d", v, p.offset, c.s.logName(p.log), b.ordinal)
		}
	}
}

// oneOpen checks that of each token at most one generation is open at a majority of its replicas: else two could take
// appends at the same time.
func (c *checker) oneOpen() {
	s := c.s
	count := map[topology.GenerationID]int{}
	var open []topology.Generation
	for _, b := range s.brokers {
		if !b.up {
			continue
		}
		for _, l := range b.replica.core.Generations(b.now()) {
			if l.Sealed || !l.Leader && !l.Follower {
				continue
			}
			count[l.Gen]++
			g := c.gens[l.Gen]
			if count[l.Gen] != topology.Majority(len(g.Replicas)) {
				continue
			}
			for _, other := range open {
				if overlap(other.Range, g.Range) {
					s.fail("%s and %s are both open at a majority", s.genName(other.ID()), s.genName(l.Gen))
				}
			}
			open = append(open, g)
		}
	}
}

func overlap(a, b token.Range) bool { return a.Contains(b.Start) || b.Contains(a.Start) }

// oneLease checks that at most one broker serves the groups of a token (P8).
func (c *checker) oneLease() {
	s := c.s
	type holder struct {
		b   *broker
		gen topology.GenerationID
	}
	var all []holder
	for _, b := range s.brokers {
		if !b.up {
			continue
		}
		for _, l := range b.replica.core.Generations(b.now()) {
			if !l.Lease {
				continue
			}
			all = append(all, holder{b, l.Gen})
		}
	}
	// If any ranges overlap, one of them contains the next start on the ring.
	slices.SortFunc(all, func(a, b holder) int { return cmp.Compare(a.gen.Start, b.gen.Start) })
	for i, h := range all {
		if next := all[(i+1)%len(all)]; len(all) > 1 && c.gens[h.gen].Contains(next.gen.Start) {
			s.fail("b%d has a lease of %s, and b%d one of %s", h.b.ordinal, s.genName(h.gen), next.b.ordinal, s.genName(next.gen))
		}
	}
}
