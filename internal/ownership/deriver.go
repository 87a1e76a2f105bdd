package ownership

import (
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership/history"
	"github.com/skeinmq/skein/internal/ownership/pages"
)

// deriver reconstructs the log ends that no live broker holds (O20).
//
// Only the replicas that a decision names store its ends. If they leave the cluster while one of
// them is down, that one cannot truncate its logs when it returns. The logs of the current replicas
// show the ends, because every batch carries the version of its generation:
//
//  1. A replica that has waited in vain for a decision's ends names it in FetchDecisions.
//  2. A current replica reports, for each log, the offset at which the versions rise above the closed
//     one. It reports nothing for a range while one of those offsets borders on a gap.
//  3. When the reports cover the decision, the replica truncates its logs to them.
//  4. Once that is durable, it stores the decision without ends. A crash before then repeats the steps.
//
// Derived ends are never stored or passed on, and the replica never opens the decision's successors,
// which are closed by then. Truncating to the high watermark would need no peer, but could discard
// one of the two copies of an acknowledged record.
type deriver struct {
	*protocol

	pending byGeneration[*derivation] // by the first generation that the decision closes
}

// Logs reads the local logs. Its methods must not wait for other brokers.
type Logs interface {
	HighWatermark(log topology.LogID) topology.Offset
	// SpanEnd returns the offset at which a log's records of versions up to closed end, or 0 if they
	// have all been deleted. begin is where the log's open span begins. It returns false if the
	// records that would show the offset are missing.
	SpanEnd(begin topology.LogEnd, closed topology.Version) (topology.Offset, bool)
}

// deriveAfter is for how many failure timeouts a replica waits for the original ends.
const deriveAfter = 3

// derivation is a known decision that this broker cannot apply without its ends.
type derivation struct {
	decision topology.Decision
	due      time.Time         // when to start asking for derived ends
	covered  []token.Range     // for which a current replica has reported
	ends     []topology.LogEnd // of the logs in covered

	// truncating is set once covered is complete, and truncated once the logs are durably truncated.
	// Neither is reset.
	truncating, truncated bool
}

// truncatedFor reports whether the logs are truncated for d, which came without ends. If not, it
// records d for derivation.
func (r *deriver) truncatedFor(d *topology.Decision) bool {
	id := d.Closes[0]
	if history.IsFolded(d) { // it was settled, so this disk has forgotten decisions that it had applied
		r.warn("replica cannot catch up: its peers have pruned decisions that it lacks; if the disk is a restored copy, replace it", about(id)...)
		return false
	}
	if v := r.pending[id]; v != nil {
		return v.truncated && v.decision.Tx == d.Tx
	}
	v := &derivation{decision: *d, due: r.now}
	if parent := r.history.CreatedBy(id); parent == nil || !parent.NoEnds { // otherwise it has already waited
		v.due = r.now.Add(deriveAfter * r.cfg.FailureTimeout)
	}
	r.pending[id] = v
	return false
}

// due returns the decisions whose ends the peers should derive.
func (r *deriver) due() (list []topology.Decision) {
	for _, id := range sortedIDs(r.pending) {
		if v := r.pending[id]; !v.truncating && !r.now.Before(v.due) {
			list = append(list, v.decision)
		}
	}
	return list
}

// warnIfStuck reports the ranges in which this broker is stuck.
func (r *deriver) warnIfStuck() {
	for _, id := range sortedIDs(r.pending) {
		if !r.now.Before(r.pending[id].due) {
			r.warn("replica cannot catch up: the log ends of a decision are missing; asking the current replicas", about(id)...)
		}
	}
}

