package ownership

import (
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

const (
	slowReason = "slow leader"

	// A slow broker declines leadership for a time between these bounds, which doubles with each
	// relapse.
	minSlowBackoff = 30 * time.Second
	maxSlowBackoff = 16 * time.Minute
)

// slowBackoff is the period in which a broker that was a slow leader takes over a range only from
// a leader that has failed or is stopping (O8).
type slowBackoff struct {
	length time.Duration
	until  time.Time
}

func (b *slowBackoff) active(now time.Time) bool { return now.Before(b.until) }

// extend restarts the period. Reports within one period, as from several ranges, count as one.
func (b *slowBackoff) extend(now time.Time) {
	if now.Sub(b.until) > maxSlowBackoff {
		b.length = minSlowBackoff
	} else if !b.active(now) {
		b.length = min(2*b.length, maxSlowBackoff)
	}
	b.until = now.Add(b.length)
}

// handOverSlow asks a follower to take over, provided that the others form a majority without this
// broker. The generation stays open until the follower acts.
func (m *Machine) handOverSlow(id topology.GenerationID) {
	g, ok := m.gens[id]
	if !ok || m.closed[id] != nil || !m.leads(&g) || m.live(&g) <= m.need(&g) {
		return
	}
	m.slow.extend(m.now)
	m.note(Warn, "leader is slow; handing over a range", Field{"token", int64(id.Start)},
		Field{"version", uint32(id.Version)}, Field{"backoff", m.slow.length.Seconds()})
	m.askToLead(&g, slowReason)
	delete(m.leaveAsked, id) // a later step-down must ask again
}
