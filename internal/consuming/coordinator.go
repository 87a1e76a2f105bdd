package consuming

import (
	"cmp"
	"context"

	"github.com/skeinmq/skein/internal/consuming/leader"
	"github.com/skeinmq/skein/internal/consuming/members"
	"github.com/skeinmq/skein/internal/consuming/proxy"
	"github.com/skeinmq/skein/internal/core"
)

// Coordinator implements core.Groups, core.Offsets and core.BlockedRecords. It finds the session of a
// request and decides whether this broker serves it alone or with its peers.
type Coordinator struct{ *env }

// Join implements core.Groups.
func (co *Coordinator) Join(ctx context.Context, c core.Caller, r core.JoinRequest) (known bool, err error) {
	return co.members.Registrar.Join(core.WithCaller(ctx, c), c.Principal, r)
}

// Heartbeat implements core.Groups.
func (co *Coordinator) Heartbeat(ctx context.Context, c core.Caller, consumer core.Consumer) (uint64, error) {
	ctx = core.WithCaller(ctx, c)
	ses, leave, err := co.session(ctx, consumer)
	if err != nil {
		return 0, err
	}
	defer leave()
	return ses.AssignmentHash(), nil
}

// Touch implements core.Groups.
func (co *Coordinator) Touch(_ context.Context, c core.Caller) {
	if ses, err := co.members.Table.Find(members.Key{}, c.Conn); err == nil {
		ses.Touch(co.cfg.Now())
	}
}

// Poll implements core.Groups.
func (co *Coordinator) Poll(ctx context.Context, c core.Caller, r core.PollRequest, respond core.Responder[core.PollResult]) error {
	ctx = core.WithCaller(ctx, c)
	ses, leave, err := co.session(ctx, r.Consumer)
	if err != nil {
		co.leader.Dispatcher.CountPoll("unregistered", 0)
		return err
	}
	defer leave()
	q := &leader.Query{PollRequest: r}
	q.MinTurn = cmp.Or(r.MinTurn, leader.MinTurn(&r))
	q.Clamp(co.limitsOf(&r))
	if c.Via == nil {
		if err := co.applyAckMode(ctx, ses, q); err != nil {
			co.leader.Dispatcher.CountPoll("error", 0)
			return err
		}
	}
	var p leader.Result
	switch {
	case c.Via != nil:
		p, err = co.proxy.Poller.ServePeer(ctx, *c.Via, ses, q)
		err = co.leader.Dispatcher.Respond(respond, ses.LocalSession, &p, err)
	case !co.shouldProxy(ctx, ses):
		p, err = co.leader.Dispatcher.Poll(ctx, ses.LocalSession, q)
		err = co.leader.Dispatcher.RespondAndFollow(ctx, respond, ses.LocalSession, q, &p, err)
	case q.Local || co.proxy.Poller.PollsAllDirectly(ses, q):
		defer co.proxy.Poller.TrackDirectPoll(ses)()
		err = co.proxy.Poller.PollLocal(ctx, ses, q, respond)
	default:
		defer co.proxy.Poller.TrackDirectPoll(ses)()
		err = co.proxy.Poller.PollAll(ctx, ses, q, respond)
	}
	if err != nil && ctx.Err() != nil {
		co.leader.Dispatcher.CountPoll("cancelled", 0)
	} else if err != nil {
		co.leader.Dispatcher.CountPoll("error", 0)
	}
	return err
}

