package ownership

import (
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// splitAsk is a broker's pending request to split off its natural ranges (O9).
type splitAsk struct {
	disk, run uuid.UUID
	until     time.Time
}

// askAgainToSplit is how often a new broker asks: what it asks is one round between two brokers that are up.
const askAgainToSplit = 200 * time.Millisecond

// askSplit sends SplitStart to the leader of each generation that has the start of one of this
// broker's natural ranges inside it (O9). That leader may be this broker.
func (m *Machine) askSplit() {
	if len(m.order) == 0 || m.leaving || m.isLeaver() || m.now.Before(m.splitAgain) {
		return
	}
	for _, id := range m.relevant() {
		g := m.gens[id]
		if _, ok := m.splitPoint(&g, m.cfg.Self); !ok || !m.isUp(g.Leader) {
			continue
		}
		m.splitAgain = m.now.Add(askAgainToSplit)
		m.call(g.Leader, topology.SplitStart{
			Ordinal: m.cfg.Self, Disk: m.cfg.Disk, Run: m.cfg.Run, Size: m.n(), Epoch: m.nEpoch(),
		}, m.cfg.ProposeTimeout, func(any, error) {})
	}
}

// splitAsked: a broker asked for a split. What comes late counts only as long as it is in the run that asked.
func (m *Machine) splitAsked(s topology.SplitStart) {
	m.heardSize(s.Size, s.Epoch)
	if int(s.Ordinal) < m.n() {
		m.splits[s.Ordinal] = splitAsk{s.Disk, s.Run, m.now.Add(2 * m.cfg.FailureTimeout)}
	}
}

// here tells whether a broker is up in a run, and wants to stay.
func (m *Machine) here(o topology.Ordinal, disk, run uuid.UUID) bool {
	if o == m.cfg.Self {
		return disk == m.cfg.Disk && run == m.cfg.Run
	}
	p, ok := m.peers[o]
	return ok && p.up && !p.leaving && p.info.Disk == disk && p.info.Run == run
}

// splitPoint returns the last token inside g at which a natural range of broker o starts.
func (m *Machine) splitPoint(g *topology.Generation, o topology.Ordinal) (token.Token, bool) {
	for _, r := range slices.Backward(m.placement().Inside(g.Range)) {
		if r.Leader() == o {
			return r.Start, true
		}
	}
	return 0, false
}

// splitsFor returns the broker for which this one should split g now, or -1. It splits from the
// end, so that the part that changes hands seldom has to be split again.
func (m *Machine) splitsFor(g *topology.Generation) topology.Ordinal {
	if !m.leads(g) || m.registers[g.ID()] != nil {
		return -1
	}
	for _, r := range slices.Backward(m.placement().Inside(g.Range)) {
		o := r.Leader()
		if s := m.splits[o]; m.now.Before(s.until) && m.here(o, s.disk, s.run) && m.feasible(m.splitInto(g, o)) {
			return o
		}
	}
	return -1
}

// splitInto returns the two parts of g. This broker keeps the first, and o leads the second (O9).
// If the placement has changed during the attempt and o has no range there, g continues whole.
func (m *Machine) splitInto(g *topology.Generation, o topology.Ordinal) []topology.Generation {
	at, ok := m.splitPoint(g, o)
	if !ok {
		return []topology.Generation{m.follow(g, "finish")}
	}
	first, second := *g, *g
	first.End, second.Start = at, at
	first.Leader, first.Run = m.cfg.Self, m.cfg.Run
	second.Leader, second.Run = o, m.cfg.Run
	if p := m.peers[o]; o != m.cfg.Self {
		second.Run = p.info.Run
	}
	next := []topology.Generation{first, second}
	for i := range next {
		next[i].Version, next[i].Parents, next[i].Reason = g.Version+1, []topology.GenerationID{g.ID()}, "split" // O16
		m.fill(&next[i], *g)
	}
	return next
}
