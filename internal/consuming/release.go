package consuming

import (
	"cmp"
	"context"

	"github.com/skeinmq/skein/internal/core"
)

// releaseFrom gives back the delivered records of each partition from an offset on, as if they had
// never been delivered. Earlier records and retries stay open. A member can thus end a handover
// without processing what it has prefetched, and without disturbing its other partitions (D7).
//
// It fails with core.ErrRevoked if a concurrent poll is delivering more of a partition. The caller
// holds group.mu.
func (ses *session) releaseFrom(list []core.PartitionOffset) (err error) {
	runs := map[topicPartition][]*delivery{}
	for _, a := range ses.responses() {
		for i := range a.deliveries {
			d := &a.deliveries[i]
			if d.retry == nil {
				name := topicPartition{d.sub.name, d.partition}
				runs[name] = append(runs[name], d)
			}
		}
	}
	for _, from := range list {
		open := runs[topicPartition{from.Topic, from.Partition}]
		if len(open) > 0 {
			err = cmp.Or(err, shortenRuns(open, from))
		}
	}
	return err
}

// shortenRuns ends the open runs of one partition, oldest first, at an offset.
func shortenRuns(runs []*delivery, from core.PartitionOffset) error {
	newest := runs[len(runs)-1]
	sub, c := newest.sub, newest.cursor
	end := max(from.Offset, c.committed)
	if newest.isCurrent() && end < c.next {
		if newest.to != c.next {
			return core.ErrRevoked // an ack of that poll would skip the released records
		}
		sub.moveTo(from.Partition, c, end)
		sub.feed.set(from.Partition)
		sub.wakeOwner(from.Partition, nil)
	}
	for _, d := range runs {
		d.to = min(d.to, end)
		d.shortened = true
	}
	return nil
}

// release has the records in the open responses of ses at this broker redelivered.
func (ar *ackRouter) release(ses *session) (hadOpen bool, _ error) {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	if ses.closed {
		return false, core.ErrNotRegistered
	}
	hadOpen = len(ses.responses()) > 0
	ses.relayed = nil
	ses.lost = false
	ses.peersSettled.Store(false)
	ses.lacksLast.Store(true)
	ar.dispatcher.countRestart(ses, core.Ack{Kind: core.AckNone})
	ses.keepPrefetched(nil)
	return hadOpen, nil
}

// releaseEverywhere is release at every broker.
func (ar *ackRouter) releaseEverywhere(ctx context.Context, ses *session) error {
	ar.advanceEpoch(ses)
	defer ses.lacksLast.Store(false)
	// A client that disconnects must not cancel the release. A peer that misses it releases the records at
	// its next poll, and does not commit them (D6).
	_, _ = ar.settlePeers(context.WithoutCancel(ctx), ses, settleRequest{Release: true})
	_, err := ar.release(ses)
	return err
}

// releaseDropped releases the latest response of ses if it has the given poll id.
func (ar *ackRouter) releaseDropped(ses *session, id string) {
	g := ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	if a := ses.latest; a != nil && a.id == id {
		ses.abandon(a)
	}
}
