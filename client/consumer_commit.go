package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"time"
)

// commitTarget is an offset to commit on a partition, or one redelivered record to settle.
type commitTarget struct {
	partition *partitionState
	response  *pendingResponse // the response that delivered it
	offset    int64
	retry     *span // the redelivered record; nil for an offset
}

func (p *commitTarget) progress() progress {
	if p.retry != nil {
		return p.retry.progress()
	}
	return progress{partition: p.partition}
}

// isPending reports whether p still needs a commit. The caller holds Consumer.mu.
func (p *commitTarget) isPending() bool {
	if p.retry != nil {
		return p.retry.state != retryCommitted
	}
	return p.offset > p.partition.committed
}

// Commit commits each given record and all earlier records of its partition. With no records, it
// commits everything returned so far. A record with Deliveries > 1 is committed individually,
// because it may arrive out of order. The offsets are durable when Commit returns nil. It may be
// called in either commit mode and from any goroutine.
//
// If a partition has changed leader, or its next owner has taken over, its uncommitted records are
// redelivered. The error matches [ErrNotWritten], or [ErrOutcomeUnknown] if an earlier request may
// have committed them. Other partitions are still committed. The failure is reported once: a later
// Commit with no records covers only the records returned since.
//
// Commit retries transient failures for about 10 seconds. After [ErrUnavailable] or a context
// error, another call still covers the earlier records.
func (k *Consumer) Commit(ctx context.Context, records ...*Record) error {
	k.mu.Lock()
	var err error
	var list []commitTarget
	var owed map[progress]int64
	if len(records) == 0 {
		list, owed = k.targets(retryReturned), k.owedProgress()
	} else {
		list, err = k.targetsOf(records)
		owed = make(map[progress]int64, len(list))
		for _, p := range list {
			owed[p.progress()] = p.offset
		}
	}
	k.mu.Unlock()
	return k.explainClosed("commit", errors.Join(err, k.settleCommit(owed, k.commitEach(ctx, list))))
}

// explainClosed rewrites the error of a call that came after Close left the group. Brokers report
// only that the consumer is unknown.
func (k *Consumer) explainClosed(op string, err error) error {
	if !isStatus(err, http.StatusConflict) || !k.left.Load() {
		return err
	}
	closed := fmt.Errorf("client: %s: %w: the consumer left its group, so the records will be redelivered: %w", op, ErrClosed, ErrNotWritten)
	if errors.Is(err, ErrOutcomeUnknown) {
		return inDoubtError{closed}
	}
	return closed
}

// targetsOf returns the targets that commit the given records. The caller holds mu.
func (k *Consumer) targetsOf(records []*Record) (list []commitTarget, err error) {
	limit := map[*partitionState]int64{}
	for _, r := range records {
		if r == nil {
			return nil, invalid("Commit: a record is nil")
		}
		p := k.partitions[TopicPartition{r.Topic, r.Partition}]
		if r.Deliveries > 1 {
			if resp, sp := k.responseWith(r); resp != nil {
				list = append(list, commitTarget{sp.partition, resp, sp.next, sp})
				continue
			}
		} else if p != nil && p.origin != nil && r.Offset < p.returned {
			limit[p] = max(limit[p], r.Offset+1)
			continue
		}
		err = errors.Join(err, fmt.Errorf("client: commit of %s: the consumer no longer holds the record, so it will be redelivered: %w", r.id(), ErrNotWritten))
	}
	for p, offset := range limit {
		list = append(list, commitTarget{p, p.response, offset, nil})
	}
	for _, again := range k.retryTargets(retryReturned) {
		if again.offset <= limit[again.partition] {
			list = append(list, again)
		}
	}
	return list, err
}

// targets returns the targets that commit all returned records, or with retryProcessed all
// processed ones. The caller holds mu.
func (k *Consumer) targets(state retryState) (list []commitTarget) {
	for _, p := range k.partitions {
		offset := p.returned
		if state == retryProcessed {
			offset = p.processed
		}
		if p.origin != nil && p.response != nil && offset > 0 {
			list = append(list, commitTarget{p, p.response, offset, nil})
		}
	}
	return append(list, k.retryTargets(state)...)
}

// retryTargets returns the redelivered records that have reached the given state. The caller holds
// mu.
func (k *Consumer) retryTargets(state retryState) (list []commitTarget) {
	for _, s := range k.sources {
		for _, o := range s.origins {
			for _, resp := range o.pending {
				for i := range resp.spans {
					if sp := &resp.spans[i]; sp.retry && sp.state >= state && sp.partition.origin == o {
						list = append(list, commitTarget{sp.partition, resp, sp.next, sp})
					}
				}
			}
		}
	}
	return list
}

