//go:build integration

package sim

import (
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/replication"
)

// gapRepair is one attempt to fill a gap. It does the I/O of the runner's repairer, and leaves the
// choice of sources and the verdict to the same code (P4, P6).
type gapRepair struct {
	r       *replica
	gen     topology.Generation
	begin   topology.LogEnd
	gap     data.OffsetRange
	sources []topology.Ordinal // that have not been asked yet
	search  *replication.GapSearch
}

// repair tries once to fill each gap below the open spans.
func (r *replica) repair() {
	if len(r.repairs) > 0 || r.b.s.repairHeld {
		return
	}
	b := r.b
	// Only a generation that the core has opened is truncated for all earlier decisions.
	open := r.core.Generations(b.now())
	for _, g := range r.gens {
		opened := slices.ContainsFunc(open, func(l replication.GenerationState) bool { return l.Gen == g.ID() })
		if me, _ := g.Replica(b.ordinal); !opened || me.Disk != b.disk.id {
			continue
		}
		for _, e := range topology.EndsIn(r.begins[g.ID()], g.Range) {
			for _, gap := range slices.Backward(r.missing(e.Log, data.OffsetRange{To: e.End})) {
				r.repairs = append(r.repairs, &gapRepair{
					r: r, gen: g, begin: e, gap: gap,
					sources: replication.RepairSources(b.ordinal, &g, b.holders(g.Range)),
					search:  replication.NewGapSearch(gap, b.givenUp, b.departed),
				})
			}
		}
	}
	if len(r.repairs) > 0 {
		r.repairs[0].next()
	}
}

// missing returns the gaps in a part of a log, except those that this broker has declared lost.
func (r *replica) missing(log topology.LogID, part data.OffsetRange) []data.OffsetRange {
	if r.Deleted(log.Topic) {
		return nil
	}
	return r.losses.Repairable(r.b.store, log, part)
}

// complete reports whether this broker has all records before the spans of g, except lost ones.
func (r *replica) complete(g topology.Generation) bool {
	return !slices.ContainsFunc(r.begins[g.ID()], func(e topology.LogEnd) bool {
		return g.Contains(e.Token()) && len(r.missing(e.Log, data.OffsetRange{To: e.End})) > 0
	})
}

// caughtUp implements ownership.Config.CaughtUp.
func (b *broker) caughtUp(id topology.GenerationID) bool {
	if !b.s.cfg.InternalLogs {
		return true
	}
	return slices.ContainsFunc(b.replica.gens, func(g topology.Generation) bool {
		return g.ID() == id && b.replica.complete(g)
	})
}

func (b *broker) departed(o topology.Ordinal) bool { return int(o) >= b.size && !b.peers[o].up }

// next asks the next source, or ends the attempt and starts that for the next gap.
func (p *gapRepair) next() {
	r, log := p.r, p.begin.Log
	b, s := r.b, r.b.s
	left := r.missing(log, p.gap)
	switch {
	case r.Deleted(log.Topic):
	case len(left) == 0:
		s.tracef(b, "repaired %v of %s", p.gap, s.logName(log))
		r.losses.ForgetMisses(log, p.gap)
		r.step(replication.Filled{Local: r.held(log, p.gen.Version, p.begin.End)})
	case len(p.sources) > 0:
		p.ask(topology.Piece{Log: log, From: left[0].From, To: left[len(left)-1].To, Source: p.sources[0]})
		return
	default:
		for _, piece := range p.search.Nowhere(left, s.check.skipped[log]) {
			r.losses.RecordMiss(log, piece, func() { s.check.skips(b, log, piece) })
		}
	}
	r.repairs = r.repairs[1:]
	if len(r.repairs) > 0 && b.up {
		r.repairs[0].next()
	}
}

func (p *gapRepair) ask(piece topology.Piece) {
	b := p.r.b
	p.sources = p.sources[1:]
	done := func(err error) {
		if err != nil {
			b.s.tracef(b, "repair of %v of %s from b%d: %v", p.gap, b.s.logName(piece.Log), piece.Source, err)
		}
		p.search.Asked(piece, err)
		p.next()
	}
	if b.peers[piece.Source].up {
		p.r.stream(streaming{piece.Source, piece.Log, piece.From, piece.To, true}, done)
	} else {
		done(errReset)
	}
}

// skips is called when a broker declares offsets lost, which makes consumers skip them.
func (c *checker) skips(b *broker, log topology.LogID, piece data.OffsetRange) {
	s := c.s
	s.tracef(b, "SKIPS %v of %s", piece, s.logName(log))
	if run := [2]topology.Offset{piece.From, piece.To}; !slices.Contains(c.skipped[log], run) {
		c.skipped[log] = append(c.skipped[log], run)
	}
	for _, other := range s.brokers {
		if other.up {
			c.holdsNothingSkipped(other, log)
		}
	}
	s.expect(len(s.forced) > 0 || s.deleted(log), "b%d skips %v of %s, but no majority was lost (P7)", b.ordinal, piece, s.logName(log))
}

// holdsNothingSkipped checks that a disk has no committed record that any broker has declared lost
// (P4). A broker that was down at the time is checked when it starts.
func (c *checker) holdsNothingSkipped(b *broker, log topology.LogID) {
	if b.disk.old || c.s.deleted(log) {
		return
	}
	for _, run := range c.skipped[log] {
		res, _, _ := b.store.ReadTo(log, run[0], min(run[1], b.store.Info(log).End), 1<<20, nil) // fails if the log is shorter
		for _, batch := range res.Batches {
			records, err := c.dec.Decode(batch.Bytes)
			c.s.expect(err == nil, "b%d: %s at %d: %v", b.ordinal, c.s.logName(log), run[0], err)
			for _, r := range records {
				skipped := run[0] <= r.Offset && r.Offset < run[1]
				if skipped && c.shown[log][r.Offset] == string(r.Value) {
					c.s.fail("offset %d of %s is skipped, but b%d holds it (P4)", r.Offset, c.s.logName(log), b.ordinal)
				}
			}
		}
	}
}
