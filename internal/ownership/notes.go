package ownership

import (
	"fmt"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

// waiting is since when a range, or the first decision, waits for others.
type waiting struct {
	since time.Time
	what  string // as it was logged last; empty: not logged yet
}

// watchWaits logs which of the generations have lacked a quorum for a failure timeout, the brokers
// that they wait for, and their recovery (O14).
func (m *Machine) watchWaits(open []topology.GenerationID) {
	m.noteWaits(topology.Genesis, m.founding(), "cluster has not formed yet; rejecting writes", "cluster formed")
	for _, id := range open {
		g := m.gens[id]
		m.noteWaits(id, m.waits(&g), "quorum lost; range is rejecting writes", "quorum restored")
	}
	for id := range m.waiting {
		if id != topology.Genesis && m.closed[id] != nil {
			delete(m.waiting, id)
		}
	}
}

func (m *Machine) noteWaits(id topology.GenerationID, what, begins, ends string) {
	w := m.waiting[id]
	if what == "" && w == nil {
		return
	}
	fields := []Field{{"token", int64(id.Start)}, {"version", uint32(id.Version)}}
	switch {
	case what == "":
		delete(m.waiting, id)
		if w.what != "" {
			m.note(Info, ends, append(fields, Field{"seconds", m.now.Sub(w.since).Seconds()})...)
		}
	case w == nil:
		m.waiting[id] = &waiting{since: m.now}
	case w.what != what && m.now.Sub(w.since) >= m.cfg.FailureTimeout:
		w.what = what
		m.note(Warn, begins, append(fields, Field{"waits", what})...)
	}
}

// founding tells, for people, what the first decision waits for; empty once there is one (O11).
func (m *Machine) founding() string {
	if len(m.order) > 0 {
		return ""
	}
	var out []string
	for o := range topology.Ordinal(m.n()) {
		p := m.peers[o]
		switch {
		case o == m.cfg.Self:
			if !m.isNew() && m.registers[topology.Genesis] == nil {
				out = append(out, fmt.Sprintf("broker %d (this broker): database is not new", o))
			}
		case p == nil || !p.up:
			out = append(out, fmt.Sprintf("broker %d: down", o))
		case p.info.Size != m.n():
			out = append(out, fmt.Sprintf("broker %d: configured for %d brokers, not %d", o, p.info.Size, m.n()))
		}
	}
	if len(out) == 0 {
		return "broker 0: bootstrapping the cluster"
	}
	return strings.Join(out, "; ")
}

// whyGone tells, for people, why the leader of g cannot lead it.
func (m *Machine) whyGone(g *topology.Generation) string {
	p, ok := m.peers[g.Leader]
	switch {
	case !ok:
		return "not seen since this broker started"
	case p.up && p.info.Disk != g.Replicas[0].Disk:
		return "running with a different disk"
	case p.up && p.info.Run != g.Run:
		return "restarted"
	case p.leaving:
		return "shutting down"
	case !p.up:
		return "down"
	case m.silent[g.ID()]:
		return "no heartbeat received"
	}
	return ""
}
