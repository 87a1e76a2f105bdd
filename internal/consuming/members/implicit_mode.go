package members

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/core"
)

// Acknowledgements are explicit: only a request that names a poll id or offsets commits (D4). The files
// proxy/implicit_*.go implement the exception for PolarStreams' clients. On their port, a request
// without an ack acknowledges the previous response if the connection appears to have delivered it.
//
// A session opts out of that by registering with ackMode=explicit, or by polling there in a way
// that those clients never do (LeaveImplicitMode). It never changes back, so brokers merge the mode
// with a logical OR and need no ordering between registrations:
//
//  1. A registration or a change of mode succeeds once a majority of brokers knows it.
//  2. A restarted broker fetches the member, with its mode, before serving it (fetchMember).
//  3. A broker that missed the change learns of it from the majority that it consults before an
//     implicit commit (settlePeers), or from the periodic member digest.
//
// Requests on the client port are explicit without changing the session.

// AcksImplicitly reports whether the request in ctx is in implicit mode.
func (ses *Session) AcksImplicitly(ctx context.Context) bool {
	return core.CallerFrom(ctx).ImplicitAcks && !ses.Explicit.Load()
}

// WithImplicitAcks marks a peer's request as made for a client in implicit mode.
func WithImplicitAcks(ctx context.Context) context.Context {
	c := core.CallerFrom(ctx)
	c.ImplicitAcks = true
	return core.WithCaller(ctx, c)
}

// LeaveImplicitMode switches ses to explicit mode at a majority of brokers, and then at this one.
func (rg *Registrar) LeaveImplicitMode(ctx context.Context, ses *Session) error {
	if ses.Conn == nil {
		info := ses.Describe(rg.cfg.Now())
		info.Explicit = true
		if err := rg.replicate(ctx, &info); err != nil {
			return err
		}
	}
	ses.requireExplicitAcks()
	return nil
}

// requireExplicitAcks switches ses to explicit mode. Responses that are already open can then be
// committed only by name. The caller does not hold the group's lock.
func (ses *Session) requireExplicitAcks() {
	if !ses.Explicit.Swap(true) {
		ses.MarkStale()
	}
}

// MarkStale excludes the open responses of ses from implicit commits, because a restarted consumer
// has not seen what its previous process received. The caller does not hold the group's lock.
func (ses *Session) MarkStale() {
	ses.Group.Lock()
	defer ses.Group.Unlock()
	if latest := ses.Latest(); latest != nil {
		latest.Stale = true
	}
	if ses.Relayed != nil {
		ses.Relayed.Stale = true
	}
	ses.LastDirectPoll = time.Time{} // the client may switch brokers
}

// ObserveEpoch marks ses stale if epoch is newer than its own. A broker that missed a registration
// learns of it this way, before a peer's request can commit the previous process's records.
func (ses *Session) ObserveEpoch(epoch int64) {
	ses.Group.Lock()
	later := epoch > ses.epoch
	ses.epoch = max(ses.epoch, epoch)
	ses.Group.Unlock()
	if later {
		ses.MarkStale()
	}
}

// CurrentEpoch returns the newest epoch of ses that this broker knows.
func (ses *Session) CurrentEpoch() int64 {
	ses.Group.Lock()
	defer ses.Group.Unlock()
	return ses.epoch
}

// AdvanceEpoch starts a new epoch of ses at this broker.
func (ses *Session) AdvanceEpoch(now time.Time) {
	ses.Group.Lock()
	defer ses.Group.Unlock()
	ses.epoch = max(ses.epoch+1, now.UnixMilli())
}

// LacksAck reports whether a request has no ack and is not in implicit mode (D4).
func (ses *Session) LacksAck(ctx context.Context, a core.Ack) bool {
	return a.Kind == core.AckLast && !ses.AcksImplicitly(ctx)
}
