package proxy

import (
	"time"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A response holds the records of one leader. If a poll asked all leaders at once, the nearest one
// with records would always win. A poll therefore first asks a single broker, and the brokers take
// turns in the order of their ordinals.
//
// Behind a load balancer, each poll may arrive at another broker. With a separate rotation at each,
// the choice would be random, and a leader could be passed over for dozens of polls. A poll without
// an ack calls the peers anyway (settle.go), and continues the most advanced rotation.

// Rotation is a position in an endless repetition of all possible ordinals. It only grows.
type Rotation int64

// Distance returns how many positions lie before the next one of broker o.
func (r Rotation) Distance(o topology.Ordinal) Rotation {
	return (Rotation(o) - r%token.MaxSize + token.MaxSize) % token.MaxSize
}

// MaxTurnInterval is for how long after a turn a consumer at the tail may skip the next ones.
const MaxTurnInterval = 100 * time.Millisecond

// takeTurn returns the broker to ask first, as an index for pollOne, and advances the rotation past
// it. It returns false if the poll should ask all brokers at once.
func (f *fanout) takeTurn(peers []topology.Ordinal) (turn int, ok bool) {
	ses, now := f.ses, f.px.cfg.Now()
	ses.Group.Lock()
	defer ses.Group.Unlock()
	waitsAtPeers := len(peers) > 0 && f.q.Wait > 0
	if waitsAtPeers && ses.AtTail && now.Sub(ses.lastTurn) < MaxTurnInterval {
		return 0, false
	}
	turn = len(peers)
	nearest := ses.rotation.Distance(f.px.cfg.Cluster.Self)
	for i, peer := range peers {
		if distance := ses.rotation.Distance(peer); distance < nearest {
			turn = i
			nearest = distance
		}
	}
	ses.rotation += nearest + 1
	ses.lastTurn = now
	return turn, true
}

// CurrentRotation returns the position of the session's rotation at this broker.
func (ses *RoutedSession) CurrentRotation() Rotation {
	ses.Group.Lock()
	defer ses.Group.Unlock()
	return ses.rotation
}

// ObserveRotation continues a peer's rotation if that is further than this broker's.
func (ses *RoutedSession) ObserveRotation(r Rotation) {
	ses.Group.Lock()
	defer ses.Group.Unlock()
	ses.rotation = max(ses.rotation, r)
}

// A response smaller than tailBytes that took longer than tailWait is a tail read.
const (
	tailBytes = 64 << 10
	tailWait  = 500 * time.Microsecond
)

// recordTail records whether the consumer is at the tail. If so, a poll that follows soon skips the
// attempt at a single broker, which would usually be empty.
func (f *fanout) recordTail(b *branch, took time.Duration) {
	bytes := b.remote.Len()
	if b.local {
		bytes = b.polled.Body.Mark().Bytes
	}
	g := f.ses.Group
	g.Lock()
	defer g.Unlock()
	f.ses.AtTail = bytes < tailBytes && took > tailWait
}
