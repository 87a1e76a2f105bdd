package client

import (
	"context"
	"math"
	"slices"
)

// The next owner of a partition waits until this member has committed or released its records.
//
//  1. giveUp shortens the partition's spans to the records that were returned.
//  2. Before its next poll, the source has the broker shorten them too. Until then, an acknowledgement
//     would skip the other records.
//  3. The returned records are committed as usual, which ends the handover.
//
// If step 2 fails, the member discards all unreturned records, and its sources reset. That also
// redelivers the uncommitted records of the partitions that it keeps.

// owns reports whether p is in the last known assignment. The caller holds mu.
func (k *Consumer) owns(p *partitionState) bool {
	_, found := slices.BinarySearchFunc(k.owned, p.TopicPartition, compareTP)
	return found
}

// giveUp stops returning the fetched records of p. The caller holds mu.
func (k *Consumer) giveUp(p *partitionState) {
	p.minPollSeq = max(p.minPollSeq, k.ownedSeq)
	k.releaseUnreturned(p)
}

// giveBack is giveUp for a partition that the member may keep. Its unreturned records are then delivered
// again. The caller holds mu.
func (k *Consumer) giveBack(p *partitionState) {
	k.pollSeq++
	p.minPollSeq = k.pollSeq
	k.releaseUnreturned(p)
}

// releaseUnreturned takes step 1, and requests step 2. The caller holds mu.
func (k *Consumer) releaseUnreturned(p *partitionState) {
	o := p.origin
	if o == nil {
		return
	}
	var spans []*span
	needsReset := false
	for _, pending := range o.pending {
		for i := range pending.spans {
			sp := &pending.spans[i]
			switch {
			case sp.partition != p:
			case sp.abandoned:
				needsReset = true
			case sp.retry: // it cannot be released alone
				needsReset = needsReset || sp.state == retryFetched
			default:
				spans = append(spans, sp)
			}
		}
	}
	switch {
	case needsReset:
		k.discardAllLocked()
	case len(spans) > 0:
		if o.releases == nil {
			o.releases = map[*partitionState]int64{}
		}
		o.releases[p] = shorten(spans)
		o.src.signal()
	}
}

// shorten ends the spans of a partition, oldest first, at the first unreturned offset, and returns that.
func shorten(spans []*span) (end int64) {
	end = math.MaxInt64
	for _, sp := range slices.Backward(spans) {
		end = min(end, sp.returned)
		if sp.returned > sp.first {
			break
		}
	}
	for _, sp := range spans {
		if sp.next > end {
			sp.next = end
			sp.shortened = true
		}
	}
	return end
}

// release is step 2 for the partitions that o has delivered.
func (s *source) release(ctx context.Context, o *origin) {
	k := s.k
	k.mu.Lock()
	var list []wireOffset
	for p, offset := range o.releases {
		list = append(list, wireOffset{p.Topic, p.Partition, offset})
	}
	o.releases = nil
	open := slices.Clone(o.pending)
	k.mu.Unlock()
	if len(open) == 0 {
		return
	}

	to, _ := s.target(ctx) // anySeed after an error
	_, err := k.c.send(ctx, to, commitCall(k.cfg.ID, open[len(open)-1].id, map[string]any{"release": list}))
	if err == nil {
		return
	}
	k.log.Debug("failed to release the records of lost partitions", "error", err)
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, pending := range open {
		if slices.ContainsFunc(pending.spans, func(sp span) bool { return sp.shortened }) {
			pending.incomplete = true
			k.discardAllLocked()
		}
	}
}

// discard drops the unreturned records of s. It resets when the application has processed those that
// were returned. The caller holds Consumer.mu.
func (s *source) discard() {
	for _, pending := range s.unprocessedResponses() {
		pending.discarded = true
		pending.incomplete = true
	}
	s.signal()
}

// discardAll is discard for every source, so that no reset waits behind the records of another.
func (k *Consumer) discardAll() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.discardAllLocked()
}

func (k *Consumer) discardAllLocked() {
	for _, s := range k.sources {
		s.discard()
	}
}
