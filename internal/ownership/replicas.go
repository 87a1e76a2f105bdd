package ownership

import (
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/placement"
	"github.com/skeinmq/skein/internal/topology"
)

// fill chooses the followers of g, which succeeds the generations in before (R4). In order of
// preference they are:
//
//  1. Natural replicas. One that is down counts only if it was a replica, and so has the records.
//  2. Other live brokers, so that an added broker that never starts delays nothing.
//  3. Live brokers in a zone that already has its share (R6), which 1 and 2 pass over.
//  4. Natural replicas that are down, as long as a majority is up.
//  5. Decommissioning replicas, if there is no live majority without them.
func (m *Machine) fill(g *topology.Generation, before ...topology.Generation) {
	m.fillOf(g, m.placement(), before...)
}

func (m *Machine) fillOf(g *topology.Generation, target *placement.Placement, before ...topology.Generation) {
	g.TxLeader, g.ClusterSize, g.Epoch, g.Status = m.cfg.Self, target.Size(), m.nEpoch(), topology.StatusProposed
	g.Followers = []topology.Ordinal{}
	g.Replicas = []topology.Replica{{Ordinal: g.Leader, Disk: m.diskFor(g.Leader, before)}}
	live := 1
	add := func(o topology.Ordinal, up bool) {
		disk := m.diskFor(o, before)
		if len(g.Replicas) >= placement.ReplicationFactor || o == g.Leader || slices.Contains(g.Followers, o) || disk == uuid.Nil {
			return
		}
		r := topology.Replica{Ordinal: o, Disk: disk}
		if m.superseded(r) {
			return
		}
		g.Followers = append(g.Followers, o)
		g.Replicas = append(g.Replicas, r)
		if up {
			live++
		}
	}
	fits := func(o topology.Ordinal) bool {
		return target.ZoneSafe(append([]topology.Ordinal{o, g.Leader}, g.Followers...))
	}
	want := min(placement.ReplicationFactor, target.Size())
	around := target.Candidates(g.Start)
	for i, o := range around {
		up, kept := m.isUp(o), i < want && (len(before) == 0 || wasReplica(o, before))
		if (up || kept) && len(g.Replicas) < want && fits(o) {
			add(o, up)
		}
	}
	for _, o := range around {
		if m.isUp(o) && len(g.Replicas) < want {
			add(o, true)
		}
	}
	for _, o := range around[:want] {
		if len(g.Replicas) < want && live >= topology.Majority(len(g.Replicas)+1) {
			add(o, false)
		}
	}
	for i := range before {
		for _, r := range before[i].Replicas {
			if live < topology.Majority(len(g.Replicas)) && m.absent(r) == "" {
				add(r.Ordinal, true)
			}
		}
	}
}

func wasReplica(o topology.Ordinal, before []topology.Generation) bool {
	return slices.ContainsFunc(before, func(g topology.Generation) bool { _, ok := g.Replica(o); return ok })
}

// isUp tells whether a broker answers.
func (m *Machine) isUp(o topology.Ordinal) bool {
	p, ok := m.peers[o]
	return o == m.cfg.Self || ok && p.up
}

// diskFor is the disk with which o is named: that it has now when it is up, else the one it was named with last, and it
// is named with another one only once it is up again (O12).
func (m *Machine) diskFor(o topology.Ordinal, before []topology.Generation) uuid.UUID {
	if o == m.cfg.Self {
		return m.cfg.Disk
	}
	p, known := m.peers[o]
	if known && p.up {
		return p.info.Disk
	}
	for i := range before {
		if r, ok := before[i].Replica(o); ok {
			return r.Disk
		}
	}
	if known {
		return p.info.Disk
	}
	return m.lastDisk(o)
}

// feasible tells whether a majority of the replicas of each generation is there, and each leader (R4), as far as is known
// here. Who would close a generation without need looks first: a generation that was sealed takes no writes until it is
// decided.
func (m *Machine) feasible(next []topology.Generation) bool {
	for i := range next {
		here := 0
		for j, r := range next[i].Replicas {
			if m.absent(r) == "" {
				here++
			} else if j == 0 {
				return false
			}
		}
		if here < topology.Majority(len(next[i].Replicas)) {
			return false
		}
	}
	return len(next) > 0
}

// sameReplicas tells whether two generations have the same leader in the same run, and the same replicas with the same disks.
func sameReplicas(a, b *topology.Generation) bool {
	if a.Leader != b.Leader || a.Run != b.Run || len(a.Replicas) != len(b.Replicas) {
		return false
	}
	return !slices.ContainsFunc(a.Replicas, func(r topology.Replica) bool { return !slices.Contains(b.Replicas, r) })
}

// wrongReplicas reports whether this broker is g's natural leader and should replace its followers
// with the natural ones, which have all been up for a while (R4).
func (m *Machine) wrongReplicas(g *topology.Generation) bool {
	natural := m.placement().At(g.Start).Replicas
	if !m.leads(g) || natural[0] != m.cfg.Self {
		return false
	}
	same := len(natural) == len(g.Replicas)
	for _, o := range natural {
		if o != m.cfg.Self {
			if p := m.peers[o]; p == nil || !p.up || p.leaving || m.now.Sub(p.since) < m.cfg.ReturnDelay {
				return false
			}
		}
		_, ok := g.Replica(o)
		same = same && ok
	}
	return !same
}
