package ownership

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership/history"
)

func (s *store) HighWatermark(log topology.LogID) topology.Offset { return s.hw[log] }

func (s *store) SpanEnd(begin topology.LogEnd, closed topology.Version) (topology.Offset, bool) {
	end := begin.End
	for o, h := range s.logs[begin.Log] {
		if h.version > closed {
			end = min(end, o)
		}
	}
	_, held := s.logs[begin.Log][end-1]
	return end, held || end == 0
}

// checkDerived compares derived ends with the decided ones.
func (w *world) checkDerived(n *node, d *topology.Decision) {
	decided := w.made[d.Next[len(d.Next)-1].ID()]
	for _, e := range slices.Concat(d.Ends, decided.Ends) {
		got, _ := d.Ended(e.Log)
		if want, _ := decided.Ended(e.Log); got.End != want.End {
			w.fail("broker %d truncates log %d to %d, the decided end is %d (O20)", n.ordinal, e.Log.Partition, got.End, want.End)
		}
	}
}

// strand leaves broker 1 down while its fellow replicas 3 and 4 change leaders and then leave. It
// holds an unacknowledged tail as a leader, and acknowledged records above its high watermark.
func strand(t *testing.T, seed uint64, repair bool) *world {
	w := newWorld(t, seed, 6)
	w.startAll()
	w.settle(3 * time.Second)
	w.runProducing(time.Second)
	w.produce()
	w.nodes[1].crash()
	for range 1 + seed%3 {
		w.runProducing(time.Second)
		w.nodes[3].crash()
		w.nodes[3].boot()
	}
	w.runProducing(5 * time.Second)
	w.epoch, w.size = w.epoch+1, 3
	for _, n := range w.nodes {
		n.size, n.epoch = w.size, w.epoch
		n.step(Size{w.size, w.epoch})
	}
	w.runProducing(8 * time.Second)
	if repair {
		w.repair()
	}
	for _, n := range w.nodes[3:] {
		n.crash()
	}
	return w
}

func (w *world) logged(text string) (lines int) {
	for _, line := range w.trace {
		if strings.Contains(line, text) {
			lines++
		}
	}
	return lines
}

func TestO20ReplicaCatchesUpAfterItsPeersLeft(t *testing.T) {
	for seed := range uint64(6) {
		w := strand(t, seed, true)
		returning := w.nodes[1]
		if seed%2 == 1 { // one current replica is enough, and the range has no majority without broker 1
			w.nodes[0].crash()
		}
		returning.boot()
		if seed >= 3 { // a crash between the truncation and the decision
			w.runUntil(10*time.Second, func() bool { return find[Truncate](returning.effects) >= 0 })
			returning.crash()
			returning.boot()
		}
		if !w.runUntil(15*time.Second, func() bool { return slices.Equal(returning.m.history.OpenIDs(), w.nodes[2].m.history.OpenIDs()) }) {
			w.fail("broker 1 has not caught up")
		}
		if w.logged("derived from the current replicas") == 0 {
			w.fail("the scenario needed no derived ends")
		}
		w.nodes[0].boot()
		w.settle(20 * time.Second)
		w.repair()
		for _, a := range w.acked {
			if h := returning.store.logs[a.log][a.offset]; h.record != a.record {
				w.fail("broker 1 has record %d at offset %d of log %d, want %d", h.record, a.offset, a.log.Partition, a.record)
			}
		}
	}
}

// O20: while the current replicas lack the records, the returning one may hold the only live copy.
func TestO20NothingIsTruncatedWithoutEvidence(t *testing.T) {
	w := strand(t, 1, false)
	w.nodes[1].boot()
	w.run(2 * warnInterval)
	if len(w.nodes[1].m.deriver.pending) == 0 {
		w.fail("broker 1 caught up without the ends")
	}
	if n := w.logged("broker 1: replica cannot catch up"); n != 2 {
		w.fail("%d warnings in two intervals", n)
	}
	w.repair()
	w.settle(20 * time.Second)
}

func TestCovers(t *testing.T) {
	type ranges = []token.Range
	for _, c := range []struct {
		parts ranges
		r     token.Range
		want  bool
	}{
		{ranges{{Start: 0, End: 5}, {Start: 5, End: 20}}, token.Range{Start: 0, End: 10}, true},
		{ranges{{Start: 0, End: 5}, {Start: 6, End: 20}}, token.Range{Start: 0, End: 10}, false},
		{ranges{{Start: 1, End: 10}}, token.Range{Start: 0, End: 10}, false},
		{ranges{{Start: 0, End: 5}}, token.Range{}, false},
		{ranges{{Start: 0, End: 5}, {Start: 5, End: 0}}, token.Range{}, true},
	} {
		if got := history.Covers(c.parts, c.r); got != c.want {
			t.Errorf("Covers(%v, %v) = %v", c.parts, c.r, got)
		}
	}
}
