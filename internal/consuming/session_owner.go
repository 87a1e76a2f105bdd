package consuming

import (
	"context"
	"slices"

	"github.com/skeinmq/skein/internal/core"
)

// A session belongs to the principal that registered it, and other principals cannot find it. Each
// principal has its own consumer ids, except within a group that several principals share.

// consumerKey identifies a consumer that registered by id. Peer messages embed it.
type consumerKey struct {
	ID    string `json:"id"`
	Owner string `json:"owner,omitempty"`
}

func (ses *session) key() consumerKey    { return consumerKey{ses.id, ses.owner} }
func (r *registration) key() consumerKey { return consumerKey{r.ID, r.owner} }
func (m *memberInfo) key() consumerKey   { return consumerKey{m.ID, m.Owner} }

// Subscription returns the group and topics of the caller's consumer, without resetting its idle
// timer. The topics must not be modified.
func (co *Coordinator) Subscription(ctx context.Context, c core.Caller, consumer core.Consumer) (group string, topics []string, err error) {
	key := consumerKey{consumer.ID, c.Principal}
	r, found := co.members.registrationOf(key, c.Conn)
	if !found && consumer.ID != "" {
		if err := co.registrar.fetchMember(core.WithCaller(ctx, c), key); err != nil {
			return "", nil, err
		}
		r, found = co.members.registrationOf(key, nil)
	}
	if !found || r.owner != c.Principal {
		return "", nil, unknownConsumer(consumer.ID)
	}
	return r.Group, r.Topics, nil
}

// registrationOf returns the owner, group and topics of a consumer. Unlike find, it includes an
// idle connection that would rejoin with its next request.
func (ms *membership) registrationOf(key consumerKey, conn core.Conn) (r registration, found bool) {
	ms.mu.RLock()
	defer ms.mu.RUnlock()
	ses := ms.byID[key]
	if key.ID == "" {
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

// Subscription returns the group and the topics of a principal's consumer, if it is registered.
func (s *Service) Subscription(principal, id string) (group string, topics []string) {
	ses, err := s.members.find(consumerKey{id, principal}, nil)
	if err != nil {
		return "", nil
	}
	return ses.group.name, slices.Clone(ses.topics)
}
