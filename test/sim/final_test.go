package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/replication"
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

// repair makes up one piece that this broker lacks of a generation it is a replica of (P6). Any broker may have it: it
// gives what it knows to be decided.
func (r *replica) repair() {
	b, s := r.b, r.b.s
	if r.repairing {
		return
	}
	// As the runner does: only what the core has opened, so that all that was decided before it is cut already. A later span
	// behind a tail that is to be cut would look as if that had been done.
	open := r.core.Generations(b.now())
	for _, g := range r.gens {
		if me, ok := g.Replica(b.ordinal); !ok || me.Disk != b.disk.id {
			continue
		}
		if !slices.ContainsFunc(open, func(l replication.GenerationState) bool { return l.Gen == g.ID() }) {
			continue
		}
		for _, e := range r.begins[g.ID()] {
			for _, gap := range b.store.Gaps(e.Log, e.End) {
				from, to := gap.From, min(gap.To, e.End)
				if from >= to || !g.Contains(e.Token()) || r.Deleted(e.Log.Topic) || s.nowhere(e.Log, from, to) {
					continue
				}
				var source *broker
				if s.rng.IntN(2) == 0 { // the runner asks the replicas first
					source = s.brokers[g.Replicas[s.rng.IntN(len(g.Replicas))].Ordinal]
				} else { // and then one after the other
					r.asked++
					source = s.brokers[r.asked%len(s.brokers)]
				}
				if source == b || !source.up {
					continue
				}
				r.repairing = true
				r.stream(streaming{source.ordinal, e.Log, from, to, true}, func(err error) {
					r.repairing = false
					if err != nil {
						s.tracef(b, "repair of %s from b%d: %v", s.logName(e.Log), source.ordinal, err)
					} else {
						s.tracef(b, "repaired %s within [%d,%d) from b%d", s.logName(e.Log), from, to, source.ordinal)
						r.step(replication.Filled{Local: r.held(e.Log, g.Version, e.End)})
					}
				})
				return
			}
		}
	}
}

// nowhere reports whether a forced decision has left offsets of which no running broker has any. The
// runner gives up on those (P4), so they do not hold up other repairs.
func (s *Sim) nowhere(log topology.LogID, from, to topology.Offset) bool {
	return len(s.forced) > 0 && !slices.ContainsFunc(s.brokers, func(b *broker) bool {
		return b.up && !slices.ContainsFunc(b.store.Gaps(log, to), func(g data.OffsetRange) bool { return g.From <= from && g.To >= to })
	})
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
				if !g.Contains(s.tokenOf(log)) {
					continue
				}
				end := s.brokers[g.Leader].store.Info(log).End
				info, committed := b.store.Info(log), end
				if begin, _ := s.check.made[g.ID()].Ended(log); begin.End > end && s.nowhere(log, end, begin.End) {
					committed = begin.End // the log ends in a margin
				}
				switch {
				case info.End != end:
					return fmt.Sprintf("%s ends at %d at b%d and at %d at its leader b%d", s.logName(log), info.End, r.Ordinal, end, g.Leader)
				case b.store.HighWatermark(log) != committed:
					return fmt.Sprintf("high watermark of %s is %d at b%d, and it ends at %d", s.logName(log), b.store.HighWatermark(log), r.Ordinal, end)
				case len(s.forced) == 0 && len(b.store.Gaps(log, end)) > 0:
					return fmt.Sprintf("b%d lacks %v of %s, which ends at %d", r.Ordinal, b.store.Gaps(log, end), s.logName(log), end)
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
				if !g.Contains(s.tokenOf(log)) {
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
