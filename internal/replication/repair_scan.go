package replication

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

// scanUntil looks for missing records and wakes repair, until ctx ends. After a generation change
// it examines only the unchecked logs (P10). It also examines all logs periodically, because
// damage can appear in any of them. It never waits for repair.
func (r *Runner) scanUntil(ctx context.Context) {
	ticker := time.NewTicker(repairEvery)
	defer ticker.Stop()
	for {
		select {
		case <-r.repairing.wake:
		case <-ticker.C:
			r.mu.Lock()
			for _, g := range r.core.order {
				g.setUnchecked(g.committedEnds())
			}
			r.mu.Unlock()
		case <-ctx.Done():
			return
		}
		r.scan()
		for _, work := range r.repairing.work {
			select {
			case work <- struct{}{}:
			default:
			}
		}
	}
}

// committedEnds returns, for every log, the offset below which this replica should have all records
// and others can supply them.
func (g *gen) committedEnds() []topology.LogEnd {
	active := g.activeEnds()
	for i, l := range g.list {
		active[i].End = max(l.begin, min(l.hw, l.durable))
	}
	return withEnds(g.idle, active)
}

func (g *gen) setUnchecked(logs []topology.LogEnd) {
	g.unchecked = logs
	g.checks++
}

// scanTarget is a snapshot of one generation, which a scan reads without Runner.mu.
type scanTarget struct {
	g       *gen
	logs    []topology.LogEnd       // g.unchecked
	checks  int                     // g.checks
	blocked map[topology.LogID]bool // not truncated yet; records after the tail would prevent that
}

// scanTargets returns the generations that this broker replicates, and a number that grows with
// each call.
func (r *Runner) scanTargets() (targets []scanTarget, look uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.repairing.looks++
	for _, g := range r.core.order {
		if g.role == roleNone {
			continue
		}
		t := scanTarget{g: g, logs: g.unchecked, checks: g.checks, blocked: map[topology.LogID]bool{}}
		for log := range r.core.uncut {
			t.blocked[log] = true
		}
		targets = append(targets, t)
	}
	return targets, r.repairing.looks
}

// scan returns the logs that have gaps. It records how much each generation lacks, and whether its
// internal logs are complete.
func (r *Runner) scan() (lacking []repairLog) {
	targets, look := r.scanTargets()
	whole, lacks := map[topology.GenerationID]bool{}, map[topology.GenerationID]int64{}
	var missing int64
	for _, t := range targets {
		id, sources := t.g.id, r.sources(&t.g.g)
		whole[id], lacks[id] = true, 0
		var unchecked []topology.LogEnd
		for _, e := range t.logs {
			if t.blocked[e.Log] {
				unchecked = append(unchecked, e)
				continue
			}
			if e.End == 0 || r.cfg.Topics.Deleted(e.Log.Topic) {
				continue
			}
			l := repairLog{gen: id, sources: sources, log: e.Log, layout: e.Layout, end: e.End, internal: internal(e.Log)}
			gaps := r.gapsOf(&l)
			if len(gaps) == 0 {
				continue
			}
			unchecked = append(unchecked, e)
			if begin, _ := topology.FindEnd(t.g.begins, e.Log); l.internal && gaps[0].From < begin.End {
				whole[id] = false
			}
			for _, gap := range gaps {
				lacks[id] += int64(gap.To - gap.From)
			}
			if r.cfg.Topics.Known(e.Log.Topic) == TopicKnown {
				lacking = append(lacking, l)
			} else { // repair never creates a log of an unknown topic (T3)
				r.mu.Lock()
				r.learnTopic(e.Log.Topic)
				r.mu.Unlock()
			}
		}
		missing += lacks[id]
		r.mu.Lock()
		if t.g.checks == t.checks {
			t.g.setUnchecked(unchecked)
		}
		r.mu.Unlock()
	}
	s := &r.repairing
	s.mu.Lock()
	defer s.mu.Unlock()
	if look > s.looked { // otherwise a later scan has already finished
		s.looked, s.whole, s.lacks, s.missing = look, whole, lacks, missing
	}
	return lacking
}
