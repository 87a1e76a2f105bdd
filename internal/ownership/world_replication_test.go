package ownership

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/placement"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership/history"
)

// The model of replication: what a broker holds survives its crash at once, as with flush=always.

// parts is the number of partitions of the one topic of the model.
const parts = 6

var topic = uuid.MustParse("00000000-0000-4000-8000-000000000001")

type held struct {
	record  int
	version topology.Version
}

type store struct {
	logs map[topology.LogID]map[topology.Offset]held
	hw   map[topology.LogID]topology.Offset
}

func newStore() *store {
	return &store{map[topology.LogID]map[topology.Offset]held{}, map[topology.LogID]topology.Offset{}}
}

func (s *store) put(log topology.LogID, o topology.Offset, h held) {
	if s.logs[log] == nil {
		s.logs[log] = map[topology.Offset]held{}
	}
	s.logs[log][o] = h
}

// role is what a broker is in a generation.
type role struct {
	gen    topology.Generation
	begins map[topology.LogID]topology.Offset
	sealed *topology.Ballot
	acks   map[string]map[topology.Ordinal]bool // of the leader
}

func (r *role) leads(n *node) bool { return int(r.gen.Leader) == n.ordinal && r.gen.Run == n.run }

func logsIn(g *topology.Generation) []topology.LogID {
	var list []topology.LogID
	for p := range parts {
		if g.Contains(token.At(parts, p)) {
			list = append(list, topology.LogID{Topic: topic, Partition: topology.Partition(p)})
		}
	}
	return list
}

// end returns the end of a role's span.
func (n *node) end(r *role, log topology.LogID) topology.Offset {
	o := r.begins[log]
	for {
		if h, ok := n.store.logs[log][o]; !ok || h.version != r.gen.Version {
			return o
		}
		o++
	}
}

func (n *node) states(r *role) []topology.LogState {
	var list []topology.LogState
	for _, log := range logsIn(&r.gen) {
		if _, ok := r.begins[log]; !ok && len(n.store.logs[log]) == 0 {
			continue
		}
		list = append(list, topology.LogState{Log: log, Layout: parts, End: n.end(r, log), HighWatermark: n.store.hw[log]})
	}
	return list
}

func (n *node) open(e Open) {
	if n.w.decided[n.m.history.CreatedBy(e.Gen.ID()).Closes[0]] == uuid.Nil {
		n.w.fail("broker %d opens %v before its decision is persisted (O3)", n.ordinal, e.Gen.ID())
	}
	r := &role{gen: e.Gen, begins: map[topology.LogID]topology.Offset{}, acks: map[string]map[topology.Ordinal]bool{}}
	for _, b := range e.Begins {
		r.begins[b.Log] = b.End
	}
	n.roles[e.Gen.ID()] = r
}

func (n *node) apply(d topology.Decision) {
	for _, id := range d.Closes {
		delete(n.roles, id)
		for log, offsets := range n.store.logs {
			end, _ := d.Ended(log)
			for o, h := range offsets {
				if g := n.m.history.Generation(id); g != nil && g.Contains(token.At(parts, int(log.Partition))) && h.version == id.Version && o >= end.End {
					delete(offsets, o)
				}
			}
		}
	}
}

// produce appends a record at every broker that believes to lead, deposed ones too.
func (w *world) produce() {
	for _, n := range w.nodes {
		if n.m == nil || n.fatal != nil {
			continue
		}
		ids := slices.SortedFunc(maps.Keys(n.roles), history.CompareIDs)
		for _, id := range ids {
			if r := n.roles[id]; r.leads(n) && r.sealed == nil {
				for _, log := range logsIn(&r.gen) {
					n.append(r, log)
				}
			}
		}
	}
}

