package ownership

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

// suspicionKey names a leader and the follower that is asked about it. A leader's ranges have
// different followers, and one follower's response says nothing about the other ranges.
type suspicionKey struct{ leader, witness topology.Ordinal }

// suspicion is the question whether others see a broker down too (O8).
type suspicion struct {
	asking  bool
	askedAt time.Time
	down    bool // as the other one said at askedAt
}

// believed is how long an answer to AskUp holds, and after how long it is asked again.
const (
	believed = time.Second
	askAgain = 50 * time.Millisecond
)

// act starts the attempts that are due. It runs at the end of each Step, so the order of events does
// not matter. Safety does not depend on it.
func (m *Machine) act() {
	m.expire()
	m.genesis()
	for _, id := range m.relevant() {
		g := m.gens[id]
		m.watchLeader(&g)
		if m.attempts[id] != nil || m.now.Before(m.notBefore[id]) || m.derivations[id] != nil {
			continue
		}
		if m.forces(&g) {
			m.launch(&attempt{g: g, reason: "recover", split: -1, forced: true})
			continue
		}
		if m.live(&g) < m.need(&g) {
			continue
		}
		if reason := m.reason(&g); reason != "" {
			m.begin(g, reason)
		} else if m.leaving || m.isLeaver() {
			continue
		} else if o := m.splitsFor(&g); o >= 0 {
			m.launch(&attempt{g: g, reason: "split", split: o})
		} else if with := m.joins(&g); with != nil {
			m.launch(&attempt{g: g, with: with, reason: "join", split: -1})
		}
	}
	m.askSplit()
	m.sayGoodbye()
	m.handOverUnwritable()
	m.settle()
}

// reason is why this broker should close g and lead what follows; empty when it should not.
func (m *Machine) reason(g *topology.Generation) string {
	id := g.ID()
	if m.leaving || m.isLeaver() { // R4
		return ""
	}
	if !m.votes(g) {
		return m.reasonOutside(g)
	}
	r := m.registers[id]
	switch {
	case r != nil && r.copying != nil:
		return ""
	case m.ledByOldRun(g):
		return "restart" // O15
	case m.now.Before(m.stepDown[id]) && g.Leader != m.cfg.Self:
		return "goodbye"
	case m.failsOver(g):
		return "failover"
	case m.namesNewDisk(g):
		return "new disk"
	case m.mustLeave(g):
		return m.lost[id]
	case r == nil && m.drains(g):
		return "drain" // O10
	case m.returns(g):
		return "return"
	case r != nil && m.finishes(r):
		return "finish" // O7
	case r == nil && m.wrongReplicas(g):
		return "replicas"
	}
	return ""
}

// reasonOutside is why a broker that is no replica of g should close it: its leader leaves the cluster (O10), or this is the
// natural leader (O8).
func (m *Machine) reasonOutside(g *topology.Generation) string {
	_, otherDisk := g.Replica(m.cfg.Self) // the leader names the new one, unless that leaves (O12)
	switch {
	case m.drains(g):
		return "drain"
	case !otherDisk && m.returns(g) && m.feasible([]topology.Generation{m.follow(g, "return")}):
		return "return"
	}
	return ""
}

// ledByOldRun: this broker led g before it restarted (O15).
func (m *Machine) ledByOldRun(g *topology.Generation) bool {
	return g.Leader == m.cfg.Self && g.Run != m.cfg.Run
}

// leads: this run leads g, decided and not sealed here.
func (m *Machine) leads(g *topology.Generation) bool {
	return g.Leader == m.cfg.Self && g.Run == m.cfg.Run && m.votes(g)
}

// leaderGone tells whether the leader of g cannot lead it, for this broker; certain when nobody else needs to be asked.
func (m *Machine) leaderGone(g *topology.Generation) (gone, certain bool) {
	if g.Leader == m.cfg.Self {
		return !m.leads(g), true
	}
	p, ok := m.peers[g.Leader]
	switch {
	case !ok:
		// Never heard of in this run of ours: its detector has not told of it yet, so a while is given.
		return m.now.Sub(m.started) >= m.cfg.FailureTimeout, false
	case p.up && (p.info.Disk != g.Replicas[0].Disk || p.info.Run != g.Run):
		return true, true // O12, O15: another disk or run
	case p.leaving:
		return true, true
	case !p.up || m.silent[g.ID()]:
		return true, false
	}
	return false, false
}

// watchLeader notes since when the leader of g is gone.
func (m *Machine) watchLeader(g *topology.Generation) {
	id := g.ID()
	if gone, _ := m.leaderGone(g); !gone {
		delete(m.downSince, id)
	} else if _, ok := m.downSince[id]; !ok {
		m.downSince[id] = m.now
	}
}