// commitProcessed durably commits the processed records of s, or of all sources if s is nil.
func (k *Consumer) commitProcessed(ctx context.Context, s *source) error {
	k.mu.Lock()
	list := slices.DeleteFunc(k.targets(retryProcessed), func(p commitTarget) bool { return s != nil && p.partition.origin.src != s })
	k.mu.Unlock()
	return k.commitEach(ctx, list)
}

// commitOld commits the processed records that no poll is about to acknowledge, so that a slow consumer
// does not repeat whole responses after a crash.
func (k *Consumer) commitOld(ctx context.Context) {
	k.mu.Lock()
	list := k.targets(retryProcessed)
	k.mu.Unlock()
	err := k.withCommitLocks(ctx, list, func(until time.Time) error {
		k.mu.Lock()
		groups := byOrigin(slices.DeleteFunc(list, func(p commitTarget) bool {
			// A response that is no longer pending was revoked, or committed by a poll.
			isPending := p.partition.origin != nil && slices.Contains(p.partition.origin.pending, p.response)
			return !isPending || k.commitMayWait(p.partition)
		}))
		k.mu.Unlock()
		return k.commitAll(ctx, groups, until)
	})
	if err = errors.Join(err, k.confirmOld(ctx)); err != nil && ctx.Err() == nil {
		k.log.Debug("failed to commit processed records; will retry", "error", err)
	}
}

// commitMayWait reports whether the processed records of p can be left to a poll's acknowledgement. The
// origin of p has pending responses. The caller holds mu.
func (k *Consumer) commitMayWait(p *partitionState) bool {
	oldest := p.origin.pending[0] // later ones cannot be acknowledged before it
	switch {
	case !k.owns(p): // the next owner is waiting
		return false
	case p.attempts.failures > 0: // an operator may skip that record, which revokes the earlier ones
		return false
	}
	return !oldest.mayBeMerged && time.Since(oldest.received) < autoCommitInterval
}

// autoCommitInterval is the age at which the processed part of a response is committed.
const autoCommitInterval = 5 * time.Second

// byOrigin groups the pending targets by the broker that must commit them. The caller holds
// Consumer.mu.
func byOrigin(list []commitTarget) map[*origin][]commitTarget {
	m := map[*origin][]commitTarget{}
	for _, p := range list {
		if p.isPending() && p.partition.origin != nil {
			m[p.partition.origin] = append(m[p.partition.origin], p)
		}
	}
	return m
}

// commitEach commits each target at the broker that delivered it, and waits until the offsets that
// polls have acknowledged are durable.
func (k *Consumer) commitEach(ctx context.Context, list []commitTarget) error {
	return k.withCommitLocks(ctx, list, func(until time.Time) error { return k.commitLocked(ctx, list, until) })
}

// withCommitLocks calls commit once no other commit of the partitions in list is in flight. Brokers
// reject an offset below the committed one, so if two commits overtook each other, one would fail
// and its records would be redelivered. Commits that wait are merged into the next request; see
// newest. commit receives its retry deadline, which includes the wait.
func (k *Consumer) withCommitLocks(ctx context.Context, list []commitTarget, commit func(until time.Time) error) error {
	until := time.Now().Add(commitRetryTimeout)
	partitions := make([]*partitionState, len(list))
	k.mu.Lock()
	for i, p := range list {
		partitions[i] = p.partition
		if p.retry == nil && (p.partition.requested == nil || p.partition.requested.offset < p.offset) {
			p.partition.requested = &p
		}
	}
	k.mu.Unlock()
	// A fixed lock order prevents deadlock.
	slices.SortFunc(partitions, func(a, b *partitionState) int { return compareTP(a.TopicPartition, b.TopicPartition) })
	timeout := time.NewTimer(commitRetryTimeout)
	defer timeout.Stop()
	for _, p := range slices.Compact(partitions) {
		select {
		case p.commitLock <- struct{}{}:
			defer func() { <-p.commitLock }()
		case <-timeout.C:
			return fmt.Errorf("client: commit of %s/%d: %w: earlier commits are still in flight", p.Topic, p.Partition, ErrUnavailable)
		case <-ctx.Done():
			return fmt.Errorf("client: commit of %s/%d: %w", p.Topic, p.Partition, ctx.Err())
		}
	}
	return commit(until)
}

// newest returns p, or a higher target on the same partition that a waiting commit has requested.
// The caller holds Consumer.mu.
func (p commitTarget) newest() commitTarget {
	if a := p.partition.requested; p.retry == nil && a != nil && a.offset > p.offset && p.partition.origin != nil &&
		slices.Contains(p.partition.origin.pending, a.response) {
		return *a
	}
	return p
}

