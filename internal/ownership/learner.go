package ownership

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership/history"
)

var (
	errParentUnknown = errors.New("the preceding decision is unknown")
	errEndsMissing   = errors.New("the decision's log ends are missing")
)

// learner commits the decisions that a majority has accepted (O3):
//
//  1. Validate the decision. Its parents must be known, so that a replica always knows where its
//     spans start (F13).
//  2. Add it to the history, and persist it in the same write that deletes its registers.
//  3. Have replication truncate the closed generations and open their successors.
type learner struct {
	*protocol

	onCommit func(*topology.Decision) // runs once for each new decision, after its effects are emitted

	untruncated map[uuid.UUID]bool      // by Tx: decisions whose truncation is not durable yet
	pollsFrom   byGeneration[time.Time] // of the generations that are open here (P8)
}

// replay applies every decision again, because a crash may have come between its Persist and Apply.
func (l *learner) replay() {
	for _, d := range l.history.Decisions() {
		l.apply(d)
	}
	for _, g := range l.history.Open() {
		l.open(g, l.leaseExpiry(l.cfg.Lease))
	}
}

// learn commits d, whose leaders may serve group polls from pollsFrom. It fails with
// errParentUnknown, errEndsMissing, ErrOtherCluster or topology.ErrInvalid.
func (l *learner) learn(d topology.Decision, pollsFrom time.Time) error {
	h := l.history
	if err := history.Validate(&d); err != nil {
		return err
	}
	if history.IsFolded(&d) && !h.Reached(d.Closes...) {
		return errParentUnknown
	}
	if h.Attach(&d); h.Pruned(d.Closes[0]) {
		return nil
	}
	for _, id := range d.Closes {
		if known := h.ClosedBy(id); known != nil {
			l.checkDuplicate(known, &d)
			return nil
		}
	}
	if slices.ContainsFunc(d.Closes, func(id topology.GenerationID) bool { return h.Generation(id) == nil && id != topology.Genesis }) {
		return errParentUnknown
	}
	if err := h.ValidateRanges(&d); err != nil {
		return err
	}
	if h.Cluster() != uuid.Nil && d.Cluster != h.Cluster() {
		return ErrOtherCluster
	}
	// The only broker that committed d with its ends may have lost its disk, but a majority accepted them.
	if r := l.registers[d.Closes[0]]; d.NoEnds && !d.Pruned && r != nil && r.Accepted != nil && r.Accepted.Tx == d.Tx {
		d.Ends, d.NoEnds = r.Accepted.Ends, false
	}
	if d.NoEnds && l.needsEnds(&d) && !l.deriver.truncatedFor(&d) {
		return errEndsMissing
	}
	// A merged decision has ends only if a recovery assumed them (O17). They truncate nothing, and its
	// successor is closed, so they are not stored.
	if d.Pruned && !d.NoEnds {
		l.emit(Truncate{d})
		d.Ends, d.NoEnds = nil, true
	}

	d.Next = slices.Clone(d.Next)
	h.Add(&d)
	if d.Closes[0] == topology.Genesis {
		l.size.observe(l.size.discovered.N, l.size.discovered.Epoch) // it was held back until now (O11)
		pollsFrom = l.now                                            // there was no earlier lease
	}
	l.size.observeDecision(&d)
	change := Persist{Puts: append([]KV{clusterKV(h.Cluster())}, l.encoder.decisionKVs(&d)...)}
	for _, id := range d.Closes {
		if r := l.registers[id]; r != nil {
			change.Dels = append(change.Dels, registerKeys(r)...)
		}
		delete(l.pollsFrom, id)
	}
	change.Puts = append(change.Puts, l.recordNewDisks(&d)...)
	l.emit(change)

	for i := range d.Next {
		g := &d.Next[i]
		fields := about(g.ID(), Field{"leader", int(g.Leader)}, Field{"reason", g.Reason},
			Field{"proposer", int(d.Ballot.Ordinal)}, Field{"round", d.Ballot.Round}, Field{"tx", d.Tx})
		if wait := pollsFrom.Sub(l.now); wait > 0 && g.Leader == l.cfg.Self {
			fields = append(fields, Field{"pollsAfter", wait.Seconds()})
		}
		l.log(Info, "generation committed", fields...)
		if g.Reason == topology.ReasonPowerLoss && h.IsOpen(g.ID()) && l.members.votes(g) {
			l.log(Warn, "range resumed after a power loss; records and committed offsets of the last flush-interval may be lost",
				about(g.ID(), Field{"skippedOffsets", int64(l.cfg.Margin)})...)
		}
	}
	l.apply(&d)
	for i := range d.Next {
		l.open(&d.Next[i], pollsFrom)
	}
	l.emit(Changed{})
	l.onCommit(&d)
	return nil
}

