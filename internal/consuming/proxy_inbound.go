package consuming

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

// servePeer serves a poll that another broker proxied.
func (px *pollProxy) servePeer(ctx context.Context, from topology.Ordinal, ses *session, q *pollQuery) (pollResult, error) {
	if q.Sequence != 0 {
		ctx = context.WithValue(ctx, sequenceKey{}, pollSequence{from, q.Sequence})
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

// A consumer that names its answers may ask another broker each time. What such a broker asks for it says with its first poll that all that is
// open did not arrive. But a poll may be late: sent for a request that was answered with records of somebody else, and overtaken by those
// that the consumer has made through a third broker since. It must not take back what that one has just handed on. Only the
// consumer knows which of them came first, and says so with its next ack, so that is waited for.

// ackCheckInterval is how often it looks whether the ack has come.
const ackCheckInterval = 5 * time.Millisecond

// isOvertaken waits until it is known whether a poll of another broker comes behind what a third one was given. Then it is of no use. What is named
// in ahead is with the consumer, and stays open: nobody waits for the ack of that.
func (px *pollProxy) isOvertaken(ctx context.Context, ses *session, ahead []string) bool {
	from, began := peerOf(ctx), px.cfg.Now()
	waits := func() (wait, late bool) {
		g := ses.group
		g.mu.Lock()
		defer g.mu.Unlock()
		a := ses.latest
		switch {
		case ses.ackedBy != from && ses.ackedAt.After(began):
			return false, true
		case a == nil || a.proxy == from || a.number <= ses.newestOf(ahead):
			return false, false
		}
		return px.cfg.Now().Sub(a.created) < px.cfg.AckGrace, false
	}
	wait, late := waits()
	if !wait {
		return late
	}
	look := time.NewTicker(ackCheckInterval)
	defer look.Stop()
	for wait {
		select {
		case <-look.C:
		case <-ctx.Done():
			return true
		}
		wait, late = waits()
	}
	return late
}
