package ownership

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

var (
	// errParentUnknown: a decision came before the one that made what it closes.
	errParentUnknown = errors.New("the preceding decision is unknown")
	// errEndsMissing: a decision came without the ends that this broker needs to cut its logs.
	errEndsMissing = errors.New("the decision's log ends are missing")
)

func compareIDs(a, b topology.GenerationID) int {
	return cmp.Or(cmp.Compare(a.Start, b.Start), cmp.Compare(a.Version, b.Version))
}

func overlap(a, b token.Range) bool { return a.Contains(b.Start) || b.Contains(a.Start) }

// remember indexes a decision whose parents are known.
func (m *Machine) remember(d *topology.Decision) {
	m.order = append(m.order, d)
	for _, id := range d.Closes {
		m.closed[id] = d
		m.open = slices.DeleteFunc(m.open, func(o topology.GenerationID) bool { return o == id })
	}
	for i := range d.Next {
		d.Next[i].Status = topology.StatusCommitted
		g := d.Next[i]
		m.gens[g.ID()] = g
		m.made[g.ID()] = d
		m.open = append(m.open, g.ID())
	}
	slices.SortFunc(m.open, compareIDs)
	m.target.relevant = nil
	m.seeBallot(d.Ballot)
	if m.cluster == uuid.Nil {
		m.cluster = d.Cluster
	}
}

// concerns tells whether this broker is or was among the replicas that d is about, with any disk: a disk that counts as new
// may still hold logs, which must be cut (P4).
func (m *Machine) concerns(d *topology.Decision) bool { return m.named(d, m.cfg.Self) }

// needsEnds tells whether this broker must know where d ends the logs: it may hold records of what is closed, or takes part in
// what follows. A disk that came later than d holds none; those who could tell may be gone by then (O10).
func (m *Machine) needsEnds(d *topology.Decision) bool {
	for i := range d.Next {
		if m.votes(&d.Next[i]) {
			return true
		}
	}
	for _, id := range d.Closes {
		g := m.gens[id]
		if r, ok := g.Replica(m.cfg.Self); ok && (r.Disk == m.cfg.Disk || id.Version <= m.cfg.Above) {
			return true
		}
	}
	return false
}

// named tells whether d is about generations that name o as a replica. Those get the ends (O13).
func (m *Machine) named(d *topology.Decision, o topology.Ordinal) bool {
	for i := range d.Next {
		if _, ok := d.Next[i].Replica(o); ok {
			return true
		}
	}
	for _, id := range d.Closes {
		g := m.gens[id]
		if _, ok := g.Replica(o); ok {
			return true
		}
	}
	return false
}

// learn takes in a decision that a majority accepted (O3). It is persisted before anything follows from it: the cut of
// what is longer, the opening of what comes next, an answer. Errors: errParentUnknown, errEndsMissing,
// ErrOtherCluster, topology.ErrInvalid.
func (m *Machine) learn(d topology.Decision, pollsFrom time.Time) error {
	if err := checkDecision(&d); err != nil {
		return err
	}
	if m.attach(&d); m.pruned(d.Closes[0]) {
		return nil
	}
	for _, id := range d.Closes {
		if known, ok := m.closed[id]; ok {
			return m.compareKnown(known, &d)
		}
	}
	for _, id := range d.Closes {
		if _, ok := m.gens[id]; !ok && id != topology.Genesis {
			return errParentUnknown
		}
	}
	if err := m.checkRanges(&d); err != nil {
		return err
	}
	if m.cluster != uuid.Nil && d.Cluster != m.cluster {
		return ErrOtherCluster
	}
	if d.NoEnds && m.needsEnds(&d) && !m.truncatedFor(&d) {
		return errEndsMissing
	}
	d.Next = slices.Clone(d.Next)
	m.remember(&d)
	if d.Closes[0] == topology.Genesis {
		m.heardSize(m.wish.N, m.wish.Epoch) // what was held back until now (O11)
	}
	m.heardSizeOf(&d)
	p := Persist{Puts: append([]KV{clusterKV(m.cluster)}, m.decisionKVs(&d)...)}
	for _, id := range d.Closes {
		p.Dels = append(p.Dels, registerKeys(m.registers[id], id)...)
	}
	for _, disk := range m.replaced(&d) {
		p.Puts = append(p.Puts, m.supersede(disk)...)
	}
	m.emit(p)
	m.led(&d)
	if d.Closes[0] == topology.Genesis {
		pollsFrom = m.now // nobody had a lease before
	}
	for i := range d.Next {
		g := &d.Next[i]
		fields := []Field{
			{"token", int64(g.Start)}, {"version", uint32(g.Version)}, {"leader", int(g.Leader)}, {"reason", g.Reason},
			{"proposer", int(d.Ballot.Ordinal)}, {"round", d.Ballot.Round}, {"tx", d.Tx},
		}
		if wait := pollsFrom.Sub(m.now); wait > 0 && g.Leader == m.cfg.Self {
			fields = append(fields, Field{"pollsAfter", wait.Seconds()}) // P8
		}
		m.note(Info, "generation committed", fields...)
	}
	if !d.NoEnds && m.concerns(&d) {
		m.apply(&d)
	}
	for i := range d.Next {
		m.openUp(d.Next[i].ID(), pollsFrom)
	}
	m.emit(Changed{})
	for _, id := range d.Closes {
		m.dropRegister(id)
	}
	return nil
}

