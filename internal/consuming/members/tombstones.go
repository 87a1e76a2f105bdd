package members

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
	Key
	At     int64 `json:"at"`               // ms since the epoch
	Failed bool  `json:"failed,omitempty"` // not a clean leave; see Session.Fail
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
func (tb *Table) applyLeaves(reply []byte) {
	var gone []leaveNotice
	if json.Unmarshal(reply, &gone) != nil {
		return
	}
	for _, g := range gone {
		if g.check() == nil {
			tb.applyLeave(g)
		}
	}
}

// applyLeave records a leave and ends the session, unless it registered later.
func (tb *Table) applyLeave(g leaveNotice) {
	tb.addTombstone(g)
	if ses, err := tb.Find(g.Key, nil); err == nil && ses.registeredMS() <= g.At {
		if g.Failed {
			ses.Fail()
		}
		tb.Remove(ses, "goodbye through another broker")
	}
}

func (tb *Table) handleLeave(_ context.Context, g leaveNotice) (_ call.None, err error) {
	err = g.check()
	if err == nil {
		tb.applyLeave(g)
	}
	return call.None{}, err
}

// departed returns leave notices for the members in list that have left.
func (tb *Table) departed(list []Info) []leaveNotice {
	tb.mu.RLock()
	defer tb.mu.RUnlock()
	gone := []leaveNotice{}
	for _, m := range list {
		if t, ok := tb.tombstones[m.key()]; ok && t.at >= m.Registered {
			gone = append(gone, leaveNotice{Key: m.key(), At: t.at, Failed: t.failed})
		}
	}
	return gone
}

// addTombstone records a leave, if the principal's share allows. Without a tombstone, gossip may
// revive the member for one idle timeout.
func (tb *Table) addTombstone(g leaveNotice) {
	tb.mu.Lock()
	defer tb.mu.Unlock()
	key := g.Key
	old, exists := tb.tombstones[key]
	if exists && old.at >= g.At {
		return
	}
	if !exists && tb.Pools.tombstones.Reserve(key.Owner, 1) != nil {
		return
	}
	tb.tombstones[key] = tombstone{at: g.At, failed: g.Failed, until: tb.cfg.Now().Add(2 * tb.cfg.IdleTimeout)}
}

// expireTombstones drops the tombstones of members that have timed out on all brokers by now.
func (tb *Table) expireTombstones() {
	now := tb.cfg.Now()
	tb.mu.Lock()
	defer tb.mu.Unlock()
	for key, t := range tb.tombstones {
		if t.until.Before(now) {
			delete(tb.tombstones, key)
			tb.Pools.tombstones.Release(key.Owner, 1)
		}
	}
}

// registeredAt returns the registration time of r, ordered after any tombstone for its id. ok is
// false for gossip about a member that has since left. The caller holds mu.
func (tb *Table) registeredAt(r *registration, now time.Time) (at time.Time, ok bool) {
	t, gone := tb.tombstones[r.key()]
	gone = gone && r.Conn == nil
	if r.fromPeer {
		return r.registered, !gone || r.registered.UnixMilli() > t.at
	}
	if gone && now.UnixMilli() <= t.at {
		return time.UnixMilli(t.at + 1), true
	}
	return now, true
}
