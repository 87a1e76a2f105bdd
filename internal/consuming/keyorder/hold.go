package keyorder

import (
	"context"
	"maps"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/interbroker/call"
)

// A group's seek reaches the leaders one by one. A partition that has moved back could meanwhile find
// that another is still finished, and pass its boundary too early. A seek therefore holds the group
// at its boundaries on all leaders first, and releases it afterwards.
//
// So does a queue's seek to a time. Its other seeks need no hold: each is a new revision, and a leader
// reports nothing for an older one.

// maxHold ends a hold whose release was lost. It is longer than a seek takes.
const maxHold = 30 * time.Second

// Hold begins or ends the hold of one seek.
type Hold struct {
	Group   string    `json:"group"`
	Topic   uuid.UUID `json:"topic"`
	Seek    uuid.UUID `json:"seek"`
	Release bool      `json:"release,omitempty"`
}

// ApplyHold drops the group's limits. Until the release, the group passes no boundary.
func (g *Gate) ApplyHold(_ context.Context, h Hold, _ call.Ranges) (call.None, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	state := g.reader(h.Topic, h.Group)
	state.reset()
	if h.Release {
		delete(state.holds, h.Seek)
	} else {
		state.holds[h.Seek] = time.Now().Add(maxHold)
	}
	return call.None{}, nil
}

func (g *Gate) isHeld(state *readerState) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(state.holds, func(_ uuid.UUID, deadline time.Time) bool { return time.Now().After(deadline) })
	return len(state.holds) > 0
}
