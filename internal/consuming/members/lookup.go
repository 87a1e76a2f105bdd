package members

import (
	"context"
	"slices"

	"github.com/skeinmq/skein/internal/core"
)

// A session belongs to the principal that registered it, and other principals cannot find it. Each
// principal has its own consumer ids, except within a group that several principals share.

// Key identifies a consumer that registered by id. Peer messages embed it.
type Key struct {
	ID    string `json:"id"`
	Owner string `json:"owner,omitempty"`
}

// Key returns the key of ses.
func (ses *Session) Key() Key { return Key{ses.ID, ses.Owner} }

func (r *registration) key() Key { return Key{r.ID, r.owner} }
func (m *Info) key() Key         { return Key{m.ID, m.Owner} }

// registrationOf returns the owner, group and topics of a consumer. Unlike Find, it includes an
// idle connection that would rejoin with its next request.
func (tb *Table) registrationOf(key Key, conn core.Conn) (r registration, found bool) {
	tb.mu.RLock()
	defer tb.mu.RUnlock()
	ses := tb.byID[key]
	if key.ID == "" {
		if idle := tb.expired[conn]; idle != nil {
			return idle.registration, true
		}
		ses = tb.byConn[conn]
	}
	if ses != nil {
		r.owner, r.Group, r.Topics = ses.Owner, ses.Group.Name, ses.Topics
	}
	return r, ses != nil
}

// checkOwner rejects a registration that would replace old or share a group member, if either
// belongs to another principal. Registrations that a peer accepted pass, so that brokers converge
// on the latest. The caller holds mu.
func (tb *Table) checkOwner(r *registration, old *Session) error {
	taken := old != nil && old.Owner != r.owner
	if g := tb.groups[r.Group]; g != nil && !taken {
		g.Lock()
		defer g.Unlock()
		if m := g.Members[r.ID]; m != nil {
			foreign := func(ses *Session) bool { return ses.Owner != r.owner }
			taken = slices.ContainsFunc(m.Sessions, foreign) || slices.ContainsFunc(m.disconnected, foreign)
		}
	}
	if taken && !r.fromPeer {
		return core.ErrRegisteredDifferently.WithHint("consumer id %q or this connection is in use by another principal", r.ID)
	}
	return nil
}

// EnterSession finds the consumer of a request and keeps it from expiring until leave is called. An
// expired connection-bound consumer is registered again.
func (rg *Registrar) EnterSession(ctx context.Context, c core.Consumer) (ses *Session, leave func(), err error) {
	id, conn := c.ID, core.CallerFrom(ctx).Conn
	key := Key{id, core.CallerFrom(ctx).Principal}
	for recalled := false; ; {
		ses, err = rg.table.Find(key, conn)
		switch {
		case err == nil && ses.Owner != key.Owner:
			return nil, nil, unknownConsumer(id)
		case err == nil && ses.Conn != nil && ses.client != c.Client:
			return nil, nil, unknownConsumer("") // a proxy reused the connection for another client
		case err == nil:
			if leave, ok := rg.table.Enter(ctx, ses); ok {
				return ses, leave, nil
			}
		case id != "" && !recalled:
			recalled = true
			if err := rg.fetchMember(ctx, key); err != nil {
				return nil, nil, err
			}
		case id != "" || conn == nil:
			return nil, nil, unknownConsumer(id)
		default:
			if err := rg.revive(ctx, conn); err != nil {
				return nil, nil, err
			}
		}
	}
}

// SubscriptionOf returns the group and topics of the caller's consumer, without resetting its idle
// timer. The topics must not be modified.
func (rg *Registrar) SubscriptionOf(ctx context.Context, c core.Caller, consumer core.Consumer) (group string, topics []string, err error) {
	key := Key{consumer.ID, c.Principal}
	r, found := rg.table.registrationOf(key, c.Conn)
	if !found && consumer.ID != "" {
		if err := rg.fetchMember(core.WithCaller(ctx, c), key); err != nil {
			return "", nil, err
		}
		r, found = rg.table.registrationOf(key, nil)
	}
	if !found || r.owner != c.Principal {
		return "", nil, unknownConsumer(consumer.ID)
	}
	return r.Group, r.Topics, nil
}
