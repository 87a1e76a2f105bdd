//go:build integration

package sim

import (
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// impairments are the faults that leave a broker running.
type impairments struct {
	hungUntil time.Duration // no disk operation returns earlier
	syncDelay time.Duration // of every sync
	loss      float64       // share of the packets to and from its peers that is lost
}

// impair gives a broker one impairment for d.
func (b *broker) impair(cause topology.ImpairmentCause, d time.Duration) {
	s := b.s
	s.tracef(b, "IMPAIRED for %v: %s", d, cause)
	switch cause {
	case topology.CauseDiskStalled:
		b.hungUntil = s.now + d
	case topology.CauseDiskSlow:
		b.syncDelay = s.between(200*time.Millisecond, 800*time.Millisecond)
		s.after(d, func() { b.syncDelay = 0 })
	case topology.CauseNetwork:
		b.loss = 0.3
		s.after(d, func() { b.loss = 0 })
	case topology.CauseCPU:
		b.throttle(300*time.Millisecond, 300*time.Millisecond, s.now+d)
	}
}

// throttle lets the process run for 15 ms at a time, with pauses between the two bounds.
func (b *broker) throttle(shortest, longest, until time.Duration) {
	s := b.s
	if s.now >= until || s.calm {
		return
	}
	pause := s.between(shortest, longest)
	b.pause(pause)
	s.after(pause+15*time.Millisecond, func() { b.throttle(shortest, longest, until) })
}

// tcpStream is one direction of the gossip or the data connection between two brokers.
type tcpStream struct {
	from, to topology.Ordinal
	data     bool
}

// retransmission returns how long packet loss delays a message. As in TCP, the timeout doubles with each
// loss, and later messages wait behind the lost one. A connection is replaced before the fifth attempt.
func (n *network) retransmission(stream tcpStream) time.Duration {
	s := n.s
	loss := max(s.brokers[stream.from].loss, s.brokers[stream.to].loss)
	if loss == 0 {
		return 0
	}
	if until := n.blockedUntil[stream]; until > s.now {
		return until - s.now
	}
	var delay time.Duration
	for attempt := 0; attempt < 4 && s.chance(loss); attempt++ {
		delay += 200 * time.Millisecond << attempt
	}
	n.blockedUntil[stream] = s.now + delay
	return delay
}
