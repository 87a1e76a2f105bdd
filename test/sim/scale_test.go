//go:build integration

package sim

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership"
)

// resize is a wish of those who run the cluster: N becomes n. Each broker hears of it in its own time, as discovery would tell;
// new brokers start, and those that are to leave go when nobody needs them any more.
func (s *Sim) resize(n int) {
	s.epoch++
	s.tracef(nil, "N IS %d, WAS %d, epoch %d", n, s.size, s.epoch)
	s.oneLeft = s.oneLeft || n == 1
	s.size, s.target = n, nil
	epoch := s.epoch
	most := 300 * time.Millisecond
	if s.chance(0.3) {
		most = 3 * time.Second
	}
	for _, b := range s.brokers {
		if b.gone && int(b.ordinal) < n {
			b.gone, b.size, b.epoch = false, n, epoch
			if b.disk.start > 0 && s.chance(0.3) {
				b.loseDisk() // its volume was not kept
			}
			b.comeBack(s.between(0, most))
			continue
		}
		s.after(s.between(0, most), func() {
			if epoch < b.epoch {
				return
			}
			b.size, b.epoch = n, epoch // also where it is down: its settings
			if b.up {
				b.whenAwake(func() { b.ownerEvent(ownership.Size{N: n, Epoch: epoch}) })
			}
		})
	}
}

// here are the brokers that are part of the cluster or have not left it yet.
func (s *Sim) here() []*broker {
	return slices.DeleteFunc(slices.Clone(s.brokers), func(b *broker) bool { return b.gone })
}

// watchDecommissioning ends the brokers that are to leave once they may (O10).
func (s *Sim) watchDecommissioning() {
	var look func()
	look = func() {
		for _, b := range s.brokers[s.size:] {
			if b.up && !b.gone && s.now >= b.pausedUntil && b.mayGo() {
				s.tracef(b, "LEAVES")
				if err := b.store.Close(); err != nil {
					s.tracef(b, "close: %v", err)
				}
				for _, o := range s.brokers {
					if o.up && o != b { // it says goodbye, and that is heard, or it would be waited for
						o.whenAwake(func() { o.ownerEvent(ownership.PeerLeaving{Ordinal: b.ordinal, Run: b.run}) })
					}
				}
				b.end()
				b.disk.fs.Kill()
				b.gone = true
			}
		}
		s.after(200*time.Millisecond, look)
	}
	s.after(200*time.Millisecond, look)
}

// mayGo tells whether nobody needs a broker for what is open or may be decided, and whether a majority of the replicas of
// each range has all that it holds (P6). What the others hold they would tell it.
func (b *broker) mayGo() bool {
	s := b.s
	if s.mutation == leavesNamed {
		return b.self().Size <= int(b.ordinal)
	}
	if !b.owner.machine.Released() {
		return false
	}
	if s.mutation == leavesWithRecords {
		return true
	}
	for _, g := range s.check.openGenerations() {
		whole := 0
		for _, r := range g.Replicas {
			o := s.brokers[r.Ordinal]
			if !o.up || o.disk.id != r.Disk || !o.replica.has(g.ID()) {
				continue
			}
			if o.replica.complete(g) {
				whole++
			}
		}
		if whole < topology.Majority(len(g.Replicas)) {
			return false
		}
	}
	return true
}

// single tells whether some range has one replica only, or brokers are leaving: then no disk may be lost.
func (s *Sim) single() bool {
	if len(s.here()) > s.size {
		return true
	}
	return slices.ContainsFunc(s.check.openGenerations(), func(g topology.Generation) bool { return len(g.Replicas) < 2 })
}

// notRing describes how the open generations differ from the placement, or returns "" (R2, R5).
func (s *Sim) notRing() string {
	open, ranges := s.check.openGenerations(), s.placement().Ranges
	for i, g := range open {
		switch {
		case len(open) != len(ranges) || g.Range != ranges[i].Range:
			return "range " + s.genName(g.ID())
		case g.Leader != ranges[i].Leader():
			return "leader of " + s.genName(g.ID())
		case len(g.Replicas) != min(3, s.size) || slices.ContainsFunc(g.Replicas, func(r topology.Replica) bool { return !slices.Contains(ranges[i].Replicas, r.Ordinal) }):
			return "replicas of " + s.genName(g.ID())
		case !s.brokers[g.Leader].leads(g.Start):
			return "it does not lead " + s.genName(g.ID())
		}
	}
	return ""
}

// awaitRing waits until the open generations match the placement.
func (s *Sim) awaitRing(bound time.Duration) {
	next := s.now
	if !s.run(bound, func() bool {
		if s.now < next {
			return false
		}
		next = s.now + 50*time.Millisecond
		for _, b := range s.brokers {
			b.revive()
		}
		return s.notRing() == ""
	}) {
		text := ""
		for _, g := range s.check.openGenerations() {
			text += " " + s.genName(g.ID()) + s.leadership(g.Start)
		}
		s.fail("no faults for a long time, and the ring of %d brokers is not there: %s:%s", s.size, s.notRing(), text)
	}
}

// awaitLeft waits until those that are to leave have left.
func (s *Sim) awaitLeft(bound time.Duration) {
	if s.run(bound, func() bool { return len(s.here()) == s.size }) {
		return
	}
	for _, b := range s.here()[s.size:] {
		s.fail("no faults for a long time, and b%d has not left: up %v, released %v, N %d", b.ordinal, b.up, b.owner.machine.Released(), b.self().Size)
	}
}

// checkTree checks that what a decision makes covers exactly what it closes, that this was made before, and that the open
// generations cover the ring.
func (c *checker) checkTree(d topology.Decision) {
	s := c.s
	var highest topology.Version
	for _, id := range d.Closes {
		if _, ok := c.gens[id]; !ok && id != topology.Genesis {
			s.fail("%s closes %s, which nobody made", s.decisionName(d), s.genName(id))
		}
		highest = max(highest, id.Version)
	}
	for _, g := range d.Next {
		if !slices.Equal(g.Parents, d.Closes) && d.Closes[0] != topology.Genesis {
			s.fail("%s has parents %v, and follows %v", s.genName(g.ID()), g.Parents, d.Closes)
		}
		if g.Version != highest+1 && d.Closes[0] != topology.Genesis {
			s.fail("%s follows %v (O16)", s.genName(g.ID()), d.Closes)
		}
	}
	open := c.openGenerations()
	for i, g := range open {
		if next := open[(i+1)%len(open)]; g.End != next.Start {
			s.fail("after %s the open generations do not cover the ring: %s ends at %s, and the next is %s",
				s.decisionName(d), s.genName(g.ID()), s.rangeName(g.End), s.genName(next.ID()))
		}
	}
}