// failsOver is O8: the leader is gone, and this broker is the first live follower. Where that one does nothing for a
// while the next one steps in.
func (m *Machine) failsOver(g *topology.Generation) bool {
	gone, certain := m.leaderGone(g)
	if !gone || g.Leader == m.cfg.Self || m.restarting(g) {
		return false
	}
	place := slices.Index(m.successors(g), m.cfg.Self)
	if m.now.Sub(m.downSince[g.ID()]) < time.Duration(place)*2*m.cfg.FailureTimeout {
		return false
	}
	return certain || m.othersAgree(g)
}

// restartGrace is how long followers leave a generation to its leader that came back in another run: it closes its old
// generation itself, at once, and two proposers would only hold each other up.
const restartGrace = 150 * time.Millisecond

// restarting: the leader of g has just come back.
func (m *Machine) restarting(g *topology.Generation) bool {
	p, ok := m.peers[g.Leader]
	return ok && p.up && !p.leaving && p.info.Disk == g.Replicas[0].Disk && p.info.Run != g.Run && m.now.Sub(p.since) < restartGrace
}

// canLead: a replica is up and stays.
func (m *Machine) canLead(r topology.Replica) bool {
	return m.absent(r) == "" && !m.leaver(r.Ordinal) && (r.Ordinal == m.cfg.Self || !m.peers[r.Ordinal].leaving)
}

// othersAgree reports whether g's other live follower also sees the leader as down, so that a
// follower with a broken link does not take over. No response counts as disagreement.
func (m *Machine) othersAgree(g *topology.Generation) bool {
	i := slices.IndexFunc(g.Replicas, func(r topology.Replica) bool {
		return r.Ordinal != m.cfg.Self && r.Ordinal != g.Leader && m.absent(r) == ""
	})
	if i < 0 {
		return true
	}
	key := suspicionKey{g.Leader, g.Replicas[i].Ordinal}
	s := m.suspicions[key]
	if s == nil {
		s = &suspicion{}
		m.suspicions[key] = s
	}
	switch {
	case s.asking:
		return false
	case s.down && m.now.Sub(s.askedAt) < believed:
		return true
	case !s.askedAt.IsZero() && m.now.Sub(s.askedAt) < askAgain:
		return false
	}
	s.asking, s.askedAt, s.down = true, m.now, false
	m.call(key.witness, topology.AskUp{About: g.Leader}, m.cfg.ProposeTimeout/2, func(resp any, err error) {
		up, ok := resp.(topology.Up)
		s.asking, s.askedAt, s.down = false, m.now, ok && err == nil && !up.Up
	})
	return false
}

// seesUp answers AskUp.
func (m *Machine) seesUp(o topology.Ordinal) bool {
	p, ok := m.peers[o]
	if !ok || !p.up || p.leaving {
		return o == m.cfg.Self
	}
	for _, id := range m.open {
		if m.gens[id].Leader == o && m.silent[id] {
			return false
		}
	}
	return true
}

func (m *Machine) leaderSilent(ev LeaderSilent) {
	if _, ok := m.gens[ev.Gen]; !ok || m.closed[ev.Gen] != nil {
		return
	}
	if ev.Silent {
		m.silent[ev.Gen] = true
	} else {
		delete(m.silent, ev.Gen)
	}
}

// namesNewDisk is O12: the leader closes its generation when a replica is back with another disk, and names that.
func (m *Machine) namesNewDisk(g *topology.Generation) bool {
	if !m.leads(g) {
		return false
	}
	for _, r := range g.Replicas[1:] {
		if p, ok := m.peers[r.Ordinal]; ok && p.up && p.info.Disk != r.Disk {
			return true
		}
	}
	return false
}

// giveUp notes that this broker should not go on leading a generation.
func (m *Machine) giveUp(id topology.GenerationID, why string) {
	if g, ok := m.gens[id]; ok && m.closed[id] == nil && m.leads(&g) {
		m.lost[id] = why
		m.note(Warn, "giving up leadership of a range", Field{"token", int64(id.Start)}, Field{"version", uint32(id.Version)}, Field{"why", why})
	}
}

// lostMajority is O8. While too few replicas are there, or have just come, nothing is to be gained: replication goes on
// with those that come back, and tells again after another lease.
func (m *Machine) lostMajority(id topology.GenerationID) {
	g, ok := m.gens[id]
	if !ok {
		return
	}
	steady := 0
	for _, r := range g.Replicas {
		if m.absent(r) == "" && (r.Ordinal == m.cfg.Self || m.now.Sub(m.peers[r.Ordinal].since) >= m.cfg.Lease) {
			steady++
		}
	}
	if steady >= m.need(&g) {
		m.giveUp(id, "no quorum for a lease")
	}
}