func (n *node) append(r *role, log topology.LogID) {
	w := n.w
	w.nextRecord++
	o, h := n.end(r, log), held{w.nextRecord, r.gen.Version}
	n.store.put(log, o, h)
	key := fmt.Sprint(log.Partition, o)
	r.acks[key] = map[topology.Ordinal]bool{topology.Ordinal(n.ordinal): true}
	n.acked(r, log, o, h)
	hw := n.store.hw[log]
	for _, f := range r.gen.Followers {
		p, life := w.nodes[f], n.life
		if w.rand.Float64() < max(w.drop*3, 0) {
			continue
		}
		w.after(w.delay(), func() {
			pr := p.roles[r.gen.ID()]
			if p.m == nil || p.fatal != nil || !w.linked(n.ordinal, p.ordinal) || pr == nil || pr.sealed != nil || p.end(pr, log) != o {
				return
			}
			// A follower that is behind is brought up later; in the model it stays behind until then.
			p.store.put(log, o, h)
			p.store.hw[log] = max(p.store.hw[log], hw)
			w.after(w.delay(), func() {
				if n.life == life && n.roles[r.gen.ID()] == r && r.sealed == nil && w.linked(n.ordinal, p.ordinal) {
					r.acks[key][f] = true
					n.acked(r, log, o, h)
				}
			})
		})
	}
}

func (n *node) acked(r *role, log topology.LogID, o topology.Offset, h held) {
	if len(r.acks[fmt.Sprint(log.Partition, o)]) != topology.Majority(len(r.gen.Replicas)) {
		return
	}
	n.w.acked = append(n.w.acked, ackedRecord{r.gen.ID(), log, o, h.record})
	n.store.hw[log] = max(n.store.hw[log], o+1)
}

// catchUp brings followers up from their leaders (P3).
func (w *world) catchUp() {
	for _, n := range w.nodes {
		for _, r := range n.roles {
			if n.m == nil || !r.leads(n) || r.sealed != nil {
				continue
			}
			for _, f := range r.gen.Followers {
				p := w.nodes[f]
				pr := p.roles[r.gen.ID()]
				if p.m == nil || pr == nil || pr.sealed != nil || !w.linked(n.ordinal, p.ordinal) {
					continue
				}
				for _, log := range logsIn(&r.gen) {
					for o := p.end(pr, log); o < n.end(r, log); o++ {
						p.store.put(log, o, n.store.logs[log][o])
					}
				}
			}
		}
	}
}

// repair brings what lies below the latest decisions to all replicas (P6).
func (w *world) repair() {
	w.catchUp()
	for _, n := range w.nodes {
		for _, r := range n.roles {
			for _, log := range logsIn(&r.gen) {
				for _, p := range w.nodes {
					for o, h := range p.store.logs[log] {
						if _, ok := n.store.logs[log][o]; !ok && o < r.begins[log] && w.final[fmt.Sprint(log.Partition, o)] == h.record {
							n.store.put(log, o, h)
						}
					}
				}
			}
		}
	}
}

func (n *node) fetch(e Fetch) {
	w, life := n.w, n.life
	w.after(w.delay(), func() {
		r := n.roles[e.Gen.ID()]
		if n.life != life || n.m == nil || r == nil {
			return
		}
		if r.sealed == nil || *r.sealed != e.Ballot {
			n.step(Fetched{e.Gen.ID(), e.Ballot, errors.New("another ballot")})
			return
		}
		for _, piece := range e.Pieces {
			w.copies++
			src := w.nodes[piece.Source]
			for o := piece.From; o < piece.To; o++ {
				h, ok := src.store.logs[piece.Log][o]
				if src.m == nil || !w.linked(n.ordinal, src.ordinal) || !ok {
					n.step(Fetched{e.Gen.ID(), e.Ballot, fmt.Errorf("offset %d is not at broker %d", o, src.ordinal)})
					return
				}
				n.store.put(piece.Log, o, h)
			}
		}
		n.step(Fetched{e.Gen.ID(), e.Ballot, nil})
	})
}

