package consuming

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core/topology"
)

// memberPools bounds the tables of membership, with a share for each principal. A session's parked
// polls and open responses are bounded per session, so its slot covers them.
type memberPools struct {
	sessions      *fair.Pool // open ones
	subscriptions *fair.Pool // estimated bytes
	// A principal that has used its share of these only loses their benefit.
	expired, disconnected, tombstones *fair.Pool
}

// Estimated memory of subscriptions, without topic names.
const (
	sessionTopicBytes    = 96  // for each topic of a session
	subscriptionBytes    = 512 // for each topic of a group
	maxSubscriptionBytes = 48 << 20
)

func newMemberPools(maxConsumers int, r prometheus.Registerer) memberPools {
	pool := func(name string, limit int) *fair.Pool {
		p := fair.NewPool(name, int64(limit))
		p.Register(r)
		return p
	}
	return memberPools{
		sessions:      pool("consumers", maxConsumers),
		subscriptions: pool("subscription_bytes", maxSubscriptionBytes),
		expired:       pool("idle_consumers", maxConsumers),
		disconnected:  pool("disconnected_consumers", maxConsumers),
		tombstones:    pool("departed_consumers", maxConsumers),
	}
}

// topicListBytes estimates the memory of a session's topics.
func topicListBytes(topics []string) (bytes int64) {
	for _, name := range topics {
		bytes += int64(sessionTopicBytes + len(name))
	}
	return bytes
}

// reserve charges a new session to its principal. A session that replaces another needs no free
// slot. The caller holds mu.
func (ms *membership) reserve(r *registration, replaces bool) error {
	if replaces {
		ms.pools.sessions.Charge(r.owner, 1)
	} else if ms.pools.sessions.Reserve(r.owner, 1) != nil {
		return fmt.Errorf("too many consumers are registered: the limit is %d; reuse consumer ids, or send goodbye for unused ones%.0w",
			ms.cfg.MaxConsumers, topology.ErrBusy)
	}
	begun := map[string]bool{}
	g := orEmpty(ms.groups[r.Group])
	g.mu.Lock()
	for _, name := range r.Topics {
		if g.subs[name] == nil {
			begun[name] = true
		}
	}
	g.mu.Unlock()
	if err := ms.pools.subscriptions.Reserve(r.owner, topicListBytes(r.Topics)+int64(len(begun))*subscriptionBytes); err != nil {
		ms.pools.sessions.Release(r.owner, 1)
		return fmt.Errorf("too many topics are subscribed: %w", err)
	}
	return nil
}

// end closes ses and frees its slot. The caller holds membership.mu and group.mu.
func (ms *membership) end(ses *session) {
	ses.group.end(ses)
	ms.pools.sessions.Release(ses.owner, 1)
}

// unsubscribe drops the subscriptions of a closed session. The caller holds membership.mu and
// group.mu.
func (ms *membership) unsubscribe(ses *session) {
	ms.pools.subscriptions.Release(ses.owner, topicListBytes(ses.topics))
	for _, sub := range ses.group.withdraw(ses) {
		ms.pools.subscriptions.Release(sub.creator, subscriptionBytes)
		ms.feeds.detach(sub)
	}
}
