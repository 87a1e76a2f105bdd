package consuming

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

// leaveNotice ends all registrations of an id up to At.
type leaveNotice struct {
	ID     string `json:"id"`
	At     int64  `json:"at"`               // ms since the epoch
	Failed bool   `json:"failed,omitempty"` // the consumer did not leave in order; see sessionFailed
}

// tombstone is a goodbye that is remembered, so that no broker that did not hear of it brings the member back.
type tombstone struct {
	at     int64
	until  time.Time
	failed bool
}

func (g *leaveNotice) check() error {
	if g.At < 0 {
		return fmt.Errorf("%w goodbye of a consumer at %d", topology.ErrInvalid, g.At)
	}
	return topology.CheckName("consumer id", g.ID)
}

// applyLeaves lets those go that another broker knows to be gone.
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

// applyLeave ends the registrations that a goodbye to another broker is about.
func (ms *membership) applyLeave(g leaveNotice) {
	ms.addTombstone(g)
	if ses, err := ms.find(g.ID, nil); err == nil && ses.registeredMS() <= g.At {
		if g.Failed {
			ms.probes.sessionFailed(ses)
		}
		ms.remove(ses, "goodbye through another broker")
	}
}

func (ms *membership) handleLeave(_ context.Context, _ topology.Ordinal, g leaveNotice) ([]byte, error) {
	if err := g.check(); err != nil {
		return nil, err
	}
	ms.applyLeave(g)
	return nil, nil
}

// departed lists the goodbyes of members that another broker takes for live.
func (ms *membership) departed(list []memberInfo) []leaveNotice {
	ms.mu.RLock()
	defer ms.mu.RUnlock()
	gone := []leaveNotice{}
	for _, m := range list {
		if t, ok := ms.tombstones[m.ID]; ok && t.at >= m.Registered {
			gone = append(gone, leaveNotice{ID: m.ID, At: t.at, Failed: t.failed})
		}
	}
	return gone
}

// addTombstone remembers a goodbye, if there is room: without it a member may come back for as long as one that is idle stays.
func (ms *membership) addTombstone(g leaveNotice) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	if old, ok := ms.tombstones[g.ID]; !ok && len(ms.tombstones) >= ms.cfg.MaxConsumers || ok && old.at >= g.At {
		return
	}
	ms.tombstones[g.ID] = tombstone{at: g.At, failed: g.Failed, until: ms.cfg.Now().Add(2 * ms.cfg.IdleTimeout)}
}

// expireTombstones forgets goodbyes that no broker can bring a member back from any more.
func (ms *membership) expireTombstones() {
	now := ms.cfg.Now()
	ms.mu.Lock()
	defer ms.mu.Unlock()
	for id, t := range ms.tombstones {
		if t.until.Before(now) {
			delete(ms.tombstones, id)
		}
	}
}

// registeredAt is when r counts as registered: behind each goodbye of its id that is known. ok is false for what another
// broker tells of a member that has said goodbye since. The caller holds mu.
func (ms *membership) registeredAt(r *registration, now time.Time) (at time.Time, ok bool) {
	t, gone := ms.tombstones[r.ID]
	gone = gone && r.Conn == nil
	if r.fromPeer {
		return r.registered, !gone || r.registered.UnixMilli() > t.at
	}
	if gone && now.UnixMilli() <= t.at {
		return time.UnixMilli(t.at + 1), true
	}
	return now, true
}
