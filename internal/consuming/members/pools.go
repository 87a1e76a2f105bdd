package members

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core/topology"
)

// pools bounds the tables of membership, with a share for each principal. A session's parked
// polls and open responses are bounded per session, so its slot covers them.
type pools struct {
	Sessions      *fair.Pool // open ones
	Subscriptions *fair.Pool // estimated bytes
	// A principal that has used its share of these only loses their benefit.
	Expired, Disconnected, tombstones *fair.Pool
}

// Estimated memory of subscriptions, without topic names.
const (
	sessionTopicBytes    = 96  // for each topic of a session
	subscriptionBytes    = 512 // for each topic of a group
	maxSubscriptionBytes = 48 << 20
)

func newPools(maxConsumers int, r prometheus.Registerer) pools {
	pool := func(name string, limit int) *fair.Pool {
		p := fair.NewPool(name, int64(limit))
		p.Register(r)
		return p
	}
	return pools{
		Sessions:      pool("consumers", maxConsumers),
		Subscriptions: pool("subscription_bytes", maxSubscriptionBytes),
		Expired:       pool("idle_consumers", maxConsumers),
		Disconnected:  pool("disconnected_consumers", maxConsumers),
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

// reserve charges a new session to its principal, unless its group would leave too little to the
// others. A session that replaces another needs no free slot. The caller holds mu.
func (tb *Table) reserve(r *registration, replaces bool) error {
	begun := map[string]bool{}
	g := orEmpty(tb.groups[r.Group])
	g.Lock()
	for _, name := range r.Topics {
		if g.Subs[name] == nil {
			begun[name] = true
		}
	}
	members := int64(len(g.Members))
	g.Unlock()
	if replaces {
		tb.Pools.Sessions.Charge(r.owner, 1)
	} else if tb.Pools.Sessions.CheckPart(r.owner, members) != nil || tb.Pools.Sessions.Reserve(r.owner, 1) != nil {
		return fmt.Errorf("too many consumers are registered: the limit is %d, and group %q has %d; reuse consumer ids, or send goodbye for unused ones%.0w",
			tb.cfg.MaxConsumers, r.Group, members, topology.ErrBusy)
	}
	if err := tb.Pools.Subscriptions.Reserve(r.owner, topicListBytes(r.Topics)+int64(len(begun))*subscriptionBytes); err != nil {
		tb.Pools.Sessions.Release(r.owner, 1)
		return fmt.Errorf("too many topics are subscribed: %w", err)
	}
	return nil
}

// end closes ses and frees its slot. The caller holds Table.mu and the group's lock.
func (tb *Table) end(ses *Session) {
	ses.Group.end(ses)
	tb.Pools.Sessions.Release(ses.Owner, 1)
}

// unsubscribe drops the subscriptions of a closed session. The caller holds Table.mu and
// the group's lock.
func (tb *Table) unsubscribe(ses *Session) {
	tb.Pools.Subscriptions.Release(ses.Owner, topicListBytes(ses.Topics))
	for _, sub := range ses.Group.withdraw(ses) {
		tb.Pools.Subscriptions.Release(sub.creator, subscriptionBytes)
		tb.notifier.detach(sub)
	}
}
