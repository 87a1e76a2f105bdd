package consuming

import (
	"context"

	"github.com/skeinmq/skein/internal/core"
)

// pollProxy lets a consumer poll any broker. That broker serves the partitions that it leads and
// polls the leaders of the others, always with an explicit ack. For clients that send no poll ids,
// it remembers whether a proxied response was written completely.
type pollProxy struct {
	*env
	commits    *committer
	binder     *binder
	dispatcher *dispatcher
	peers      *forwarder
	acks       *ackRouter
}

// pollAll serves a poll from all leaders of the consumer's partitions. The first broker to try
// rotates, so that a busy one cannot starve the others.
func (px *pollProxy) pollAll(ctx context.Context, ses *session, q *pollQuery, respond core.Responder[core.PollResult]) error {
	responded := ses.awaits()
	defer responded()
	acked, direct, err := px.acks.applyAck(ctx, ses, q.Ack)
	px.recordDirectPeers(ses, direct)
	if err != nil {
		return err
	}
	if err := px.binder.bindMissing(ctx, ses); err != nil {
		return err
	}
	a := fanout{px: px, ses: ses, q: *q}
	a.q.Ack, a.q.AcksByID = core.Ack{Kind: core.AckNone, Prefetched: q.Ack.Prefetched}, q.Ack.Kind != core.AckLast
	b, peers, unreached := a.run(ctx)
	responded()
	b.polled.ack, b.polled.damaged = acked, a.damaged
	foundNothing := b.polled.outcome == core.PollEmpty || b.polled.outcome == core.PollUnassigned
	switch {
	case b.records && !b.local:
		b.remote.Ack, b.remote.Damaged = acked, a.damaged
		px.relay(ctx, ses, &b.remote, respond)
		return nil
	case unreached && foundNothing:
		b.polled.outcome = core.PollNotLeader
	case b.polled.outcome == core.PollUnassigned && len(peers) > 0:
		b.polled.outcome = core.PollEmpty
	}
	if b.polled.outcome == core.PollNotLeader {
		b.polled.unreachable = a.unreachableLeaders()
	}
	return px.dispatcher.respond(respond, ses, &b.polled, b.err)
}

// pollLocal serves only local partitions, for a client that polls each broker directly. Its ack may
// still refer to a peer's response if the client has just switched.
func (px *pollProxy) pollLocal(ctx context.Context, ses *session, q *pollQuery, respond core.Responder[core.PollResult]) error {
	responded := ses.awaits()
	defer responded()
	acked := core.AckResult("")
	if id, peer, remote, err := px.acks.locate(ctx, ses, q.Ack, true); err != nil {
		return err
	} else if remote {
		if id != "" {
			acked = px.peers.ack(ctx, peer, ses, id, prefetchedFrom(q.Ack, peer))
		}
		q.Ack = core.Ack{Kind: core.AckNone, Prefetched: q.Ack.Prefetched}
	}
	p, err := px.dispatcher.poll(ctx, ses, q)
	responded()
	if acked != "" {
		p.ack = acked
	}
	return px.dispatcher.respondAndFollow(ctx, respond, ses, q, &p, err)
}

// relay sends a peer's response to the client and records whether the write completed.
func (px *pollProxy) relay(ctx context.Context, ses *session, from *peerResult, respond core.Responder[core.PollResult]) {
	defer from.release()
	g := ses.group
	t := &transfer{conn: core.CallerFrom(ctx).Conn, done: make(chan struct{}), stale: !ses.acksImplicitly(ctx)}
	t.ID = from.ID
	g.mu.Lock()
	ses.relayed = t
	g.mu.Unlock()
	complete := false
	defer func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		if complete {
			t.written = true
		} else if ses.relayed == t {
			ses.relayed = nil // the next poll releases it
		}
		close(t.done)
	}()
	from.Assignment = ses.assignmentHash()
	px.metrics.polled(core.PollRecords, 0)
	complete = px.dispatcher.send(respond, &from.PollResult)
	if !complete {
		px.peers.reportDropped(ses, from.ID)
	}
}
