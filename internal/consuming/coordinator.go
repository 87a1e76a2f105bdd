package consuming

import (
	"cmp"
	"context"

	"github.com/skeinmq/skein/internal/consuming/blocked"
	"github.com/skeinmq/skein/internal/core"
)

// Coordinator implements core.Groups, core.Offsets and core.BlockedRecords. It finds the session of a
// request and decides whether this broker serves it alone or with its peers.
type Coordinator struct {
	*env
	commits    *committer
	members    *membership
	registrar  *registrar
	dispatcher *dispatcher
	acks       *ackRouter
	proxy      *pollProxy
	blocked    *blocked.Service
}

// Join implements core.Groups.
func (co *Coordinator) Join(ctx context.Context, c core.Caller, r core.JoinRequest) (known bool, err error) {
	return co.registrar.register(core.WithCaller(ctx, c), registration{owner: c.Principal, JoinRequest: r})
}

// Heartbeat implements core.Groups.
func (co *Coordinator) Heartbeat(ctx context.Context, c core.Caller, consumer core.Consumer) (uint64, error) {
	ctx = core.WithCaller(ctx, c)
	ses, leave, err := co.session(ctx, consumer)
	if err != nil {
		return 0, err
	}
	defer leave()
	return ses.assignmentHash(), nil
}

// Touch implements core.Groups.
func (co *Coordinator) Touch(_ context.Context, c core.Caller) {
	if ses, err := co.members.find(consumerKey{}, c.Conn); err == nil {
		ses.liveness.record(co.cfg.Now(), true, 0)
	}
}

// Poll implements core.Groups.
func (co *Coordinator) Poll(ctx context.Context, c core.Caller, r core.PollRequest, respond core.Responder[core.PollResult]) error {
	ctx = core.WithCaller(ctx, c)
	ses, leave, err := co.session(ctx, r.Consumer)
	if err != nil {
		co.metrics.polled("unregistered", 0)
		return err
	}
	defer leave()
	q := &pollQuery{PollRequest: r}
	q.MinTurn = cmp.Or(r.MinTurn, minTurn(&r))
	q.Clamp(co.limitsOf(&r))
	if c.Via == nil {
		if err := co.applyAckMode(ctx, ses, q); err != nil {
			co.metrics.polled("error", 0)
			return err
		}
	}
	var p pollResult
	switch {
	case c.Via != nil:
		p, err = co.proxy.servePeer(ctx, *c.Via, ses, q)
		err = co.dispatcher.respond(respond, ses, &p, err)
	case !co.shouldProxy(ctx, ses):
		p, err = co.dispatcher.poll(ctx, ses, q)
		err = co.dispatcher.respondAndFollow(ctx, respond, ses, q, &p, err)
	case q.Local || co.proxy.pollsAllDirectly(ses, q):
		defer co.proxy.trackDirectPoll(ses)()
		err = co.proxy.pollLocal(ctx, ses, q, respond)
	default:
		defer co.proxy.trackDirectPoll(ses)()
		err = co.proxy.pollAll(ctx, ses, q, respond)
	}
	if err != nil && ctx.Err() != nil {
		co.metrics.polled("cancelled", 0)
	} else if err != nil {
		co.metrics.polled("error", 0)
	}
	return err
}

// applyAckMode adapts a client's poll to its ack mode. In explicit mode, q has an ack afterwards.
func (co *Coordinator) applyAckMode(ctx context.Context, ses *session, q *pollQuery) error {
	if ses.acksImplicitly(ctx) {
		if !needsExplicitMode(&q.PollRequest) {
			return nil
		}
		if err := co.registrar.leaveImplicitMode(ctx, ses); err != nil {
			return err
		}
	}
	q.Batching = cmp.Or(q.Batching, core.BatchesAll) // only PolarStreams' clients expect one batch per partition
	if q.Ack.Kind != core.AckLast {
		return nil
	}
	q.Ack.Kind = core.AckNone
	return co.acks.checkBarePoll(ctx, ses, q.Local)
}

// limitsOf returns the broker's limits for a poll.
func (co *Coordinator) limitsOf(r *core.PollRequest) core.FetchLimits {
	limits := co.reads.Limits
	sendsUnread := r.Local && r.Encoding.SendFile && r.Encoding.ClientVerifies
	if sendsUnread && r.MaxBytes > 0 {
		limits.MaxBytes = co.reads.SendFileBytes
	}
	return limits
}