// derive returns the ends of the wanted decisions in each range that this broker replicates. The
// local logs must be truncated for every known decision.
func (r *deriver) derive(wanted []topology.Decision) (parts []topology.Decision) {
	if r.cfg.Logs == nil {
		return nil
	}
	ends := 0
	for i := range wanted {
		d := &wanted[i]
		if history.Validate(d) != nil || ends > history.MaxEnds {
			continue
		}
		for _, g := range r.history.Open() {
			if r.members.votes(g) && history.AnyOverlaps(d.Next, g.Range) {
				if part, ok := r.deriveIn(g, d); ok {
					parts, ends = append(parts, part), ends+len(part.Ends)
				}
			}
		}
	}
	return parts
}

// deriveIn returns the ends of d for the logs of the open generation g.
func (r *deriver) deriveIn(g *topology.Generation, d *topology.Decision) (topology.Decision, bool) {
	part := topology.Decision{Closes: d.Closes, Next: []topology.Generation{*g}, Tx: d.Tx}
	var closed topology.Version
	for _, id := range d.Closes {
		closed = max(closed, id.Version)
	}
	created := r.history.CreatedBy(g.ID())
	if g.Version <= closed || created.NoEnds {
		return part, false
	}
	for _, e := range topology.EndsIn(created.Ends, g.Range) {
		if !slices.ContainsFunc(d.Next, func(next topology.Generation) bool { return next.Contains(e.Token()) }) {
			continue
		}
		end, ok := r.cfg.Logs.SpanEnd(e, closed)
		if !ok {
			return part, false
		}
		part.Ends = append(part.Ends, topology.LogEnd{Log: e.Log, Layout: e.Layout, End: end})
	}
	return part, true
}

// collect records a peer's report, and starts the truncation when the reports are complete.
func (r *deriver) collect(part *topology.Decision) {
	if r.cfg.Logs == nil || history.Validate(part) != nil {
		return
	}
	v, current := r.pending[part.Closes[0]], &part.Next[0]
	if v == nil || v.truncating || v.decision.Tx != part.Tx {
		return
	}
	if slices.ContainsFunc(v.decision.Next, func(g topology.Generation) bool {
		return history.Overlap(g.Range, current.Range) && g.Version >= current.Version && r.members.holds(&g)
	}) {
		return // this broker may have to open g, which takes the original ends
	}
	if !slices.Contains(v.covered, current.Range) {
		v.covered = append(v.covered, current.Range)
	}
	v.ends = pages.Ends(part.Ends).Raise(v.ends)
	if slices.ContainsFunc(v.decision.Next, func(g topology.Generation) bool { return !history.Covers(v.covered, g.Range) }) {
		return
	}
	d := v.decision
	d.Ends, d.NoEnds, d.Margin, v.truncating = slices.Clone(v.ends), false, 0, true
	for i := range d.Ends { // where the span was deleted, only the committed records stay
		d.Ends[i].End = max(d.Ends[i].End, r.cfg.Logs.HighWatermark(d.Ends[i].Log))
	}
	r.emit(Truncate{d})
}

// finish commits each pending decision among txs, whose truncation is now durable, and asks for the
// decisions that follow it.
func (r *deriver) finish(txs []uuid.UUID) {
	for _, id := range sortedIDs(r.pending) {
		if v := r.pending[id]; v != nil && v.truncating && slices.Contains(txs, v.decision.Tx) {
			v.truncated = true
			r.log(Info, "truncated logs to ends derived from the current replicas", about(id)...)
			r.learner.learnAll([]topology.Decision{v.decision})
			r.gossiper.fetchFromAll()
		}
	}
}

func (r *deriver) forget(id topology.GenerationID) { delete(r.pending, id) }

// anyTruncating reports whether a truncation to derived ends is in progress.
func (r *deriver) anyTruncating() bool {
	for _, v := range r.pending {
		if v.truncating {
			return true
		}
	}
	return false
}

// isTruncating reports whether replication has been told to close a generation at derived ends.
func (r *deriver) isTruncating(id topology.GenerationID) bool {
	for _, v := range r.pending {
		if v.truncating && slices.Contains(v.decision.Closes, id) {
			return true
		}
	}
	return false
}
