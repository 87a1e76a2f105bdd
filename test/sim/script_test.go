//go:build integration

package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/seeds"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/wire"
)

// script runs a story that is told step by step, under several seeds: the moments still differ.
func script(t *testing.T, seeds int, cfg Config, story func(s *Sim)) {
	t.Helper()
	if err := tryScript(seeds, cfg, story); err != nil {
		t.Fatal(err)
	}
}

func tryScript(runs int, cfg Config, story func(s *Sim)) error {
	if raceEnabled {
		runs = 1
	}
	if cfg.Brokers == 0 {
		cfg.Brokers = 3
	}
	if cfg.Partitions == nil {
		cfg.Partitions = []int{3}
	}
	if cfg.Slow == 0 { // a quiet network, unless the story says otherwise
		cfg.Loss, cfg.Dup, cfg.Late, cfg.Slow = 0.000001, 0, 0, 20*time.Millisecond
	}
	cfg.Script = story
	for _, seed := range seeds.Range(1, runs) {
		if err := attemptSeed(seed, cfg); err != nil {
			return err
		}
	}
	return nil
}

// ready waits for the first generations.
func (s *Sim) ready() {
	if !s.run(20*time.Second, s.genesisDone) {
		s.fail("no genesis: %s", s.leadership(0))
	}
}

// until waits for a condition.
func (s *Sim) until(what string, bound time.Duration, done func() bool) {
	if !s.run(bound, done) {
		s.fail("not within %s: %s", seconds(bound), what)
	}
}

// natural is the start of the range that an ordinal leads by nature.
func (s *Sim) natural(o topology.Ordinal) token.Token { return token.OfOrdinal(int(o)) }

// leads tells whether a broker leads a range, open for writing.
func (b *broker) leads(t token.Token) bool {
	if !b.up {
		return false
	}
	r, ok := b.route(t)
	return ok && r.Here && !r.Sealed
}

// takenOver waits until a later generation is led by another broker.
func (s *Sim) takenOver(at token.Token, from *broker) {
	was := s.latest(at).Version
	s.until("another leads", 10*time.Second, func() bool {
		g := s.latest(at)
		return g.Version > was && g.Leader != from.ordinal && s.brokers[g.Leader].leads(at)
	})
}

// leaderOf is the broker that leads a range now, nil if none does.
func (s *Sim) leaderOf(t token.Token) *broker {
	for _, b := range s.brokers {
		if b.leads(t) {
			return b
		}
	}
	return nil
}

// latest is the last generation that was decided for a token.
func (s *Sim) latest(t token.Token) topology.Generation {
	for _, g := range s.check.openGenerations() {
		if g.Contains(t) {
			return g
		}
	}
	return topology.Generation{}
}

// begin starts to write one record to the log of a partition that starts at a range.
func (s *Sim) begin(t token.Token) *writer {
	log, tok := s.logAt(t)
	w := &writer{s: s, name: fmt.Sprintf("x%d", len(s.writers)), log: log, tok: tok, once: true}
	s.writers = append(s.writers, w)
	w.next()
	return w
}

// beginAt tries to write one record once, to a broker that may not lead any more.
func (s *Sim) beginAt(b *broker, t token.Token) *writer {
	log, tok := s.logAt(t)
	w := &writer{s: s, name: fmt.Sprintf("x%d", len(s.writers)), log: log, tok: tok, once: true, at: b}
	s.writers = append(s.writers, w)
	w.next()
	w.stop = true
	return w
}

// write writes one record and waits for the acknowledgement. It returns its offset.
func (s *Sim) write(t token.Token, bound time.Duration) topology.Offset {
	w := s.begin(t)
	s.until("a record is written to "+s.logName(w.log)+s.leadership(t), bound, func() bool { return w.acks > 0 })
	return w.last
}

// wait lets time pass.
func (s *Sim) wait(d time.Duration) { s.run(d, nil) }

// expect ends the run when something is not as the story says.
func (s *Sim) expect(ok bool, format string, args ...any) {
	if !ok {
		s.fail(format, args...)
	}
}

// logAt is the log of the first topic whose partition starts at t.
func (s *Sim) logAt(t token.Token) (topology.LogID, token.Token) {
	top := s.topics[0]
	p := token.Index(top.partitions, t)
	return topology.LogID{Topic: top.id, Partition: topology.Partition(p)}, token.At(top.partitions, p)
}

// link cuts or mends both directions between two brokers.
func (s *Sim) link(a, b *broker, open bool) {
	for _, l := range [][2]topology.Ordinal{{a.ordinal, b.ordinal}, {b.ordinal, a.ordinal}} {
		if open {
			delete(s.net.cut, l)
		} else {
			s.net.cut[l] = true
		}
	}
}

// alone cuts a broker off, or joins it again.
func (s *Sim) alone(b *broker, cut bool) {
	for _, o := range s.brokers {
		if o != b {
			s.link(b, o, !cut)
		}
	}
}

// dataFrame tells frames of replication.
func dataFrame(m any) bool { _, ok := m.(wire.Message); return ok }
