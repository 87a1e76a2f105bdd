package replication

import (
	"slices"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// ledAt returns the unsealed generation that this broker leads at a token, or nil. It takes no lock.
func (r *Runner) ledAt(at token.Token) *view {
	views := *r.led.Load()
	if i := slices.IndexFunc(views, func(v view) bool { return v.tokens.Contains(at) }); i >= 0 {
		return &views[i]
	}
	return nil
}

// Leads reports whether this broker leads a log, and holds the lease. Only then may retention move its
// start (P9). A deposed leader that has not noticed yet may have missed a change of the limits.
func (r *Runner) Leads(log topology.LogID) bool {
	n := r.local.layoutOf(log.Topic)
	return n.Places(log.Partition) && r.Lease(n.Token(log.Partition))
}

// IncompleteLogs lists the topics' partitions that this broker leads while it lacks some records that
// a peer may have.
func (r *Runner) IncompleteLogs() (logs []topology.LogID) {
	for _, v := range *r.led.Load() {
		for _, begin := range v.begins {
			if begin.Log.IsInternal() || !v.tokens.Contains(begin.Token()) {
				continue
			}
			if !r.Complete(begin.Log, data.OffsetRange{From: begin.Start, To: begin.End}) {
				logs = append(logs, begin.Log)
			}
		}
	}
	return logs
}

// Begin returns where a log's span begins in the generation that this broker leads, or false if it
// leads none. It takes no lock.
func (r *Runner) Begin(log topology.LogID, layout topology.Layout) (topology.Offset, bool) {
	e, ok := r.Inherited(log, layout)
	return e.End, ok
}

// BeginIn is Begin for the given generation only. at is the token of the log.
func (r *Runner) BeginIn(log topology.LogID, at token.Token, gen topology.Version) (topology.Offset, bool) {
	if v := r.ledAt(at); v != nil && v.id.Version == gen {
		e, _ := topology.FindEnd(v.begins, log)
		return e.End, true
	}
	return 0, false
}

// Inherited returns the decided start and end of log at the beginning of the generation that this
// broker leads, or false if it leads none. The local store may not have reached either.
func (r *Runner) Inherited(log topology.LogID, layout topology.Layout) (topology.LogEnd, bool) {
	if v := r.ledAt(topology.LogEnd{Log: log, Layout: layout}.Token()); v != nil {
		e, _ := topology.FindEnd(v.begins, log)
		return e, true
	}
	return topology.LogEnd{}, false
}

// Decided returns the bounds that the latest decisions gave the logs that this broker replicates.
// The store may lack their records, or the logs altogether.
func (r *Runner) Decided() map[topology.LogID]topology.OffsetSpan {
	var tables [][]topology.LogEnd // immutable
	r.mu.Lock()
	for _, g := range r.core.gens.sorted {
		if g.role != roleNone {
			tables = append(tables, g.begins)
		}
	}
	r.mu.Unlock()
	bounds := map[topology.LogID]topology.OffsetSpan{}
	for _, table := range tables {
		for _, e := range table {
			if e.End > bounds[e.Log].To {
				bounds[e.Log] = topology.OffsetSpan{From: e.Start, To: e.End}
			}
		}
	}
	return bounds
}

// DecidedEnd is Decided for one log. It returns false if this broker does not replicate the log.
func (r *Runner) DecidedEnd(log topology.LogID, layout topology.Layout) (topology.LogEnd, bool) {
	at := topology.LogEnd{Log: log, Layout: layout}.Token()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, g := range r.core.gens.sorted {
		if g.role != roleNone && g.desc.Range.Contains(at) {
			e, _ := topology.FindEnd(g.begins, log)
			return e, true
		}
	}
	return topology.LogEnd{}, false
}

// HighWatermark returns the high watermark of a local log.
func (r *Runner) HighWatermark(log topology.LogID) topology.Offset {
	return r.cfg.Store.HighWatermark(log)
}

// SpanEnd applies [SpanEnd] to the local store. A deleted topic has no records left.
func (r *Runner) SpanEnd(begin topology.LogEnd, closed topology.Version) (topology.Offset, bool) {
	if r.cfg.Topics.Deleted(begin.Log.Topic) {
		return 0, true
	}
	return SpanEnd(r.cfg.Store, r.Lost, begin, closed)
}

// SpanEnd returns the offset at which a log's records of versions up to closed end, or 0 if they
// have all been deleted (O20). begin is where the log's open span begins. lost is [Runner.Lost].
// It returns false if a gap hides the offset.
func SpanEnd(store Storage, lost func(topology.LogID, topology.Offset) (topology.Offset, bool), begin topology.LogEnd, closed topology.Version) (topology.Offset, bool) {
	// Repair and retention run meanwhile. In this order of reads, they can only withhold a result.
	end, gaps := begin.End, store.Gaps(begin.Log, begin.End)
	for _, span := range store.Spans(begin.Log) {
		if span.Version > closed {
			end = min(end, span.First)
		}
	}
	start := max(begin.Start, store.Info(begin.Log).Start)
	for _, gap := range gaps {
		if end <= start || gap.From >= end || gap.To < end {
			continue
		}
		if to, ok := lost(begin.Log, max(gap.From, start)); !ok || to < end {
			return 0, false
		}
		end = gap.From // consumers skip the gap, whichever span it belongs to
	}
	if end <= start {
		return 0, true
	}
	return end, true
}

// Followed returns the open generation in which this broker follows log, and the decided bounds of
// log at its beginning. The local store may not have reached either bound. It takes no lock.
func (r *Runner) Followed(log topology.LogID, layout topology.Layout) (_ topology.GenerationID, decided topology.LogEnd, ok bool) {
	at := layout.Token(log.Partition)
	for _, v := range *r.followed.Load() {
		if v.tokens.Contains(at) {
			decided, _ = topology.FindEnd(v.begins, log)
			return v.id, decided, true
		}
	}
	return topology.GenerationID{}, decided, false
}
