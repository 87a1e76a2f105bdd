package proxy

import (
	"context"

	"github.com/skeinmq/skein/internal/consuming/leader"
	"github.com/skeinmq/skein/internal/core"
)

// Poller lets a consumer poll any broker. That broker serves the partitions that it leads and
// polls the leaders of the others, always with an explicit ack. For clients that send no poll ids,
// it remembers whether a proxied response was written completely.
type Poller struct {
	*env
	peers *Peers
	acks  *Acks
}

// PollAll serves a poll from all leaders of the consumer's partitions. The first broker to try
// rotates, so that a busy one cannot starve the others.
func (px *Poller) PollAll(ctx context.Context, ses *RoutedSession, q *leader.Query, respond core.Responder[core.PollResult]) error {
	responded := ses.awaits()
	defer responded()
	acked, direct, err := px.acks.applyAck(ctx, ses, q.Ack)
	px.recordDirectPeers(ses, direct)
	if err != nil {
		return err
	}
	if err := px.cfg.Members.Binder.BindMissing(ctx, ses.Session); err != nil {
		return err
	}
	f := fanout{px: px, ses: ses, q: *q}
	f.q.Ack = core.Ack{Kind: core.AckNone, Prefetched: q.Ack.Prefetched}
	f.q.AcksByID = q.Ack.Kind != core.AckLast
	b, peers, unreached := f.run(ctx)
	responded()
	if len(f.damaged) > 0 {
		respond = f.confirmingLosses(ctx, respond)
	}
	b.polled.Ack = acked
	b.polled.Damaged = f.damaged
	foundNothing := b.polled.Outcome == core.PollEmpty || b.polled.Outcome == core.PollUnassigned
	switch {
	case b.records && !b.local:
		b.remote.Ack = acked
		b.remote.Damaged = f.damaged
		px.relay(ctx, ses, &b.remote, respond)
		return nil
	case unreached && foundNothing:
		b.polled.Outcome = core.PollNotLeader
	case b.polled.Outcome == core.PollUnassigned && len(peers) > 0:
		b.polled.Outcome = core.PollEmpty
	}
	if b.polled.Outcome == core.PollNotLeader {
		b.polled.Unreachable = f.unreachableLeaders()
	}
	return px.dispatcher.Respond(respond, ses.LocalSession, &b.polled, b.err)
}

// PollLocal serves only local partitions, for a client that polls each broker directly. Its ack may
// still refer to a peer's response if the client has just switched.
func (px *Poller) PollLocal(ctx context.Context, ses *RoutedSession, q *leader.Query, respond core.Responder[core.PollResult]) error {
	responded := ses.awaits()
	defer responded()
	acked := core.AckResult("")
	id, peer, remote, err := px.acks.locate(ctx, ses, q.Ack, true)
	if err != nil {
		return err
	}
	if remote {
		if id != "" {
			acked = px.peers.ack(ctx, peer, ses, id, prefetchedFrom(q.Ack, peer))
		}
		q.Ack = core.Ack{Kind: core.AckNone, Prefetched: q.Ack.Prefetched}
	}
	p, err := px.dispatcher.Poll(ctx, ses.LocalSession, q)
	responded()
	if acked != "" {
		p.Ack = acked
	}
	return px.dispatcher.RespondAndFollow(ctx, respond, ses.LocalSession, q, &p, err)
}

// relay sends a peer's response to the client and records whether the write completed.
func (px *Poller) relay(ctx context.Context, ses *RoutedSession, from *peerResult, respond core.Responder[core.PollResult]) {
	defer from.Release()
	done := ses.BeginRelay(ctx, from.ID)
	complete := false
	defer func() { done(complete) }()
	from.Assignment = ses.AssignmentHash()
	px.dispatcher.CountPoll(core.PollRecords, 0)
	complete = px.dispatcher.Send(respond, &from.PollResult)
	if !complete {
		px.peers.ReportDropped(ses, from.ID)
	}
}
