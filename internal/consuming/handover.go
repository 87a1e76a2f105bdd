package consuming

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A rebalance does not take records from a member that is still processing them (D7). The leader of
// a reassigned partition hands it over:
//
//  1. While the previous owner has unacknowledged records of the partition, it may commit or nack
//     them, and no member gets further ones. That holds even if the partition is assigned back: a
//     client drops what it has prefetched when it loses a partition.
//  2. The handover ends when they are settled or released. The end of a session releases them.
//  3. After handoverTimeout they are redelivered, since a hung worker may still send heartbeats.
//
// The published assignment changes at once, so brokers need not agree on the state of a handover.

// handoverTimeout equals Kafka's default max.poll.interval.ms, and the Go client's default MaxIdle.
const handoverTimeout = 5 * time.Minute

// beginHandover is called when the owner of p changes. The caller holds group.mu.
func (sub *subscription) beginHandover(p topology.Partition, c *cursor, now time.Time) {
	if c.isSettled() {
		sub.rewind(p, c)
	} else if c.handoverBy.IsZero() {
		c.handoverBy = now.Add(handoverTimeout)
	}
}

// endHandover wakes the owner of p if it was waiting. The caller holds group.mu.
func (sub *subscription) endHandover(p topology.Partition, c *cursor) {
	if !c.handoverBy.IsZero() {
		c.handoverBy = time.Time{}
		sub.feed.set(p)
		sub.wakeOwner(p, nil)
	}
}

// awaitsHandover reports whether p must not be read yet. It ends a handover that has timed out. The
// caller holds group.mu.
func (sub *subscription) awaitsHandover(p topology.Partition, now func() time.Time) bool {
	c := sub.cursors[p]
	if c == nil || c.handoverBy.IsZero() {
		return false
	}
	if now().Before(c.handoverBy) {
		return true
	}
	sub.rewind(p, c)
	return false
}

// releaseAtFormerLeaders polls each peer that this broker has polled for the consumer, but that no
// longer leads any of its partitions. A response from there may never have reached the consumer, and
// would delay a handover until it times out: only the next poll at a broker releases it.
func (a *fanout) releaseAtFormerLeaders(ctx context.Context, leaders []topology.Ordinal) {
	ses, g := a.ses, a.ses.group
	g.mu.Lock()
	for _, peer := range leaders {
		ses.polledPeers[peer] = struct{}{}
	}
	var former []topology.Ordinal
	if len(ses.polledPeers) > len(leaders) {
		former = slices.DeleteFunc(slices.Collect(maps.Keys(ses.polledPeers)), func(o topology.Ordinal) bool { return slices.Contains(leaders, o) })
	}
	g.mu.Unlock()
	for i, peer := range former {
		if prefetchedFrom(a.q.Ack, peer) != nil {
			continue // the consumer is still processing a response from there
		}
		if a.px.cluster.IsImpaired(peer) {
			continue // it would delay every poll, and the loss of its ranges ends its handovers
		}
		if a.px.cluster.IsUp(peer) {
			ctx, cancel := context.WithTimeout(ctx, a.px.cluster.PeerTimeout)
			b := a.pollOne(ctx, former, i, 0)
			cancel()
			if b.records { // the peer has not learned of the change yet
				a.drop(&b)
			}
			if b.err != nil || b.records || b.remote.Outcome == core.PollSuperseded {
				continue
			}
		}
		g.mu.Lock()
		delete(ses.polledPeers, peer)
		g.mu.Unlock()
	}
}
