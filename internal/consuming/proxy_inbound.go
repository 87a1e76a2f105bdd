package consuming

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// servePeer serves a poll that another broker proxied.
func (px *pollProxy) servePeer(ctx context.Context, from topology.Ordinal, ses *session, q *pollQuery) (pollResult, error) {
	if q.Sequence != 0 {
		ctx = context.WithValue(ctx, sequenceKey{}, pollSequence{from, q.Sequence})
	}
	if !q.AcksByID {
		ctx = withImplicitAcks(ctx)
	}
	ses.parked.cancelAll() // the consumer now polls through that broker
	switch {
	case q.StreamStart != 0 && !ses.isNewestStream(q.StreamStart):
		return pollResult{outcome: core.PollSuperseded}, nil
	case q.AckOnly:
		acked, err := px.dispatcher.ackOnly(ctx, ses, q.Ack)
		return pollResult{outcome: core.PollEmpty, ack: acked}, err
	case !q.AcksByID && !px.awaitDirectPolls(ctx, ses, q):
		return pollResult{outcome: core.PollEmpty}, nil
	case q.AcksByID && px.isOvertaken(ctx, ses, q.Ack.Prefetched):
		return pollResult{outcome: core.PollSuperseded}, nil
	}
	return px.dispatcher.poll(ctx, ses, q)
}

// A consumer that acks by id may poll a different broker each time. A proxied poll releases the
// open responses, but it can arrive late: its request was already served from another leader, and
// the consumer has since polled through a second proxy. It must not release what that proxy has
// just relayed. Only the consumer's next ack reveals the order, so the poll waits for it.

// ackCheckInterval is how often isOvertaken checks for the ack.
const ackCheckInterval = 5 * time.Millisecond

// isOvertaken waits up to AckGrace to learn whether a poll through another broker has made this one
// obsolete. It does not wait for the responses in ahead, which the client has and which stay open.
func (px *pollProxy) isOvertaken(ctx context.Context, ses *session, ahead []string) bool {
	from, began := peerOf(ctx), px.cfg.Now()
	waits := func() (pending, late bool) {
		g := ses.group
		g.mu.Lock()
		defer g.mu.Unlock()
		latest := ses.latest()
		switch {
		case ses.ackedBy != from && ses.ackedAt.After(began):
			return false, true
		case latest == nil || latest.proxy == from || latest.Number <= ses.deliveries.NewestOf(ahead):
			return false, false
		}
		return px.cfg.Now().Sub(latest.created) < px.cfg.AckGrace, false
	}
	for {
		if pending, late := waits(); !pending {
			return late
		}
		if !wait.Sleep(ctx, ackCheckInterval) {
			return true
		}
	}
}

// noPeer marks a request that came directly from a client.
const noPeer topology.Ordinal = -1

// peerOf returns the broker that forwarded the request, or noPeer.
func peerOf(ctx context.Context) topology.Ordinal {
	if via := core.CallerFrom(ctx).Via; via != nil {
		return *via
	}
	return noPeer
}

// fromPeer reports whether another broker forwarded the request.
func fromPeer(ctx context.Context) bool { return core.CallerFrom(ctx).Via != nil }