// commitLocked is commitEach with the commit locks held.
func (k *Consumer) commitLocked(ctx context.Context, list []commitTarget, until time.Time) error {
	k.mu.Lock()
	lost := error(nil)
	list = slices.DeleteFunc(list, func(p commitTarget) bool {
		if !p.isPending() || p.partition.origin != nil && slices.Contains(p.partition.origin.pending, p.response) {
			return false
		}
		lost = errRevoked
		p.abandon()
		return true
	})
	groups := byOrigin(list)
	for _, s := range k.sources {
		for _, o := range s.origins {
			if _, ok := groups[o]; !ok && len(o.unconfirmed) > 0 {
				groups[o] = nil
			}
		}
	}
	k.mu.Unlock()
	return errors.Join(lost, k.commitAll(ctx, groups, until))
}

// abandon records that p cannot be committed because its records will be redelivered, so later
// commits skip it. The partition's prefetched records are dropped, in later responses too, because
// committing them would skip the redelivered ones. Responses with dropped records are never
// acknowledged. The caller holds Consumer.mu.
func (p *commitTarget) abandon() {
	if p.retry != nil {
		p.retry.abandoned = true
		p.response.incomplete = true
		return
	}
	p.partition.requested = nil
	if p.partition.response == p.response {
		p.partition.response = nil
	}
	if p.partition.origin != nil {
		abandonSpans(p.partition.origin.pending, p.partition)
	}
}

// abandonSpans drops the records of p in responses, except for redeliveries. The caller holds
// Consumer.mu.
func abandonSpans(responses []*pendingResponse, p *partitionState) {
	for _, resp := range responses {
		for i := range resp.spans {
			sp := &resp.spans[i]
			if sp.partition != p || sp.retry {
				continue
			}
			// A span that was released whole has nothing to drop, and a reset would disturb other partitions.
			isEmpty := sp.shortened && sp.next <= sp.first
			if !isEmpty {
				sp.abandoned = true
				resp.incomplete = true
			}
		}
	}
}

func (k *Consumer) commitAll(ctx context.Context, groups map[*origin][]commitTarget, until time.Time) error {
	failed := make(chan error, len(groups))
	for o, list := range groups {
		go func() { failed <- k.commitAt(ctx, o, list, until) }()
	}
	var all error
	for range groups {
		all = errors.Join(all, <-failed)
	}
	return all
}

// commitAt commits targets at their broker. If it rejects a request with several, each is tried
// separately.
func (k *Consumer) commitAt(ctx context.Context, o *origin, list []commitTarget, until time.Time) error {
	if len(list) == 0 {
		return k.commitWithRetry(ctx, o, nil, until)
	}
	var all error
	for _, part := range splitByResponse(list) {
		err := k.commitWithRetry(ctx, o, part, until)
		var rejected *Error
		switch {
		case len(part) > 1 && errors.As(err, &rejected): // only one target may be at fault
			err = nil
			for i := range part {
				err = errors.Join(err, k.commitAt(ctx, o, part[i:i+1], until))
			}
		case len(part) == 1 && errors.As(err, &rejected):
			// The partition was reassigned, its leader changed, or the offset cannot be stored in
			// time. Redelivery is correct in each case.
			k.mu.Lock()
			part[0].abandon()
			k.mu.Unlock()
		}
		all = errors.Join(all, err)
	}
	return all
}

// splitByResponse divides targets into requests. The broker looks up a redelivered record in the
// response that the request names, so each response with such records needs its own request.
func splitByResponse(list []commitTarget) (parts [][]commitTarget) {
	var others []commitTarget
	byResponse := map[*pendingResponse]int{} // index in parts
	for _, p := range list {
		if p.retry == nil {
			others = append(others, p)
			continue
		}
		i, ok := byResponse[p.response]
		if !ok {
			i = len(parts)
			byResponse[p.response], parts = i, append(parts, nil)
		}
		parts[i] = append(parts[i], p)
	}
	if len(others) > 0 {
		parts = append(parts, others)
	}
	return parts
}

// commitWithRetry calls sendCommit, and repeats it after a conflict if a poll acknowledged a
// response meanwhile: the broker may then have forgotten the response that the request named.
func (k *Consumer) commitWithRetry(ctx context.Context, o *origin, list []commitTarget, until time.Time) error {
	for {
		k.mu.Lock()
		acking, acked := o.acking, o.acked
		k.mu.Unlock()
		err := k.sendCommit(ctx, o, list, until)
		if !isStatus(err, http.StatusConflict) {
			return err
		}
		k.mu.Lock()
		same := o.acking == acking && o.acked == acked
		if same {
			clear(o.unconfirmed) // the broker may have discarded them, and reports that only once
		}
		k.mu.Unlock()
		if same {
			return err
		}
	}
}