// checkDecision checks the invariants of a new decision.
func (w *world) checkDecision(n *node, g *topology.Generation, d *topology.Decision) {
	if d.NoEnds {
		return
	}
	for _, a := range w.acked {
		if end, _ := d.Ended(a.log); a.gen == g.ID() && a.offset >= end.End {
			w.fail("record %d at offset %d of log %d was acknowledged, decided end is %d", a.record, a.offset, a.log.Partition, end.End)
		}
	}
	for _, e := range d.Ends {
		if !g.Contains(e.Token()) {
			continue
		}
		begin := topology.Offset(0)
		if made := w.made[g.ID()]; made != nil {
			before, _ := made.Ended(e.Log)
			begin = before.End
		}
		if e.End < begin {
			w.fail("log %d ends at %d, below its begin %d (F5)", e.Log.Partition, e.End, begin)
		}
		for o := begin; o < e.End; o++ {
			records := map[int]int{}
			for _, r := range g.Replicas {
				p := w.nodes[r.Ordinal]
				if h, ok := p.store.logs[e.Log][o]; ok && p.disk == r.Disk && h.version == g.Version {
					records[h.record]++
				}
			}
			w.checkHeld(n, g, e, o, records)
		}
	}
}

func (w *world) checkHeld(n *node, g *topology.Generation, e topology.LogEnd, o topology.Offset, records map[int]int) {
	if len(records) != 1 {
		w.fail("offset %d of log %d in %v is held as %v", o, e.Log.Partition, g.ID(), records)
	}
	lost := 0
	for _, r := range g.Replicas {
		if w.nodes[r.Ordinal].disk != r.Disk {
			lost++
		}
	}
	for record, copies := range records {
		if copies+lost < topology.Majority(len(g.Replicas)) {
			w.fail("offset %d of log %d in %v lies below the decided end and is held %d times (F9)", o, e.Log.Partition, g.ID(), copies)
		}
		key := fmt.Sprint(e.Log.Partition, o)
		if old, ok := w.final[key]; ok && old != record {
			w.fail("offset %s was given to records %d and %d", key, old, record)
		}
		w.final[key] = record
	}
	for _, a := range w.acked {
		if a.log == e.Log && a.offset == o && records[a.record] == 0 {
			w.fail("record %d was acknowledged at offset %d of log %d, which holds %v", a.record, o, e.Log.Partition, records)
		}
	}
}

// leaders are the brokers that lead each range now, by start; ranges with no leader are left out.
func (w *world) leaders() map[token.Token]int {
	leads := map[token.Token]int{}
	for _, n := range w.nodes {
		if n.m == nil || n.fatal != nil {
			continue
		}
		for _, r := range n.m.Routes() {
			if r.Here {
				leads[r.Generation.Start] = n.ordinal
			}
		}
	}
	return leads
}

// naturalRanges returns the ranges of the placement that the cluster must reach.
func (w *world) naturalRanges() []placement.Range {
	if w.target == nil || w.target.Size() != w.size {
		w.target = placement.New(make(placement.Zones, w.size))
	}
	return w.target.Ranges
}

// natural reports whether all brokers know the placement's ranges, each led by its natural leader.
func (w *world) natural() bool {
	ranges := w.naturalRanges()
	for _, n := range w.nodes[:w.size] {
		if n.m == nil || n.fatal != nil {
			return false
		}
		routes := n.m.Routes()
		if len(routes) != len(ranges) {
			return false
		}
		for _, r := range ranges {
			at := slices.IndexFunc(routes, func(x Route) bool { return x.Generation.Range == r.Range })
			if at < 0 || routes[at].Generation.Leader != r.Leader() || routes[at].Sealed || n.ordinal == int(routes[at].Generation.Leader) && !routes[at].Here {
				return false
			}
		}
	}
	return true
}

func (w *world) settle(d time.Duration) {
	w.t.Helper()
	if !w.runUntil(d, w.natural) {
		w.fail("the cluster has not settled: leaders %v", w.leaders())
	}
}

// versionAt is the version of the generation that a broker knows for a range.
func (n *node) versionAt(start token.Token) topology.Version {
	for _, r := range n.m.Routes() {
		if r.Generation.Start == start {
			return r.Generation.Version
		}
	}
	return 0
}
