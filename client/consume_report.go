package client

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"
)

const (
	// slowCallReport is how long a call runs before the cluster is told of it.
	slowCallReport = 10 * time.Second
	// slowCallWarning is how long a call runs before it is logged. It is logged again whenever that has doubled.
	slowCallWarning = 30 * time.Second
	// maxBlocked is how many records a broker keeps for each member.
	maxBlocked = 32
)

// A blockedRecord holds up its partition. Heartbeats report it, so that an operator can find the cause.
type blockedRecord struct {
	wireOffset
	Records   int    `json:"records"`
	Attempts  int    `json:"attempts"`
	ElapsedMs int64  `json:"elapsedMs"`
	Error     string `json:"error,omitempty"`
	Location  string `json:"location,omitempty"`
}

// keepReporting logs slow calls and reports blocked records, until ctx ends. A report is a heartbeat of its
// own, so that a proxy that rejects its text cannot end the session.
func (k *Consumer) keepReporting(ctx context.Context) {
	reported := false // the cluster may have a list that is not empty
	for pause(ctx, heartbeatInterval) == nil {
		k.logSlowCalls()
		blocked := k.blockedRecords()
		if len(blocked) == 0 && !reported {
			continue
		}
		request := heartbeatCall(k.cfg.ID)
		request.header = k.c.receiveHeader
		request.body, _ = json.Marshal(map[string]any{"blocked": blocked}) // it always encodes
		_, _ = k.c.send(ctx, anySeed, request)                             // a list is repeated, and a stale one expires
		reported = len(blocked) > 0
	}
}

// blockedRecords returns the records on which Consume is failing or slow, longest first. It is never nil.
func (k *Consumer) blockedRecords() []blockedRecord {
	list := []blockedRecord{}
	k.mu.Lock()
	for _, p := range k.partitions {
		a := &p.attempts
		running := !a.began.IsZero()
		slow := running && time.Since(a.began) >= slowCallReport
		failing := a.failures > 0 && k.awaitsRetry(p)
		if !slow && !failing {
			continue
		}
		blocked := blockedRecord{
			wireOffset: wireOffset{p.Topic, p.Partition, a.offset},
			Records:    a.records,
			Attempts:   a.failures,
			ElapsedMs:  time.Since(a.first).Milliseconds(),
			Error:      a.failure,
			Location:   a.location,
		}
		if running {
			blocked.Attempts++
		}
		list = append(list, blocked)
	}
	k.mu.Unlock()

	slices.SortFunc(list, func(a, b blockedRecord) int { return cmp.Compare(b.ElapsedMs, a.ElapsedMs) })
	return list[:min(len(list), maxBlocked)]
}

// awaitsRetry reports whether the record of p.attempts is still to be handled. A seek or a rebalance may
// have taken it away. The caller holds mu.
func (k *Consumer) awaitsRetry(p *partitionState) bool {
	hasRecord := func(b *fetchedBatch) bool {
		return b.partition == p && b.first <= p.attempts.offset && p.attempts.offset < b.next && b.isWanted()
	}
	return k.isInUse(hasRecord) || slices.ContainsFunc(p.queue, hasRecord)
}

// logSlowCalls warns of the calls of Consume that have been running for long.
func (k *Consumer) logSlowCalls() {
	slow := map[*Record]time.Duration{}
	k.mu.Lock()
	for _, p := range k.partitions {
		a := &p.attempts
		if a.began.IsZero() || time.Since(a.began) < a.warnAfter {
			continue
		}
		elapsed := time.Since(a.began).Truncate(time.Second)
		a.warnAfter = 2 * elapsed
		slow[&Record{Topic: p.Topic, Partition: p.Partition, Offset: a.offset}] = elapsed
	}
	k.mu.Unlock()

	for r, elapsed := range slow {
		k.recordLog(r).Warn("a call is still running; its partition waits", "elapsed", elapsed)
	}
}
