package proxy

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/leader"
	"github.com/skeinmq/skein/internal/consuming/members"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// ServePeer serves a poll that another broker proxied.
func (px *Poller) ServePeer(ctx context.Context, from topology.Ordinal, ses *RoutedSession, q *leader.Query) (leader.Result, error) {
	if !q.AcksByID {
		ctx = members.WithImplicitAcks(ctx)
	}
	ses.parked.cancelAll() // the consumer now polls through that broker
	switch {
	case q.StreamStart != 0 && !ses.IsNewestStream(q.StreamStart):
		return leader.Result{Outcome: core.PollSuperseded}, nil
	case q.AckOnly:
		acked, err := px.dispatcher.AckOnly(ctx, ses.LocalSession, q.Ack, q.Sequence)
		return leader.Result{Outcome: core.PollEmpty, Ack: acked}, err
	case !q.AcksByID && !px.awaitDirectPolls(ctx, ses, q):
		return leader.Result{Outcome: core.PollEmpty}, nil
	case q.AcksByID && px.isOvertaken(ctx, ses, q.Ack.Prefetched):
		return leader.Result{Outcome: core.PollSuperseded}, nil
	}
	return px.dispatcher.Poll(ctx, ses.LocalSession, q)
}

// A consumer that acks by id may poll a different broker each time. A proxied poll releases the
// open responses, but it can arrive late: its request was already served from another leader, and
// the consumer has since polled through a second proxy. It must not release what that proxy has
// just relayed. Only the consumer's next ack reveals the order, so the poll waits for it.

// ackCheckInterval is how often isOvertaken checks for the ack.
const ackCheckInterval = 5 * time.Millisecond

// isOvertaken waits up to AckGrace to learn whether a poll through another broker has made this one
// obsolete. It does not wait for the responses in ahead, which the client has and which stay open.
func (px *Poller) isOvertaken(ctx context.Context, ses *RoutedSession, ahead []string) bool {
	from, began := members.PeerOf(ctx), px.cfg.Now()
	waits := func() (pending, late bool) {
		g := ses.Group
		g.Lock()
		defer g.Unlock()
		latest := ses.Latest()
		switch {
		case ses.AckedBy != from && ses.AckedAt.After(began):
			return false, true
		case latest == nil || latest.Via == from || latest.Number <= ses.Deliveries.NewestOf(ahead):
			return false, false
		}
		return px.cfg.Now().Sub(latest.Created) < px.cfg.AckGrace, false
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