// compareKnown is for a decision that is heard again. A generation is closed once: two decisions for it mean that an
// invariant broke, and going on would lose records.
func (m *Machine) compareKnown(known, d *topology.Decision) error {
	sameSpan := !known.Pruned && !d.Pruned || known.Next[0].Version == d.Next[0].Version
	if sameSpan && known.Tx != d.Tx {
		m.emit(Fatal{fmt.Errorf("generation %v is closed by two decisions, %v and %v", d.Closes, known.Tx, d.Tx)})
	}
	return nil
}

// replaced are the disks that d names no more because the broker came with another one.
func (m *Machine) replaced(d *topology.Decision) []topology.Replica {
	var old []topology.Replica
	for _, id := range d.Closes {
		for _, r := range m.gens[id].Replicas {
			for i := range d.Next {
				if now, ok := d.Next[i].Replica(r.Ordinal); ok && now.Disk != r.Disk {
					old = append(old, r)
					break
				}
			}
		}
	}
	return old
}

// openUp opens a generation in replication if this broker is one of its replicas.
func (m *Machine) openUp(id topology.GenerationID, pollsFrom time.Time) {
	g := m.gens[id]
	if !m.votes(&g) {
		return
	}
	d := m.made[id]
	m.polls[id] = pollsFrom
	open := Open{Gen: g, Begins: d.Ends, PollsFrom: pollsFrom}
	if len(d.Next) > 1 {
		open.Begins = topology.EndsIn(d.Ends, g.Range)
	}
	if r, ok := m.registers[id]; ok {
		open.Promised = r.promised
	}
	m.emit(open)
}

// dropRegister forgets what was promised for a generation that is closed now. Who waits for an answer hears that.
func (m *Machine) dropRegister(id topology.GenerationID) {
	if r, ok := m.registers[id]; ok {
		delete(m.registers, id)
		m.answerWaiters()
		if r.copying != nil {
			m.reply(r.copying.ask, topology.Copied{Outcome: topology.OutcomeClosed})
		}
	}
	if at := m.attempts[id]; at != nil {
		for _, g := range at.closing() {
			delete(m.attempts, g.ID())
		}
	}
	delete(m.derivations, id)
	delete(m.drainSince, id)
	delete(m.failures, id)
	delete(m.notBefore, id)
	delete(m.silent, id)
	delete(m.lost, id)
	delete(m.stepDown, id)
	delete(m.downSince, id)
	delete(m.leaveAsked, id)
	delete(m.polls, id)
}

// votes tells whether this broker is a replica of g with the disk that g names (O12). In a cluster of one there is nobody
// else to lose, so its broker goes on whatever became of its disk; once it has grown, others may have closed g long ago.
func (m *Machine) votes(g *topology.Generation) bool {
	r, ok := g.Replica(m.cfg.Self)
	if d := m.made[g.ID()]; d != nil && d.NoEnds && len(g.Replicas) > 1 {
		return false // g is closed, and this broker does not know where its spans begin (O20)
	}
	return ok && (r.Disk == m.cfg.Disk || len(g.Replicas) == 1 && m.n() == 1)
}

// chain are the decisions that made generations over r above a version, parents first.
func (m *Machine) chain(r token.Range, above topology.Version) []*topology.Decision {
	var chain []*topology.Decision
	for _, d := range m.order {
		if slices.ContainsFunc(d.Next, func(g topology.Generation) bool { return g.Version > above && overlap(g.Range, r) }) {
			chain = append(chain, d)
		}
	}
	return chain
}

