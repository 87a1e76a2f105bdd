package client

import (
	"context"
	"errors"
)

// commitOutcome keeps a retried Commit from succeeding only because the consumer has meanwhile
// abandoned the offsets of a partition. It is guarded by Consumer.mu.
type commitOutcome struct {
	failed    bool // the last Commit of the partition returned an error
	transient bool // that error invited a retry, so the caller is still owed a final result
	abandoned bool // offsets that may not be durable were dropped; reset by the next delivery
}

// abandon marks the partitions that g delivered. The caller holds Consumer.mu.
func (g *giver) abandon() {
	for _, p := range g.src.k.places {
		if p.giver == g || p.from != nil && p.from.giver == g {
			p.outcome.abandoned = true
		}
	}
}

// settleCommit records err as the result of a Commit of list, and returns the error to report. all
// is true for a Commit with no records.
func (k *Consumer) settleCommit(list []position, all bool, err error) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	var covered []*commitOutcome
	lost := false
	for _, p := range list {
		o := &p.place.outcome
		if o.failed && o.abandoned && !o.transient && (all || p.retry != nil) {
			continue // already reported, and not requested again
		}
		covered, lost = append(covered, o), lost || o.failed && o.abandoned && p.retry == nil
	}
	if all {
		for _, p := range k.places {
			if o := &p.outcome; o.transient {
				covered, lost = append(covered, o), lost || o.abandoned
			}
		}
	}
	if err == nil && lost {
		err = errTakenBack
	}
	transient := errors.Is(err, ErrUnavailable) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
	for _, o := range covered {
		*o = commitOutcome{failed: err != nil, transient: transient, abandoned: o.abandoned && err != nil}
	}
	return err
}