type wireOffset struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
}

// errRevoked means that the records of a commit had already been scheduled for redelivery.
var errRevoked = fmt.Errorf("client: commit: the records were revoked and will be redelivered: %w", ErrNotWritten)

// sendCommit commits targets with one request, and retries transient failures until the given time.
func (k *Consumer) sendCommit(ctx context.Context, o *origin, list []commitTarget, until time.Time) error {
	var body struct {
		Positions []wireOffset `json:"positions,omitempty"`
		Records   []wireOffset `json:"records"` // redelivered; never nil, or Positions would cover them
	}
	body.Records = []wireOffset{}
	newest := -1
	var sent []commitTarget
	k.mu.Lock()
	acking := slices.Index(o.pending, o.acking) // the poll in flight acknowledges the responses up to this one
	for _, p := range list {
		if p.isPending() {
			p = p.newest()
		}
		in := slices.Index(o.pending, p.response)
		if p.isPending() && (in < 0 || in > acking) {
			sent = append(sent, p)
			if p.retry != nil {
				body.Records = append(body.Records, wireOffset{p.partition.Topic, p.partition.Partition, p.offset - 1})
			} else {
				body.Positions = append(body.Positions, wireOffset{p.partition.Topic, p.partition.Partition, p.offset})
			}
			newest = max(newest, in)
		}
	}
	ack := ""
	if newest >= 0 {
		ack = o.pending[newest].id
	}
	acked := maps.Clone(o.unconfirmed)
	k.mu.Unlock()
	switch {
	case len(sent) == 0:
		return k.awaitCommitted(ctx, o, until)
	case ack == "":
		return errRevoked
	}
	res, err := k.sendFor(ctx, o, until, commitCall(k.cfg.ID, ack, body))
	if err != nil && !errors.Is(err, ErrNotWritten) {
		k.mu.Lock()
		for _, p := range sent {
			p.progress().attempt(p.offset)
		}
		k.mu.Unlock()
	}
	if err != nil {
		return fmt.Errorf("client: commit: %w", err)
	}
	if rejected := res.header.Values("Skein-Refused"); len(rejected) > 0 {
		return fmt.Errorf("client: commit of %v: reassigned to another member: %w", rejected, ErrNotWritten)
	}
	k.mu.Lock()
	o.confirm(acked)
	k.mu.Unlock()
	if len(sent) < len(list) {
		err = k.awaitCommitted(ctx, o, until) // the poll that acknowledges the others may have been lost
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, p := range sent {
		if p.retry != nil {
			p.retry.state = retryCommitted
		} else if p.partition.origin == o {
			p.partition.committed = max(p.partition.committed, p.offset)
		}
		p.progress().confirm(p.offset)
	}
	o.src.signal()
	return err
}

// awaitCommitted waits until the offsets that polls have acknowledged at a broker are durable.
func (k *Consumer) awaitCommitted(ctx context.Context, o *origin, until time.Time) error {
	k.mu.Lock()
	ack, acked := o.acked, maps.Clone(o.unconfirmed)
	// The broker forgets an acknowledged response when the poll in flight acknowledges the next one.
	acking := slices.Clone(o.pending[:slices.Index(o.pending, o.acking)+1])
	k.mu.Unlock()
	if len(acking) > 0 {
		ack = acking[len(acking)-1].id
	} else if len(acked) == 0 {
		return nil
	}
	res, err := k.sendFor(ctx, o, until, &call{
		method: http.MethodPost, path: "/v1/consumer/commit", query: url.Values{"consumerId": {k.cfg.ID}, "ack": {ack}},
	})
	if err != nil {
		return fmt.Errorf("client: commit: %w", err)
	}
	rejected := res.header.Values("Skein-Refused")
	k.mu.Lock()
	defer k.mu.Unlock()
	o.confirm(acked)
	for _, resp := range acking {
		for i := range resp.spans {
			if sp := &resp.spans[i]; !slices.Contains(rejected, fmt.Sprintf("%s/%d", sp.partition.Topic, sp.partition.Partition)) {
				sp.progress().confirm(sp.next)
			}
		}
	}
	return nil
}

const (
	commitRetryTimeout   = 10 * time.Second // of a commit or nack
	commitAttemptTimeout = 5 * time.Second  // brokers hold a request for 4 s while a leader is missing
)
