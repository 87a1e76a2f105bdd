//go:build integration

package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/placement"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership"
)

// Mistakes about which disks may hold records. Each of the last three gives up in fewer cases than
// the one before.
const (
	supersededNotAsked     mutation = "a former replica with a superseded id is no source"
	metDisksSuffice        mutation = "a broker is given up when the disks that were met are superseded"
	namedDisksSuffice      mutation = "a broker is given up when its met and named disks are superseded"
	anyDeclarationSuffices mutation = "a declaration covers disks that are superseded later"
)

// storedDisks returns the broker's records of another broker's disks.
func (b *broker) storedDisks(o topology.Ordinal) map[uuid.UUID]ownership.DiskInfo {
	st, _ := ownership.Load(b.disk.kv) // empty if the power has just failed
	disks := map[uuid.UUID]ownership.DiskInfo{}
	for _, d := range st.Disks {
		if d.Ordinal == o {
			disks[d.Disk] = d
		}
	}
	return disks
}

// namesActiveDisk reports whether a generation names a disk of broker o that is not superseded.
func (b *broker) namesActiveDisk(o topology.Ordinal) bool {
	disks := b.storedDisks(o)
	return slices.ContainsFunc(b.owner.machine.Generations(), func(g topology.Generation) bool {
		r, named := g.Replica(o)
		return named && !disks[r.Disk].Superseded
	})
}

// holders is Machine.Holders, unless a mutation changes it.
func (b *broker) holders(of token.Range) []topology.Ordinal {
	return slices.DeleteFunc(b.owner.machine.Holders(of), func(o topology.Ordinal) bool {
		return b.s.mutation == supersededNotAsked && !b.namesActiveDisk(o)
	})
}

// givenUp is Machine.AllDisksLost, unless a mutation replaces it.
func (b *broker) givenUp(o topology.Ordinal) bool {
	m := b.s.mutation
	if m != metDisksSuffice && m != namedDisksSuffice && m != anyDeclarationSuffices {
		return b.owner.machine.AllDisksLost(o)
	}
	disks := b.storedDisks(o)
	declared := false
	for _, d := range disks {
		if !d.Superseded {
			return false
		}
		declared = declared || d.Lost
	}
	switch m {
	case metDisksSuffice:
		return len(disks) > 0
	case namedDisksSuffice:
		return len(disks) > 0 && !b.namesActiveDisk(o)
	}
	return declared && !b.namesActiveDisk(o)
}

// lastCopy is a scenario in which broker 3 has the only copy of a record and loses power. One of the
// replicas that lack the record cannot reach it, and so never meets the heir.
type lastCopy struct {
	removed        bool // broker 3 is being removed, so no generation names the heir
	declaredBefore bool // an operator declares its previous disk lost before the power loss
	declaredAfter  bool // or afterwards
}

func (c lastCopy) run(s *Sim) {
	s.ready()
	at, holder := s.natural(3), s.brokers[3]
	g := s.latest(at)
	stranger, other := s.brokers[g.Followers[0]], s.brokers[g.Followers[1]]
	replaceDisk := func(b *broker) {
		b.loseDisk()
		b.start()
		s.wait(5 * time.Second)
	}
	if c.declaredBefore || c.declaredAfter {
		replaceDisk(holder)
	}
	if c.declaredBefore {
		s.declare(other, s.destroyed[0])
	}

	s.net.filter = blockRepair
	stranger.crash(false)
	s.write(at, 10*time.Second)
	s.wait(time.Second)
	leader := s.leaderOf(at) // its restart closes the span, which leaves the record to repair
	leader.crash(false)
	leader.start()
	s.wait(2 * time.Second)
	stranger.start()
	s.wait(2 * time.Second)
	replaceDisk(other)
	if c.removed {
		s.resize(3)
		s.ring(30 * time.Second)
	}

	s.link(stranger, holder, false)
	s.powerOff(holder)
	holder.start()
	s.wait(3 * time.Second)
	if c.declaredAfter {
		s.declare(other, s.destroyed[0])
	}
	s.net.filter = func(_, to topology.Ordinal, msg any) bool {
		_, streams := msg.(streaming)
		return !streams || to != holder.ordinal
	}
	s.wait(10 * time.Second)
	s.net.filter = nil
}

// P4, O21: repair waits for an heir, and the simulator notices each mistake that would skip its records.
func TestP4HeirHasTheLastCopy(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name     string
		scenario lastCopy
		mistakes []mutation
	}{
		{"it stays", lastCopy{}, []mutation{metDisksSuffice}},
		{"it is removed", lastCopy{removed: true}, []mutation{supersededNotAsked, namedDisksSuffice}},
		{"an earlier disk was declared lost", lastCopy{removed: true, declaredBefore: true}, []mutation{anyDeclarationSuffices}},
		{"an earlier disk is declared lost later", lastCopy{removed: true, declaredAfter: true}, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			cfg := Config{Brokers: 4, Most: 5, Partitions: []int{6}, Interval: true}
			script(t, 1, cfg, c.scenario.run)
			for _, cfg.Mutation = range c.mistakes {
				err := tryScript(1, cfg, c.scenario.run)
				if err == nil || !strings.Contains(err.Error(), "is skipped, but b3 holds it") {
					t.Errorf("%s: the skipped record was not noticed: %v", cfg.Mutation, err)
				}
			}
		})
	}
}

// P6: the cluster shrinks to a broker that lacks a record, and repair is delayed. The others stay
// until it has the record.
func TestP6RemovedBrokersHaveTheLastCopies(t *testing.T) {
	t.Parallel()
	scenario := func(s *Sim) {
		s.ready()
		ranges := s.placement().Ranges
		elsewhere := slices.IndexFunc(ranges, func(r placement.Range) bool { return !slices.Contains(r.Replicas, 0) })
		s.write(ranges[elsewhere].Start, 5*time.Second)
		s.wait(time.Second)
		s.net.filter = blockRepair
		s.resize(1)
		s.ring(30 * time.Second)
		s.wait(15 * time.Second)
		s.net.filter = nil
	}
	cfg := Config{Brokers: 4, Most: 5, Partitions: []int{24}}
	script(t, 1, cfg, scenario)
	cfg.Mutation = leavesWithRecords
	if err := tryScript(1, cfg, scenario); err == nil || !strings.Contains(err.Error(), "and still: ") {
		t.Errorf("%s: the missing record was not noticed: %v", cfg.Mutation, err)
	}
}

// blockRepair is a network filter that drops the requests of repair.
func blockRepair(_, _ topology.Ordinal, msg any) bool {
	q, ok := msg.(streaming)
	return !ok || !q.decided
}
