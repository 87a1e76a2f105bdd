package consuming

import (
	"context"
	"errors"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

// A session belongs to the principal that registered it. Other principals cannot find it, and
// cannot register its id.

// Subscription returns the group and topics of the caller's consumer, without resetting its idle
// timer. The topics must not be modified.
func (co *Coordinator) Subscription(ctx context.Context, c core.Caller, consumer core.Consumer) (group string, topics []string, err error) {
	r, found := co.members.registrationOf(consumer.ID, c.Conn)
	if !found && consumer.ID != "" {
		if err := co.registrar.fetchMember(core.WithCaller(ctx, c), consumer.ID); err != nil {
			return "", nil, err
		}
		r, found = co.members.registrationOf(consumer.ID, nil)
	}
	if !found || r.owner != c.Principal {
		return "", nil, unknownConsumer(consumer.ID)
	}
	return r.Group, r.Topics, nil
}

// registrationOf returns the owner, group and topics of a consumer. Unlike find, it includes an
// idle connection that would rejoin with its next request.
func (ms *membership) registrationOf(id string, conn core.Conn) (r registration, found bool) {
	ms.mu.RLock()
	defer ms.mu.RUnlock()
	ses := ms.byID[id]
	if id == "" {
		if idle := ms.expired[conn]; idle != nil {
			return idle.registration, true
		}
		ses = ms.byConn[conn]
	}
	if ses != nil {
		r.owner, r.Group, r.Topics = ses.owner, ses.group.name, ses.topics
	}
	return r, ses != nil
}

// checkOwner rejects a registration that would replace old or share a group member, if either
// belongs to another principal. Registrations that a peer accepted pass, so that brokers converge
// on the latest. ms.mu must be held.
func (ms *membership) checkOwner(r *registration, old *session) error {
	taken := old != nil && old.owner != r.owner
	if g := ms.groups[r.Group]; g != nil && !taken {
		g.mu.Lock()
		defer g.mu.Unlock()
		if m := g.members[r.ID]; m != nil {
			foreign := func(ses *session) bool { return ses.owner != r.owner }
			taken = slices.ContainsFunc(m.sessions, foreign) || slices.ContainsFunc(m.disconnected, foreign)
		}
	}
	if taken && !r.fromPeer {
		return core.ErrRegisteredDifferently.WithHint("consumer id %q or this connection is in use by another principal", r.ID)
	}
	return nil
}

// lostAccess reports whether ctx ended because the caller's credentials or permissions are no longer
// valid, or cannot be verified.
func lostAccess(ctx context.Context) bool {
	err := context.Cause(ctx)
	return errors.Is(err, topology.ErrForbidden) || errors.Is(err, topology.ErrUnauthenticated) || errors.Is(err, topology.ErrUnavailable)
}