// mustLeave: this broker cannot go on leading g. It asks the first live follower to take over, and closes g itself when
// none is there or nothing has come of that.
func (m *Machine) mustLeave(g *topology.Generation) bool {
	id := g.ID()
	if m.lost[id] == "" || !m.leads(g) {
		return false
	}
	asked, ok := m.leaveAsked[id]
	if !ok && m.askToLead(g, m.lost[id]) {
		return false
	}
	return !ok || m.now.Sub(asked) >= m.cfg.FailureTimeout
}

// askToLead sends StepDown to the first live follower; false when there is none.
func (m *Machine) askToLead(g *topology.Generation, reason string) bool {
	successors := m.successors(g)
	if len(successors) == 0 {
		return false
	}
	m.leaveAsked[g.ID()] = m.now
	m.call(successors[0], topology.StepDown{Generation: g.ID(), Reason: reason}, m.cfg.ProposeTimeout, func(any, error) {})
	return true
}

// steppedDown: the leader of a generation asked this broker to take it over.
func (m *Machine) steppedDown(req topology.StepDown) {
	if req.Reason == slowReason && m.slow.active(m.now) || req.Reason == unwritableReason && m.unwritable {
		return
	}
	if _, ok := m.gens[req.Generation]; ok && m.closed[req.Generation] == nil {
		m.stepDown[req.Generation] = m.now.Add(2 * m.cfg.FailureTimeout)
	}
}

// deposal is how a natural leader lost a range that it led.
type deposal struct {
	led   time.Time // since when this run led it
	times int       // in a row
	until time.Time // it does not come back before
}

// steady is how long a leader must have led so that what made it lose the range counts as over.
const steady = time.Minute

// led takes note of a decision that makes this run leader, or takes that from it. Who loses a range again and again, as its
// disk fails or nobody hears it, comes back ever later: each change of leaders holds up those who produce.
func (m *Machine) led(d *topology.Decision) {
	for i := range d.Next {
		g := &d.Next[i]
		lost := m.deposals[g.Start]
		if g.Leader == m.cfg.Self && g.Run == m.cfg.Run {
			if lost == nil {
				lost = &deposal{}
				m.deposals[g.Start] = lost
			}
			lost.led = m.now
		} else if lost != nil && !lost.led.IsZero() {
			if m.now.Sub(lost.led) >= steady {
				lost.times = 0
			}
			lost.until = m.now.Add(m.cfg.ReturnDelay << min(lost.times, 5))
			lost.times, lost.led = lost.times+1, time.Time{}
		}
	}
}

// returns reports whether this broker should take over g as its natural leader (O8). Both it and
// the current leader must be stable, and must use the same kind of placement (R8).
func (m *Machine) returns(g *topology.Generation) bool {
	if g.Leader == m.cfg.Self || m.unwritable || m.placement().At(g.Start).Leader() != m.cfg.Self {
		return false
	}
	if m.registers[g.ID()] != nil || m.now.Sub(m.awake) < m.cfg.ReturnDelay || m.slow.active(m.now) {
		return false
	}
	if lost := m.deposals[g.Start]; lost != nil && m.now.Before(lost.until) {
		return false
	}
	p := m.peers[g.Leader]
	return p != nil && p.up && p.info.Balanced == m.balanced() && m.now.Sub(p.since) >= m.cfg.ReturnDelay
}

// sayGoodbye asks others to lead what this broker leads (O8).
func (m *Machine) sayGoodbye() {
	if !m.leaving {
		return
	}
	for _, id := range m.open {
		g := m.gens[id]
		if !m.leads(&g) || m.live(&g) < m.need(&g) {
			continue
		}
		if asked, ok := m.leaveAsked[id]; !ok || m.now.Sub(asked) >= m.cfg.FailureTimeout/2 {
			m.askToLead(&g, "goodbye")
		}
	}
}

// Left tells, after Leave, that nobody is left who could take over anything from this broker.
func (m *Machine) Left() bool {
	if !m.leaving {
		return false
	}
	for _, id := range m.open {
		g := m.gens[id]
		if !m.leads(&g) || m.live(&g) < m.need(&g) {
			continue
		}
		if slices.ContainsFunc(g.Replicas[1:], m.canLead) {
			return false
		}
	}
	return true
}

// waits tells, for people, what a generation waits for; empty when it can be decided.
func (m *Machine) waits(g *topology.Generation) string {
	if m.live(g) >= m.need(g) {
		return ""
	}
	var out []string
	for _, r := range g.Replicas {
		if why := m.absent(r); why != "" {
			out = append(out, fmt.Sprintf("broker %d: %s", r.Ordinal, why))
		}
	}
	return strings.Join(out, "; ")
}