// applyAckMode adapts a client's poll to its ack mode. In explicit mode, q has an ack afterwards.
func (co *Coordinator) applyAckMode(ctx context.Context, ses *proxy.RoutedSession, q *leader.Query) error {
	if ses.AcksImplicitly(ctx) {
		if !needsExplicitMode(&q.PollRequest) {
			return nil
		}
		if err := co.members.Registrar.LeaveImplicitMode(ctx, ses.Session); err != nil {
			return err
		}
	}
	q.Batching = cmp.Or(q.Batching, core.BatchesAll) // only PolarStreams' clients expect one batch per partition
	if q.Ack.Kind != core.AckLast {
		return nil
	}
	q.Ack.Kind = core.AckNone
	return co.proxy.Acks.CheckBarePoll(ctx, ses, q.Local)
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
	if ses.LacksAck(ctx, r.Ack) && r.Part.IsWhole() {
		return nil, leader.ErrBareCommit
	}
	if co.shouldRoute(ctx, ses) {
		return co.proxy.Acks.Commit(ctx, ses, r.Ack, r.Part)
	}
	return co.leader.Committer.Commit(ctx, ses.LocalSession, r.Ack, r.Part)
}

var errBareNack = core.Invalid("nack: pass the Skein-Poll-Id as ack, or a body with records")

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
	if r.Ack == "" && len(r.Records) == 0 && !ses.AcksImplicitly(ctx) {
		return errBareNack
	}
	if co.shouldRoute(ctx, ses) {
		return co.proxy.Acks.Nack(ctx, ses, r)
	}
	return co.leader.Committer.Nack(ctx, ses.LocalSession, r)
}

// Leave implements core.Groups.
func (co *Coordinator) Leave(ctx context.Context, c core.Caller, consumer core.Consumer, commit bool, last core.Ack) (core.AckResult, error) {
	if consumer.ID == "" && c.Conn != nil && co.members.Table.ForgetConn(c.Conn) {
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
func (co *Coordinator) leave(ctx context.Context, ses *proxy.RoutedSession, commit bool, ack core.Ack) (done core.AckResult, err error) {
	switch {
	case ses.LacksAck(ctx, ack):
	case commit && co.shouldRoute(ctx, ses):
		if failed := co.proxy.Acks.CommitOnLeave(ctx, ses, ack); failed != nil {
			co.log.Debug().Err(failed).Str("group", ses.Group.Name).Str("consumer", ses.ID).Msg("commit on leave failed; records may be redelivered")
			done = core.AckUnknown
		}
	case commit:
		_, err = co.leader.Committer.Commit(ctx, ses.LocalSession, ack, core.PartialCommit{})
		err = proxy.IgnoreConflict(err)
	}
	co.members.Table.Remove(ses.Session, "goodbye")
	co.members.Registrar.AnnounceLeave(ctx, ses.Session)
	return done, err
}

// shouldProxy reports whether a request also covers partitions that peers lead.
func (co *Coordinator) shouldProxy(ctx context.Context, ses *proxy.RoutedSession) bool {
	return ses.Conn == nil && !members.FromPeer(ctx)
}

// shouldRoute reports whether a commit or nack may concern records that a peer delivered.
func (co *Coordinator) shouldRoute(ctx context.Context, ses *proxy.RoutedSession) bool {
	return co.shouldProxy(ctx, ses) && !co.cluster.IsSoleReplica()
}

// needsExplicitMode reports whether a poll can leave an earlier response open, so that "the last
// response" would be ambiguous afterwards (D6).
func needsExplicitMode(r *core.PollRequest) bool {
	return r.Ack.Kind == core.AckID || len(r.Ack.Prefetched) > 0 || r.Local
}

// session finds the consumer of a request and keeps it from expiring until leave is called.
func (co *Coordinator) session(ctx context.Context, c core.Consumer) (ses *proxy.RoutedSession, leave func(), err error) {
	found, leave, err := co.members.Registrar.EnterSession(ctx, c)
	if err != nil {
		return nil, nil, err
	}
	return proxy.SessionOf(found), leave, nil
}

// Subscription returns the group and topics of the caller's consumer, without resetting its idle
// timer. The topics must not be modified.
func (co *Coordinator) Subscription(ctx context.Context, c core.Caller, consumer core.Consumer) (group string, topics []string, err error) {
	return co.members.Registrar.SubscriptionOf(ctx, c, consumer)
}
