//go:build integration

package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// opened and closed keep the list of generations that this broker takes part in, for repair and for the checker.
func (b *broker) opened(g topology.Generation, begins []topology.LogEnd) {
	r := b.replica
	for _, old := range r.gens {
		if old.ID() == g.ID() {
			return
		}
	}
	r.gens = append(r.gens, g)
	r.begins[g.ID()] = begins
}

func (r *replica) closed(d topology.Decision) {
	r.gens = slices.DeleteFunc(r.gens, func(g topology.Generation) bool { return slices.Contains(d.Closes, g.ID()) })
}

func (r *replica) has(id topology.GenerationID) bool {
	return slices.ContainsFunc(r.gens, func(g topology.Generation) bool { return g.ID() == id })
}

// openGenerations are those that no decision closes, by place on the ring.
func (c *checker) openGenerations() []topology.Generation {
	var list []topology.Generation
	for id, g := range c.gens {
		if c.decisions[id] == nil {
			list = append(list, g)
		}
	}
	slices.SortFunc(list, func(a, b topology.Generation) int { return c.s.places[a.Start] - c.s.places[b.Start] })
	return list
}

// logs are all logs that any record was written to, except those of deleted topics.
func (s *Sim) logs() []topology.LogID {
	list := slices.Clone(s.churned)
	for _, w := range s.writers {
		if !w.roams && !slices.Contains(list, w.log) {
			list = append(list, w.log)
		}
	}
	return list
}

// missedOnlyDeleted reports whether a follower's log and its leader's are both empty, and the follower's ends
// earlier. No batch is left to send, so it keeps that end until the next write or generation.
func (s *Sim) missedOnlyDeleted(b *broker, log topology.LogID) bool {
	leader := s.brokers[s.latest(s.tokenOf(log)).Leader]
	if !leader.up {
		return false
	}
	own, led := b.store.Info(log), leader.store.Info(log)
	return own.Start == own.End && led.Start == led.End && own.End < led.End
}

// notWhole says what some replica still lacks: "" when all have everything.
func (s *Sim) notWhole() string {
	for _, b := range s.here() {
		if !b.up {
			return fmt.Sprintf("b%d is down: %v", b.ordinal, b.fatal)
		}
	}
	for _, g := range s.check.openGenerations() {
		for _, r := range g.Replicas {
			b := s.brokers[r.Ordinal]
			if b.disk.id != r.Disk {
				return fmt.Sprintf("%s names disk %s of b%d, which has %s", s.genName(g.ID()), short(r.Disk), r.Ordinal, short(b.disk.id))
			}
			if !b.replica.has(g.ID()) {
				return fmt.Sprintf("b%d has not opened %s", r.Ordinal, s.genName(g.ID()))
			}
			for _, log := range s.logs() {
				if !g.Contains(s.tokenOf(log)) || s.missedOnlyDeleted(b, log) {
					continue
				}
				end := s.brokers[g.Leader].store.Info(log).End
				info, committed := b.store.Info(log), end
				if begin, _ := s.check.made[g.ID()].Ended(log); begin.End > end {
					committed = begin.End // the log ends in a margin
				}
				switch {
				case info.End != end:
					return fmt.Sprintf("%s ends at %d at b%d and at %d at its leader b%d", s.logName(log), info.End, r.Ordinal, end, g.Leader)
				case b.store.HighWatermark(log) != committed:
					return fmt.Sprintf("high watermark of %s is %d at b%d, and it ends at %d", s.logName(log), b.store.HighWatermark(log), r.Ordinal, end)
				case len(b.replica.missing(log, data.OffsetRange{To: committed})) > 0:
					return fmt.Sprintf("b%d lacks %v of %s, which ends at %d", r.Ordinal, b.store.Gaps(log, committed), s.logName(log), committed)
				}
			}
		}
	}
	return ""
}

// awaitWhole waits until all replicas have everything.
func (s *Sim) awaitWhole(bound time.Duration) {
	next := s.now
	if !s.run(bound, func() bool {
		if s.now < next {
			return false
		}
		next = s.now + 100*time.Millisecond
		for _, b := range s.brokers {
			b.revive()
		}
		return s.notWhole() == ""
	}) {
		s.fail("no faults for a long time, and still: %s", s.notWhole())
	}
}

// final looks at everything once more: each replica serves the same, and all that was ever acknowledged or shown.
func (s *Sim) final() {
	c := s.check
	for _, g := range c.openGenerations() {
		for _, r := range g.Replicas {
			b := s.brokers[r.Ordinal]
			for _, log := range s.logs() {
				if !g.Contains(s.tokenOf(log)) || s.missedOnlyDeleted(b, log) {
					continue
				}
				info := b.store.Info(log)
				c.show(b, log, info.Start, info.End)
				for o := range info.End {
					if _, ok := c.shown[log][o]; !ok && len(s.forced) == 0 {
						s.fail("nobody ever served offset %d of %s, which ends at %d", o, s.logName(log), info.End)
					}
				}
				if n := len(c.shown[log]); n > int(info.End) {
					s.fail("%s ends at %d at b%d, and %d offsets of it were served before", s.logName(log), info.End, b.ordinal, n)
				}
			}
		}
	}
	for _, first := range s.order {
		a := c.attempts[first]
		if s.deleted(a.log) {
			continue
		}
		for _, v := range a.values {
			p, ok := c.where[v]
			if a.fate == acked && !ok && !c.lost[v] {
				s.fail("%s was acknowledged at %d of %s and is nowhere", v, a.base, s.logName(a.log))
			}
			if a.fate == refused && ok {
				s.fail("%s was refused and is at %d of %s", v, p.offset, s.logName(p.log))
			}
		}
	}
}
