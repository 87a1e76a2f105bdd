package consuming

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
// an ack calls the peers anyway (peer_settle.go), and continues the most advanced rotation.

// rotation is a position in an endless repetition of all possible ordinals. It only grows.
type rotation int64

// distance returns how many positions lie before the next one of broker o.
func (r rotation) distance(o topology.Ordinal) rotation {
	return (rotation(o) - r%token.MaxSize + token.MaxSize) % token.MaxSize
}

// maxTurnInterval is for how long after a turn a consumer at the tail may skip the next ones.
const maxTurnInterval = 100 * time.Millisecond

// takeTurn returns the broker to ask first, as an index for pollOne, and advances the rotation past
// it. It returns false if the poll should ask all brokers at once.
func (a *fanout) takeTurn(peers []topology.Ordinal) (turn int, ok bool) {
	ses, now := a.ses, a.px.cfg.Now()
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	waitsAtPeers := len(peers) > 0 && a.q.Wait > 0
	if waitsAtPeers && ses.atTail && now.Sub(ses.lastTurn) < maxTurnInterval {
		return 0, false
	}
	turn = len(peers)
	nearest := ses.rotation.distance(a.px.cluster.Self)
	for i, peer := range peers {
		if distance := ses.rotation.distance(peer); distance < nearest {
			turn = i
			nearest = distance
		}
	}
	ses.rotation += nearest + 1
	ses.lastTurn = now
	return turn, true
}

func (ses *session) currentRotation() rotation {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	return ses.rotation
}

// observeRotation continues a peer's rotation if that is further than this broker's.
func (ses *session) observeRotation(r rotation) {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	ses.rotation = max(ses.rotation, r)
}

// A response smaller than tailBytes that took longer than tailWait is a tail read.
const (
	tailBytes = 64 << 10
	tailWait  = 500 * time.Microsecond
)

// recordTail records whether the consumer is at the tail. If so, a poll that follows soon skips the
// attempt at a single broker, which would usually be empty.
func (a *fanout) recordTail(b *branch, took time.Duration) {
	bytes := b.remote.Len()
	if b.local {
		bytes = b.polled.body.Mark().Bytes
	}
	g := a.ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	a.ses.atTail = bytes < tailBytes && took > tailWait
}
