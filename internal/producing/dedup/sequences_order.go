package dedup

import (
	"errors"
	"fmt"

	"github.com/skeinmq/skein/internal/core/topology"
)

// A pipelined batch that does not follow its producer's last known batch has two explanations:
//
//  1. An earlier batch was rejected, here or by another broker, and the client will resend it.
//     Accepting this batch would lose that one. ErrGap would make librdkafka begin a new epoch and
//     store every batch in doubt again. The only safe result is a retriable error.
//  2. It is the client's oldest unacknowledged batch. An unknown producer then continues at this
//     sequence, as on Kafka. A known one has skipped or lost records, and needs ErrGap to recover.
//
// A client resends in order, starting with its oldest unacknowledged batch, so its batches arrive
// in ascending passes. Once a generation has seen one batch of a log, it sees all later ones. A
// batch that begins two consecutive passes in one generation is therefore the oldest.

// pass is the latest ascending series of a producer's rejected batches.
type pass struct {
	gen         topology.Version // 0 if there is none
	epoch       int16
	first, last int32 // sequences
	cause       error // why first was rejected, if the batches behind it should report the same
}

// add records that gen did not write c. It reports whether c also began the previous pass.
func (p *pass) add(c Batch, gen topology.Version, cause error) (oldest bool) {
	same := p.gen == gen && p.epoch == c.Epoch
	if same && isAfter(c.Sequence, p.last) {
		p.last = c.Sequence
		return false
	}
	oldest = same && c.Sequence == p.first
	*p = pass{gen: gen, epoch: c.Epoch, first: c.Sequence, last: c.Sequence}
	for _, retriable := range [...]error{topology.ErrUnavailable, topology.ErrGenerationClosed, topology.ErrDiskFull, topology.ErrBusy} {
		if errors.Is(cause, retriable) {
			p.cause = cause
		}
	}
	return oldest
}

// Refuse records that gen rejected a pipelined batch instead of passing it to Admit.
func (p *Sequences) Refuse(log topology.LogID, c Batch, gen topology.Version, cause error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.touch(p.table(log), c.ProducerID, c.Principal).rejected.add(c, gen, cause)
}

// checkNew returns nil if c, which is no known duplicate, may be the producer's next batch.
func (pr *producer) checkNew(c Batch, gen topology.Version) error {
	if len(pr.batches) > 0 {
		switch {
		case c.Sequence == pr.next && pr.mayFollowReusedSequence(c, gen):
			return pr.requireOldest(c, gen)
		case c.Sequence == pr.next:
			return nil
		case !isAfter(c.Sequence, pr.next):
			return ErrStale
		case pr.isCurrent() || IsBrokerID(pr.id):
			return pr.gap(c, gen)
		}
	}
	if c.Follows && c.Sequence != 0 {
		return ErrGap
	}
	if !c.Pipelined || c.Sequence == 0 {
		return nil
	}
	return pr.requireOldest(c, gen)
}

// mayFollowReusedSequence reports whether c would open a transaction behind a rejected batch. That
// batch may be new although its sequence is stored, because clients reuse one after an abort (X2).
func (pr *producer) mayFollowReusedSequence(c Batch, gen topology.Version) bool {
	opensTransaction := c.transactional && !pr.inTransaction && pr.batches[len(pr.batches)-1].stored
	isSamePass := pr.rejected.gen == gen && pr.rejected.epoch == c.Epoch
	return opensTransaction && isSamePass && isAfter(c.Sequence, pr.rejected.first)
}

// gap returns the error for a batch that skips sequences.
func (pr *producer) gap(c Batch, gen topology.Version) error {
	last := &pr.batches[len(pr.batches)-1]
	if nothingRejected := max(last.Version, last.gen.Version) == gen && pr.rejected.gen != gen; nothingRejected || !c.Pipelined {
		return ErrGap
	}
	if err := pr.requireOldest(c, gen); err != nil {
		return err
	}
	return ErrGap
}

// requireOldest returns a retriable error unless c is known to be the client's oldest
// unacknowledged batch.
func (pr *producer) requireOldest(c Batch, gen topology.Version) error {
	if pr.rejected.add(c, gen, nil) {
		return nil
	}
	if cause := pr.rejected.cause; cause != nil {
		return fmt.Errorf("an earlier batch was rejected: %w", cause)
	}
	return ErrUnconfirmed
}

// isCurrent reports whether the history ends with the producer's last batch.
func (pr *producer) isCurrent() bool {
	n := len(pr.batches)
	return n > 0 && (!pr.batches[n-1].stored || pr.batches[n-1].Base >= pr.table.blindBelow)
}
