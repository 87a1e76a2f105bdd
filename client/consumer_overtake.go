package client

import (
	"cmp"
	"net/url"
	"slices"
	"strconv"
	"time"
)

// A source normally polls once the application has processed its responses. While a slow or failing
// partition holds one open, the source overtakes it:
//
//  1. It polls with "pause" for the partitions that have unprocessed records, and for a share of its
//     memory. The poll does not wait, because a paused partition may run dry at any time.
//  2. An acknowledgement covers all earlier responses, so it has to wait for the slow one. Meanwhile
//     commitOld commits offsets.
//  3. A stored batch is never split, so large ones can fill the memory before every partition has one.
//     The partitions that have had a turn then give their records back. The broker continues with the
//     others.
//
// A partition that is gathering a batch is not paused, so the same polls bring its further records.
const (
	overtakeInterval = 100 * time.Millisecond // after a poll that returned nothing
	// bufferedResponses times MaxBytes bounds the unprocessed responses of a source.
	bufferedResponses = 8
	// maxPauseLength keeps the URL within the 8 KiB that proxies allow.
	maxPauseLength = 6000
	// mergeRisk is half the number of open responses above which a broker merges the oldest.
	mergeRisk = 16
	// backlogBytes is the size of a response after which a member that gathers batches polls again at once.
	backlogBytes = 16 << 10
)

// requestOtherPartitions lets each source overtake once. The caller holds mu.
func (k *Consumer) requestOtherPartitions() {
	for _, s := range k.sources {
		s.othersWanted = true
	}
	k.signalSources()
}

// signalSources requires mu.
func (k *Consumer) signalSources() {
	for _, s := range k.sources {
		s.signal()
	}
}

// overtake makes r a poll of step 1, and reports false if none is due. The caller holds Consumer.mu.
func (s *source) overtake(r *pollRequest) bool {
	k := s.k
	wanted := s.othersWanted || k.starved
	if !wanted || time.Now().Before(s.overtakeAt) {
		return false
	}
	unsettled := func(pending *pendingResponse) bool { return !pending.decoded || pending.incomplete }
	if s.hasResponse(unsettled) || s.isFull() {
		return false
	}
	buffered := s.bufferedPartitions()
	paused := slices.DeleteFunc(buffered, k.isGathering)
	anyGathers := len(paused) < len(buffered)
	if len(k.owned) > 0 && !anyGathers && !slices.ContainsFunc(k.owned, k.hasNoRecords) {
		return false
	}

	s.othersWanted = false
	s.overtakeAt = time.Now().Add(max(overtakeInterval, min(k.cfg.MaxBatchWait/10, time.Second)))
	for _, o := range s.origins {
		o.prepareForMerge()
	}
	share := s.memoryLimit() / 2 / max(1, len(k.owned))
	r.maxBytes = max(1, min(share, k.cfg.MaxBytes/2))
	r.pause = pauseList(paused)
	r.overtakes = true
	return true
}

// paceOvertaking allows the next poll after a response with records. A member that gathers batches keeps
// every response open, so it does not hurry after a small one.
func (s *source) paceOvertaking(r *pollRequest, bytes int) {
	s.k.mu.Lock()
	defer s.k.mu.Unlock()
	if s.k.cfg.MaxBatchWait == 0 || bytes >= min(backlogBytes, r.maxBytes/2) {
		s.overtakeAt = time.Time{}
	}
}

// hasNoRecords reports whether no batch of a partition is unprocessed. The caller holds mu.
func (k *Consumer) hasNoRecords(tp TopicPartition) bool {
	p := k.partitions[tp]
	return p == nil || p.buffered == 0
}

// prepareForMerge marks the pending responses if the broker may merge them. The caller holds Consumer.mu.
func (o *origin) prepareForMerge() {
	if len(o.pending) == 0 {
		return
	}
	if len(o.pending) < mergeRisk && !o.pending[0].mayBeMerged {
		return
	}
	for _, pending := range o.pending {
		pending.mayBeMerged = true
	}
}

// bufferedPartitions returns the partitions with unprocessed records from s, fullest first. The caller
// holds Consumer.mu.
func (s *source) bufferedPartitions() (list []*partitionState) {
	for _, p := range s.k.partitions {
		if p.buffered > 0 && p.origin.src == s {
			list = append(list, p)
		}
	}
	slices.SortFunc(list, func(a, b *partitionState) int { return cmp.Compare(b.buffered, a.buffered) })
	return list
}

// pauseList names as many of the partitions as fit into a URL.
func pauseList(partitions []*partitionState) (names []string) {
	length := 0
	for _, p := range partitions {
		name := p.String()
		length += len(url.QueryEscape(name + ","))
		if length > maxPauseLength {
			break
		}
		names = append(names, name)
	}
	return names
}

// String returns TOPIC/PARTITION, as brokers spell it.
func (p *partitionState) String() string { return p.Topic + "/" + strconv.Itoa(int(p.Partition)) }

func (s *source) memoryLimit() int { return bufferedResponses * s.k.cfg.MaxBytes }

// isFull counts whole responses, because one batch keeps all of its response in memory. The caller holds
// Consumer.mu.
func (s *source) isFull() bool {
	bytes := 0
	for _, pending := range s.unprocessedResponses() {
		bytes += pending.bytes
	}
	return bytes >= s.memoryLimit()
}

// freeMemory is step 3. No poll of s may be in flight.
func (s *source) freeMemory() {
	k := s.k
	k.mu.Lock()
	defer k.mu.Unlock()
	if !s.isFull() || !slices.ContainsFunc(k.owned, k.hasNoRecords) {
		return
	}
	for _, p := range s.bufferedPartitions() {
		inUse := k.isInUse(func(b *fetchedBatch) bool { return b.partition == p })
		hasRetry := slices.ContainsFunc(p.queue, func(b *fetchedBatch) bool { return b.span.retry }) // it cannot be released
		if p.hadTurn && !inUse && !hasRetry {
			k.giveBack(p)
		}
	}
}
