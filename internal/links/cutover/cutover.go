// Package cutover decides when a mirror partition may forward and import, and when its topic may open
// to clients (M8-M10). It has no clocks, goroutines or I/O.
//
// The topic's state is following, draining or done. It changes by compare-and-swap at the leader of
// the topic's name, and reaches the other brokers late. A promotion:
//
//  1. Asks the leader of each partition whether it is ready. Writes continue meanwhile.
//  2. Moves the topic to draining, so that leaders stop forwarding.
//  3. Asks each leader until it has drained. A leader says so only after it has seen that state, and
//     then found that it still leads and has everything that the source has.
//  4. Checks that the source has added no partition, which a draining topic cannot follow.
//  5. Moves the topic to done, or after a timeout or a failed check back to following.
//
// A leader that is elected after step 3 confirms the state before it forwards, and so finds draining
// or a later state. An earlier leader that was paused may still reach the source. But it acknowledges
// a write only after importing it, which its generation can no longer do.
package cutover

import (
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Leader is what the leader of a partition knows in one generation.
type Leader struct {
	View      topology.TopicImport // may be outdated
	Confirmed bool                 // View is no older than the generation (M9)
	Forwards  int                  // accepted, and not yet finished
	End       topology.Offset      // committed
}

// MayImport reports whether the leader may append what it fetches.
func (l Leader) MayImport() bool {
	return l.Confirmed && (l.View.State == topology.ImportFollowing || l.View.State == topology.ImportDraining)
}

// MayForward reports whether the leader may accept a write for the source.
func (l Leader) MayForward() bool { return l.Confirmed && l.View.State == topology.ImportFollowing }

// MayAcknowledge reports whether a forwarded write that ends at end in the source is complete (M8).
func (l Leader) MayAcknowledge(end topology.Offset) bool { return l.End >= end }

// Quiesced reports whether the leader has stopped writing to the source for the given promotion. It has
// drained once it has afterwards confirmed its leadership and reached the source's end.
func (l Leader) Quiesced(draining topology.TopicImport) bool {
	return l.Confirmed && l.View == draining && l.Forwards == 0
}

// Timeout bounds how long a promotion holds writes back.
const Timeout = 4 * time.Second

// Action is the next step of a Promotion. At most one field is set, and none once it has ended.
type Action struct {
	Ask   []topology.Partition // whether they are ready or, if the state is draining, have drained
	Count bool                 // the source's partitions
	Move  topology.ImportState
}

// Promotion is one attempt to promote one topic.
type Promotion struct {
	State  topology.TopicImport // as last read or written
	Reason string               // why the attempt fails, if State does not reach done

	waiting           map[topology.Partition]bool
	deadline          time.Time // of draining
	counted, outgrown bool      // step 4 has run, and has failed
	ended             bool
}

// New begins a promotion. It completes an earlier one that left the topic draining.
func New(state topology.TopicImport, partitions int, now time.Time) *Promotion {
	p := &Promotion{}
	p.enter(state, partitions, now)
	return p
}

func (p *Promotion) enter(state topology.TopicImport, partitions int, now time.Time) {
	p.State, p.deadline, p.waiting = state, now.Add(Timeout), map[topology.Partition]bool{}
	for i := range topology.Partition(partitions) {
		p.waiting[i] = true
	}
	p.ended = state.State != topology.ImportFollowing && state.State != topology.ImportDraining
}

// Next returns what to do. Report the result to Answered, Counted or Moved.
func (p *Promotion) Next(now time.Time) Action {
	draining := p.State.State == topology.ImportDraining
	switch {
	case p.ended:
		return Action{}
	case p.outgrown:
		return Action{Move: topology.ImportFollowing}
	case len(p.waiting) == 0 && draining && !p.counted:
		return Action{Count: true}
	case len(p.waiting) == 0 && draining:
		return Action{Move: topology.ImportDone}
	case len(p.waiting) == 0:
		return Action{Move: topology.ImportDraining}
	case draining && !now.Before(p.deadline):
		return Action{Move: topology.ImportFollowing}
	}
	return Action{Ask: slices.Sorted(maps.Keys(p.waiting))}
}

// Deadline returns when the current questions stop being useful.
func (p *Promotion) Deadline() time.Time { return p.deadline }

// Answered reports the answer for a partition: empty for yes, and otherwise the reason.
func (p *Promotion) Answered(partition topology.Partition, reason string) {
	if reason == "" {
		delete(p.waiting, partition)
		return
	}
	p.Reason, p.ended = reason, p.ended || p.State.State != topology.ImportDraining
}

// Counted reports the result of Count: empty if the mirror has every partition, and otherwise the reason.
func (p *Promotion) Counted(reason string) {
	if p.counted, p.outgrown = true, reason != ""; p.outgrown {
		p.Reason = reason
	}
}

// Moved reports the topic after a successful move, which began at the given time.
func (p *Promotion) Moved(state topology.TopicImport, partitions int, began time.Time) {
	p.enter(state, partitions, began)
	p.ended = state.State != topology.ImportDraining
}

// Failed reports a move that failed or has an unknown outcome.
func (p *Promotion) Failed(reason string) { p.Reason, p.ended = reason, true }