// have is the highest version known over r.
func (m *Machine) have(r token.Range) topology.Version {
	var v topology.Version
	for _, id := range m.open {
		if g := m.gens[id]; overlap(g.Range, r) {
			v = max(v, id.Version)
		}
	}
	return v
}

// least is the lowest version known of a part of r.
func (m *Machine) least(r token.Range) topology.Version {
	var v topology.Version
	for _, id := range m.open {
		if g := m.gens[id]; overlap(g.Range, r) && (v == 0 || id.Version < v) {
			v = id.Version
		}
	}
	return v
}

// chainOf are the decisions above a version that made what an attempt closes, parents first.
func (m *Machine) chainOf(at *attempt, above topology.Version) []*topology.Decision {
	chain := m.chain(at.g.Range, above)
	if at.with == nil {
		return chain
	}
	has := map[*topology.Decision]bool{}
	for _, d := range append(chain, m.chain(at.with.Range, above)...) {
		has[d] = true
	}
	return slices.DeleteFunc(slices.Clone(m.order), func(d *topology.Decision) bool { return !has[d] })
}

// maxKnown and maxEnds bound an answer that holds decisions.
const (
	maxKnown = 64
	maxEnds  = 20000
)

// knownFor is what closed a generation and what came after it, for a broker that did not know.
func (m *Machine) knownFor(o topology.Ordinal, id topology.GenerationID) []topology.Decision {
	after := map[topology.GenerationID]bool{id: true}
	var list []*topology.Decision
	for _, d := range m.order {
		if slices.ContainsFunc(d.Closes, func(c topology.GenerationID) bool { return after[c] }) {
			list = append(list, d)
			for i := range d.Next {
				after[d.Next[i].ID()] = true
			}
		}
	}
	known, _ := m.bounded(o, list)
	return known
}

// bounded is the front of a list that fits into one answer, at least one decision, each as it goes to o.
func (m *Machine) bounded(o topology.Ordinal, list []*topology.Decision) (_ []topology.Decision, more bool) {
	var out []topology.Decision
	ends := 0
	for _, d := range list {
		sent := m.forPeer(d, o)
		ends += len(sent.Ends)
		if len(out) > 0 && (len(out) == maxKnown || ends > maxEnds) {
			return out, true
		}
		out = append(out, sent)
	}
	return out, false
}

// forPeer is d as it goes to o: without the ends where o is no replica (O13).
func (m *Machine) forPeer(d *topology.Decision, o topology.Ordinal) topology.Decision {
	sent := *d
	if !m.named(d, o) {
		sent.Ends, sent.NoEnds = nil, true
	}
	return sent
}

// decisionsFor answers a broker that compared digests (O13): all that is not before or in what it knows.
func (m *Machine) decisionsFor(o topology.Ordinal, f topology.FetchDecisions) topology.Decisions {
	has := map[*topology.Decision]bool{}
	var mark func(id topology.GenerationID)
	mark = func(id topology.GenerationID) {
		for d := m.made[id]; d != nil && !has[d]; {
			has[d] = true
			for _, c := range d.Closes[1:] {
				mark(c)
			}
			d = m.made[d.Closes[0]]
		}
	}
	for _, id := range f.Above {
		mark(m.nearestKnown(id))
	}
	var list []*topology.Decision
	for _, d := range m.order {
		if !has[d] {
			list = append(list, d)
		}
	}
	known, more := m.bounded(o, list)
	return topology.Decisions{Decisions: known, More: more, Derived: m.derive(f.Derive)}
}

// learnAll takes in decisions that another broker knows.
func (m *Machine) learnAll(known []topology.Decision) {
	for _, d := range known {
		switch err := m.learn(d, m.unknownLease()); { // those of other ranges may be taken in all the same
		case errors.Is(err, errParentUnknown), errors.Is(err, errEndsMissing): // see warnOfDerivations
			m.note(Debug, "cannot apply a decision yet", Field{"tx", d.Tx}, Field{"error", err})
		case err != nil:
			m.warn("failed to apply a decision", Field{"tx", d.Tx}, Field{"error", err})
		}
	}
}

// unknownLease is when every lease that the generations before may have granted has run out (P8).
func (m *Machine) unknownLease() time.Time { return m.now.Add(m.leaseBound(m.cfg.Lease)) }

// leaseBound adds 10 % for clocks that drift.
func (m *Machine) leaseBound(d time.Duration) time.Duration { return d + d/10 }
