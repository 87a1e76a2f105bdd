package client

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"
)

// A broker writes the offsets that a poll acknowledges a little later, and may fail first. Only a
// successful commit request shows that they are durable. The consumer therefore compares what it
// returned to the application with what commit requests have confirmed. Commit and Close fail if
// anything is left, however it was lost. Consumer.mu guards all of this state.

// durability is the durable progress of one partition.
type durability struct {
	durable   int64 // the committed offset is at least this
	attempted int64 // a request with an unknown outcome may have committed up to here
	owed      int64 // end of the returned records, unless a Commit has reported their loss
	// owedRetries holds the returned redeliveries that are neither durable nor reported, by next offset.
	owedRetries map[int64]*span
}

// progress identifies a partition's committed offset, or the settlement of one redelivered record.
type progress struct {
	partition *partitionState
	retry     int64 // the offset after that record, or 0
}

func (sp *span) progress() progress {
	if sp.retry {
		return progress{sp.partition, sp.next}
	}
	return progress{partition: sp.partition}
}

// confirm records that p is durable up to offset.
func (p progress) confirm(offset int64) {
	if p.retry != 0 {
		delete(p.partition.owedRetries, p.retry)
	} else {
		p.partition.durable = max(p.partition.durable, offset)
	}
}

// attempt records that a request may have committed p up to offset.
func (p progress) attempt(offset int64) {
	if p.retry == 0 {
		p.partition.attempted = max(p.partition.attempted, offset)
	} else if sp := p.partition.owedRetries[p.retry]; sp != nil {
		sp.attempted = true
	}
}

// confirm records that a commit request succeeded. It covers acked, which o.unconfirmed held before
// the request was sent.
func (o *origin) confirm(acked map[progress]int64) {
	for p, offset := range acked {
		p.confirm(min(offset, p.partition.committed)) // a rewind resets committed
		if o.unconfirmed[p] == offset {
			delete(o.unconfirmed, p)
		}
	}
	o.unconfirmedSince = time.Now()
}

// confirmOld confirms old acknowledgements, so that a later broker failure does not leave them in
// doubt.
func (k *Consumer) confirmOld(ctx context.Context) error {
	old := map[*origin][]commitTarget{}
	k.mu.Lock()
	for _, s := range k.sources {
		for _, o := range s.origins {
			if len(o.unconfirmed) > 0 && time.Since(o.unconfirmedSince) >= autoCommitInterval {
				old[o] = nil
			}
		}
	}
	k.mu.Unlock()
	return k.commitAll(ctx, old, time.Now())
}

// owedProgress returns everything that a Commit with no records must make durable.
func (k *Consumer) owedProgress() map[progress]int64 {
	owed := map[progress]int64{}
	for _, p := range k.partitions {
		if p.owed > p.durable {
			owed[progress{partition: p}] = p.owed
		}
		for next := range p.owedRetries {
			owed[progress{p, next}] = next
		}
	}
	return owed
}

// processedProgress is owedProgress for Close. It omits unprocessed records, and partitions that
// another member has taken over.
func (k *Consumer) processedProgress() map[progress]int64 {
	owed := k.owedProgress()
	for p, offset := range owed {
		switch {
		case p.partition.minPollSeq != 0 && !slices.Contains(k.owned, p.partition.TopicPartition):
			delete(owed, p)
		case p.retry == 0:
			owed[p] = min(offset, p.partition.processed)
		case p.partition.owedRetries[p.retry].state < retryProcessed:
			delete(owed, p)
		}
	}
	return owed
}

// settleCommit returns the result of a commit that ended with err and had to make owed durable. A
// loss is reported once, unless err invites a retry. It is in doubt if any earlier request may have
// committed the records.
func (k *Consumer) settleCommit(owed map[progress]int64, err error) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	maps.DeleteFunc(owed, func(p progress, offset int64) bool {
		return p.retry == 0 && offset <= p.partition.durable || p.retry != 0 && p.partition.owedRetries[p.retry] == nil
	})
	inDoubt := errors.Is(err, ErrOutcomeUnknown)
	final := !errors.Is(err, ErrUnavailable) && !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, context.Canceled)
	for p, offset := range owed {
		err = cmp.Or(err, errRevoked)
		if p.retry != 0 {
			inDoubt = inDoubt || p.partition.owedRetries[p.retry].attempted
			if final {
				delete(p.partition.owedRetries, p.retry)
			}
			continue
		}
		inDoubt = inDoubt || p.partition.attempted > p.partition.durable
		if final && p.partition.owed <= offset {
			p.partition.owed = 0
		}
	}
	if inDoubt {
		return inDoubtError{err}
	}
	return err
}
