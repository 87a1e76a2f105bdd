package replication

import (
	"context"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

// repairCore is the repairer's access to the Core. Runner implements it, and each call takes its lock.
type repairCore interface {
	scanTargets() (targets []scanTarget, seq uint64)
	scanned(t scanTarget, unchecked []topology.LogEnd, unknownTopics []uuid.UUID)
	uncheckAll()
	step(Event)
}

// scanResult is immutable. Its maps lack the generations that opened after the scan began.
type scanResult struct {
	seq       uint64
	complete  map[topology.GenerationID]bool  // the internal logs have no gap in earlier spans
	missingBy map[topology.GenerationID]int64 // offsets
	missing   int64                           // their sum
	lost      int64                           // offsets that no broker has (P4)

	weight     int64 // missing bytes of user logs
	unmeasured bool  // weight includes logs of unknown size

	unknownTopics []uuid.UUID // whose gaps cannot be repaired yet
}

func (r *repairer) lastScan() scanResult {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.last
}

func (r *repairer) requestScan() { wait.Signal(r.wake) }

// runScans looks for missing records and wakes repair, until ctx ends. After a generation change,
// or once a topic with gaps becomes known, it examines only the unchecked logs (P10). It also examines
// all logs periodically, because damage can appear in any of them. It never waits for repair.
func (r *repairer) runScans(ctx context.Context) {
	ticker := time.NewTicker(repairEvery)
	defer ticker.Stop()
	var awaited []uuid.UUID // the unknown topics of this loop's latest scan
	for {
		var recheck <-chan time.Time
		if len(awaited) > 0 {
			recheck = time.After(unknownTopicPause)
		}
		select {
		case <-r.wake:
		case <-recheck:
			if !slices.ContainsFunc(awaited, r.isLearned) {
				continue
			}
		case <-ticker.C:
			r.core.uncheckAll()
		case <-ctx.Done():
			return
		}
		r.scan()
		awaited = r.lastScan().unknownTopics
		for _, work := range r.work {
			wait.Signal(work)
		}
	}
}

func (r *repairer) isLearned(topic uuid.UUID) bool { return r.cfg.Topics.Known(topic) != TopicUnknown }

// scan returns the logs that have gaps. It records how much each generation lacks, and whether its
// internal logs are complete.
func (r *repairer) scan() (lacking []repairLog) {
	targets, seq := r.core.scanTargets()
	complete, missingBy := map[topology.GenerationID]bool{}, map[topology.GenerationID]int64{}
	result := scanResult{seq: seq, complete: complete, missingBy: missingBy}
	for _, t := range targets {
		id := t.g.id
		sources := RepairSources(r.cfg.Self, &t.g.desc, r.cfg.Holders(t.g.desc.Range))
		complete[id], missingBy[id] = true, 0
		var unchecked []topology.LogEnd
		var unknownTopics []uuid.UUID
		for _, e := range t.logs {
			if t.blocked[e.Log] {
				unchecked = append(unchecked, e)
				continue
			}
			if e.End == 0 || r.cfg.Topics.Deleted(e.Log.Topic) {
				continue
			}
			l := repairLog{gen: id, sources: sources, log: e.Log, layout: e.Layout, end: e.End, internal: internal(e.Log)}
			l.led = t.g.desc.Leader == r.cfg.Self
			gaps := r.gapsOf(&l)
			if len(gaps) == 0 {
				continue
			}
			unchecked = append(unchecked, e)
			if begin, _ := topology.FindEnd(t.g.begins, e.Log); l.internal && gaps[0].From < begin.End {
				complete[id] = false
			}
			for _, gap := range gaps {
				l.missing += int64(gap.To - gap.From)
			}
			missingBy[id] += l.missing
			if !l.internal {
				result.weight += r.weight(&l)
				result.unmeasured = result.unmeasured || r.copies.of(l.log).offsets == 0
			}
			if r.cfg.Topics.Known(e.Log.Topic) == TopicKnown {
				lacking = append(lacking, l)
			} else { // repair never creates a log of an unknown topic (T3)
				unknownTopics = append(unknownTopics, e.Log.Topic)
			}
		}
		result.missing += missingBy[id]
		result.unknownTopics = append(result.unknownTopics, unknownTopics...)
		r.core.scanned(t, unchecked, unknownTopics)
	}
	result.lost = r.losses.retained(r.cfg.Store)
	r.mu.Lock()
	defer r.mu.Unlock()
	if seq > r.last.seq { // otherwise a later scan has already finished
		r.last = result
	}
	return lacking
}

// scanTarget is a snapshot of one generation, which a scan reads without Runner.mu.
type scanTarget struct {
	g       *generation
	logs    []topology.LogEnd       // g.unchecked
	checks  int                     // g.checks
	blocked map[topology.LogID]bool // not truncated yet; records after the tail would prevent that
}

// scanTargets returns the generations that this broker replicates, and a number that grows with
// each call.
func (r *Runner) scanTargets() (targets []scanTarget, seq uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.scans++
	for _, g := range r.core.gens.sorted {
		if g.role == roleNone {
			continue
		}
		t := scanTarget{g: g, logs: g.unchecked, checks: g.checks, blocked: map[topology.LogID]bool{}}
		for log := range r.core.untruncated {
			t.blocked[log] = true
		}
		targets = append(targets, t)
	}
	return targets, r.scans
}

// scanned records the logs that still need a check, unless the list has changed since the snapshot.
func (r *Runner) scanned(t scanTarget, unchecked []topology.LogEnd, unknownTopics []uuid.UUID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, topic := range unknownTopics {
		r.learnTopic(topic)
	}
	if t.g.checks == t.checks {
		t.g.setUnchecked(unchecked)
	}
}

// uncheckAll makes the next scan examine every log.
func (r *Runner) uncheckAll() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, g := range r.core.gens.sorted {
		g.setUnchecked(g.committedEnds())
	}
}

// committedEnds returns, for every log, the offset below which this replica should have all records
// and others can supply them.
func (g *generation) committedEnds() []topology.LogEnd {
	active := g.activeEnds()
	for i, l := range g.active {
		active[i].End = max(l.begin, min(l.hw, l.durable))
	}
	return withEnds(g.idle, active)
}

func (g *generation) setUnchecked(logs []topology.LogEnd) {
	g.unchecked = logs
	g.checks++
}