// Commit implements core.Offsets.
func (co *Coordinator) Commit(ctx context.Context, c core.Caller, r core.CommitRequest) (rejected []string, err error) {
	ctx = core.WithCaller(ctx, c)
	ses, leave, err := co.session(ctx, r.Consumer)
	if err != nil {
		return nil, err
	}
	defer leave()
	if ses.lacksAck(ctx, r.Ack) && r.Part.IsWhole() {
		return nil, errBareCommit
	}
	if co.shouldRoute(ctx, ses) {
		return co.acks.commit(ctx, ses, r.Ack, r.Part)
	}
	return co.commits.commit(ctx, ses, r.Ack, r.Part)
}

// Nack implements core.Offsets.
func (co *Coordinator) Nack(ctx context.Context, c core.Caller, consumer core.Consumer, r core.NackRequest) error {
	if err := r.Validate(); err != nil {
		return err
	}
	ctx = core.WithCaller(ctx, c)
	ses, leave, err := co.session(ctx, consumer)
	if err != nil {
		return err
	}
	defer leave()
	if r.Ack == "" && len(r.Records) == 0 && !ses.acksImplicitly(ctx) {
		return errBareNack
	}
	if co.shouldRoute(ctx, ses) {
		return co.acks.nack(ctx, ses, r)
	}
	return co.commits.nack(ctx, ses, r)
}

// Leave implements core.Groups.
func (co *Coordinator) Leave(ctx context.Context, c core.Caller, consumer core.Consumer, commit bool, last core.Ack) (core.AckResult, error) {
	if consumer.ID == "" && c.Conn != nil && co.members.forgetExpired(c.Conn, nil) {
		return "", nil
	}
	ctx = core.WithCaller(ctx, c)
	ses, leave, err := co.session(ctx, consumer)
	if err != nil {
		return "", err
	}
	defer leave()
	return co.leave(ctx, ses, commit, last)
}

// leave ends a session, even if its commit fails. With commit set, it first durably commits the
// response that ack refers to; in explicit mode that requires a poll id. done is AckUnknown if a
// peer did not confirm the commit, in which case the records may be redelivered.
func (co *Coordinator) leave(ctx context.Context, ses *session, commit bool, ack core.Ack) (done core.AckResult, err error) {
	switch {
	case ses.lacksAck(ctx, ack):
	case commit && co.shouldRoute(ctx, ses):
		if failed := co.acks.commitOnLeave(ctx, ses, ack); failed != nil {
			co.log.Debug().Err(failed).Str("group", ses.group.name).Str("consumer", ses.id).Msg("commit on leave failed; records may be redelivered")
			done = core.AckUnknown
		}
	case commit:
		_, err = co.commits.commit(ctx, ses, ack, core.PartialCommit{})
		err = ignoreConflict(err)
	}
	co.members.remove(ses, "goodbye")
	co.registrar.announceLeave(ctx, ses)
	return done, err
}

// session finds the consumer of a request and keeps it from expiring until leave is called. An
// expired connection-bound consumer is registered again.
func (co *Coordinator) session(ctx context.Context, c core.Consumer) (ses *session, leave func(), err error) {
	id, conn := c.ID, core.CallerFrom(ctx).Conn
	key := consumerKey{id, core.CallerFrom(ctx).Principal}
	for recalled := false; ; {
		ses, err = co.members.find(key, conn)
		switch {
		case err == nil && ses.owner != key.Owner:
			return nil, nil, unknownConsumer(id)
		case err == nil && ses.conn != nil && ses.client != c.Client:
			return nil, nil, unknownConsumer("") // a proxy reused the connection for another client
		case err == nil:
			if leave, ok := co.members.enter(ctx, ses); ok {
				return ses, leave, nil
			}
		case id != "" && !recalled:
			recalled = true
			if err := co.registrar.fetchMember(ctx, key); err != nil {
				return nil, nil, err
			}
		case id != "" || conn == nil:
			return nil, nil, unknownConsumer(id)
		default:
			if err := co.members.revive(ctx, conn, co.registrar.register); err != nil {
				return nil, nil, err
			}
		}
	}
}

// shouldProxy reports whether a request also covers partitions that peers lead.
func (co *Coordinator) shouldProxy(ctx context.Context, ses *session) bool {
	return ses.conn == nil && !fromPeer(ctx)
}

// shouldRoute reports whether a commit or nack may concern records that a peer delivered.
func (co *Coordinator) shouldRoute(ctx context.Context, ses *session) bool {
	return co.shouldProxy(ctx, ses) && !co.cluster.IsSoleReplica()
}
