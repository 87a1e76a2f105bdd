package consuming

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// leaveNotice ends all registrations of an id up to At.
type leaveNotice struct {
	consumerKey
	At     int64 `json:"at"`               // ms since the epoch
	Failed bool  `json:"failed,omitempty"` // not a clean leave; see session.fail
}

// tombstone records a leave, so that gossip from a broker that missed it cannot revive the member.
type tombstone struct {
	at     int64
	until  time.Time
	failed bool
}

func (g *leaveNotice) check() error {
	if g.At < 0 {
		return fmt.Errorf("%w leave notice: negative timestamp %d", topology.ErrInvalid, g.At)
	}
	return topology.CheckName("consumer id", g.ID)
}

// applyLeaves applies the leave notices in a peer's response.
func (ms *membership) applyLeaves(reply []byte) {
	var gone []leaveNotice
	if json.Unmarshal(reply, &gone) != nil {
		return
	}
	for _, g := range gone {
		if g.check() == nil {
			ms.applyLeave(g)
		}
	}
}

// applyLeave records a leave and ends the session, unless it registered later.
func (ms *membership) applyLeave(g leaveNotice) {
	ms.addTombstone(g)
	if ses, err := ms.find(g.consumerKey, nil); err == nil && ses.registeredMS() <= g.At {
		if g.Failed {
			ses.fail()
		}
		ms.remove(ses, "goodbye through another broker")
	}
}

func (ms *membership) handleLeave(_ context.Context, g leaveNotice) (_ call.None, err error) {
	if err = g.check(); err == nil {
		ms.applyLeave(g)
	}
	return call.None{}, err
}

// departed returns leave notices for the members in list that have left.
func (ms *membership) departed(list []memberInfo) []leaveNotice {
	ms.mu.RLock()
	defer ms.mu.RUnlock()
	gone := []leaveNotice{}
	for _, m := range list {
		if t, ok := ms.tombstones[m.key()]; ok && t.at >= m.Registered {
			gone = append(gone, leaveNotice{consumerKey: m.key(), At: t.at, Failed: t.failed})
		}
	}
	return gone
}

// addTombstone records a leave, if the principal's share allows. Without a tombstone, gossip may
// revive the member for one idle timeout.
func (ms *membership) addTombstone(g leaveNotice) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	key := g.consumerKey
	if old, ok := ms.tombstones[key]; ok && old.at >= g.At || !ok && ms.pools.tombstones.Reserve(key.Owner, 1) != nil {
		return
	}
	ms.tombstones[key] = tombstone{at: g.At, failed: g.Failed, until: ms.cfg.Now().Add(2 * ms.cfg.IdleTimeout)}
}

// expireTombstones drops the tombstones of members that have timed out on all brokers by now.
func (ms *membership) expireTombstones() {
	now := ms.cfg.Now()
	ms.mu.Lock()
	defer ms.mu.Unlock()
	for key, t := range ms.tombstones {
		if t.until.Before(now) {
			delete(ms.tombstones, key)
			ms.pools.tombstones.Release(key.Owner, 1)
		}
	}
}

// registeredAt returns the registration time of r, ordered after any tombstone for its id. ok is
// false for gossip about a member that has since left. The caller holds mu.
func (ms *membership) registeredAt(r *registration, now time.Time) (at time.Time, ok bool) {
	t, gone := ms.tombstones[r.key()]
	gone = gone && r.Conn == nil
	if r.fromPeer {
		return r.registered, !gone || r.registered.UnixMilli() > t.at
	}
	if gone && now.UnixMilli() <= t.at {
		return time.UnixMilli(t.at + 1), true
	}
	return now, true
}