// recordNewDisks supersedes the disks in whose place d names others (O12), and returns what to persist.
func (l *learner) recordNewDisks(d *topology.Decision) (puts []KV) {
	if history.IsFolded(d) {
		return nil // a successor in one range may be older than a closed generation in another
	}
	for _, id := range d.Closes {
		for _, r := range l.history.Replicas(id) {
			if next, ok := replicaIn(d.Next, r.Ordinal); ok && next != r {
				puts = append(puts, l.disks.replace(topology.Replacement{Old: r, Successor: next.Disk})...)
			}
		}
	}
	return puts
}

// checkDuplicate stops the broker if two decisions close one generation. Continuing would lose records.
func (l *learner) checkDuplicate(known, d *topology.Decision) {
	sameSpan := !known.Pruned && !d.Pruned || known.Next[0].ID() == d.Next[0].ID()
	if sameSpan && known.Tx != d.Tx {
		l.emit(Fatal{fmt.Errorf("generation %v is closed by two decisions, %v and %v", d.Closes, known.Tx, d.Tx)})
	}
}

// needsEnds reports whether this broker replicates a successor of d or may hold records that d ends.
// A disk that is newer than d holds none, and the brokers that knew the ends may be gone (O10).
//
// Logs that are older than the database need no ends of a folded decision either. It was settled, so
// this broker had truncated them. A former id does not count there: after a restart, InferFormer takes
// the id of a lost database for one.
func (l *learner) needsEnds(d *topology.Decision) bool {
	folded := history.IsFolded(d)
	replicates := l.members.holds
	if folded {
		replicates = l.members.votes
	}
	return slices.ContainsFunc(d.Next, func(g topology.Generation) bool { return replicates(&g) }) ||
		slices.ContainsFunc(d.Closes, func(id topology.GenerationID) bool {
			return slices.ContainsFunc(l.history.Replicas(id), func(r topology.Replica) bool {
				hasOlderLogs := !folded && id.Version <= l.cfg.Above
				return r.Ordinal == l.cfg.Self && (r.Disk == l.cfg.Disk || hasOlderLogs)
			})
		})
}

// apply truncates the logs if d names this broker. Any disk counts, because one with a new id may
// still hold logs (P4).
func (l *learner) apply(d *topology.Decision) {
	if !d.NoEnds && l.history.Names(d, l.cfg.Self) {
		l.untruncated[d.Tx] = true
		l.emit(Apply{*d})
	}
}

// open opens g in replication if this broker is one of its replicas, or the heir of one (O21).
func (l *learner) open(g *topology.Generation, pollsFrom time.Time) {
	if !l.members.holds(g) {
		return
	}
	d := l.history.CreatedBy(g.ID())
	l.pollsFrom[g.ID()] = pollsFrom
	open := Open{Gen: *g, Begins: d.Ends, PollsFrom: pollsFrom}
	if len(d.Next) > 1 {
		open.Begins = topology.EndsIn(d.Ends, g.Range)
	}
	if r := l.registers[g.ID()]; r != nil {
		open.Promised = r.Promised
	}
	l.emit(open)
}

// commit handles a peer's Commit. If it cannot be applied yet, the response asks for its ancestors.
func (l *learner) commit(from topology.Ordinal, d topology.Decision) topology.Committed {
	err := l.learn(d, l.leaseExpiry(l.cfg.Lease))
	if err == nil {
		return topology.Committed{Outcome: topology.OutcomeAccepted}
	}
	if !premature(err) {
		l.log(Warn, "decision rejected", Field{"peer", int(from)}, Field{"tx", d.Tx}, Field{"error", err})
		return topology.Committed{Outcome: topology.OutcomeFailed}
	}
	resp := topology.Committed{Outcome: topology.OutcomeUnknown}
	for i := range d.Next {
		if have, _ := l.history.Versions(d.Next[i].Range); i == 0 || have < resp.Have {
			resp.Have = have
		}
	}
	return resp
}

func premature(err error) bool {
	return errors.Is(err, errParentUnknown) || errors.Is(err, errEndsMissing)
}

// learnAll commits a peer's decisions. It continues after a failure, which affects only one range.
func (l *learner) learnAll(known []topology.Decision) {
	for _, d := range known {
		if err := l.learn(d, l.leaseExpiry(l.cfg.Lease)); premature(err) { // see deriver.warnIfStuck
			l.log(Debug, "cannot apply a decision yet", Field{"tx", d.Tx}, Field{"error", err})
		} else if err != nil {
			l.warn("failed to apply a decision", Field{"tx", d.Tx}, Field{"error", err})
		}
	}
}

// logsTruncated records durable truncations, and commits each decision that waited for one (O20).
func (l *learner) logsTruncated(txs []uuid.UUID) {
	for _, tx := range txs {
		delete(l.untruncated, tx)
	}
	l.deriver.finish(txs)
}

func (l *learner) allTruncated() bool { return len(l.untruncated) == 0 }
