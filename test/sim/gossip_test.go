//go:build integration

package sim

import (
	"errors"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership"
)

const (
	pingEvery      = 250 * time.Millisecond
	failureTimeout = time.Second
)

// peer is what a broker's failure detector knows of another one. It is the twin of package interbroker: up means that a
// hello was exchanged and pings are answered.
type peer struct {
	up       bool
	info     topology.BrokerInfo
	lastPong time.Duration
	asOf     time.Duration // when the peer sent info
	conn     *conn         // that this broker dialed, for data
}

func (b *broker) startGossip() {
	b.peers = make([]*peer, len(b.s.brokers))
	for i := range b.peers {
		b.peers[i] = &peer{}
	}
	b.every(pingEvery, func() {
		for _, other := range b.s.brokers {
			if other != b {
				b.ping(other.ordinal)
			}
		}
	})
}

// hello asks a broker what it is; it is the ping too.
type hello struct{}

// refusal is the answer to a hello of a broker that may not take part.
type refusal struct{ text string }

// ping asks a peer for a sign of life, and looks whether the last one is too old.
func (b *broker) ping(o topology.Ordinal) {
	s, p := b.s, b.peers[o]
	timeout := failureTimeout + b.health.assessment.Patience
	if p.up && s.now-p.lastPong > timeout {
		b.lose(o)
	}
	self, sent := b.self(), map[topology.BrokerInfo]time.Duration{}
	ended := b.health.timePing(o)
	s.net.call(b, o, hello{}, timeout, func(to *broker, reply func(any)) {
		if err := to.admit(self); err != nil {
			reply(refusal{err.Error()})
			return
		}
		sent[to.self()] = s.now
		reply(to.self())
	}, func(resp any, err error) {
		ended()
		if r, ok := resp.(refusal); ok {
			s.tracef(b, "b%d: %s", o, r.text)
			b.ownerEvent(ownership.Rejected{Peer: o, Why: ownership.RejectionError(r.text)})
			return
		}
		switch info, ok := resp.(topology.BrokerInfo); {
		case err == errReset:
			b.lose(o)
		case !ok:
		case b.admit(info) != nil:
			b.lose(o)
		case info.Disk != p.info.Disk && sent[info] < p.asOf:
			// Pings overlap only here. A real link has one hello in flight, so it sees disks in order.
		default:
			p.asOf = sent[info]
			b.see(info)
		}
	})
}

func (b *broker) see(info topology.BrokerInfo) {
	p := b.peers[info.Ordinal]
	if p.up && p.info.Run != info.Run {
		b.lose(info.Ordinal)
	}
	p.lastPong = b.s.now
	if !p.up || p.info != info {
		p.up, p.info = true, info
		b.health.monitor.PeerUp(info.Ordinal, info.Run)
		b.ownerEvent(ownership.PeerSeen{Info: info})
	}
	if p.conn == nil {
		b.dial(info.Ordinal)
	}
}

func (b *broker) lose(o topology.Ordinal) {
	if p := b.peers[o]; p.up {
		p.up = false
		b.s.tracef(b, "loses b%d", o)
		b.health.monitor.PeerDown(o)
		b.ownerEvent(ownership.PeerDown{Ordinal: o})
	}
}

// drop closes what there is with a peer.
func (b *broker) drop(o topology.Ordinal) {
	b.lose(o)
	if c := b.peers[o].conn; c != nil {
		c.breakUp()
	}
}

// dial makes the data connection to a peer, if the network is open both ways.
func (b *broker) dial(o topology.Ordinal) {
	s, to := b.s, b.s.brokers[o]
	if !to.up || !s.net.open(b.ordinal, o) || !s.net.open(o, b.ordinal) {
		return
	}
	c := s.net.dial(b, to)
	b.peers[o].conn = c
	b.connected(c)
	s.after(s.net.delay(), func() {
		if c.alive(1) {
			to.whenAwake(func() {
				if !c.broken {
					to.connected(c)
				}
			})
		} else {
			c.breakUp()
		}
	})
}

// admit judges a peer by what it says of itself (O12).
func (b *broker) admit(info topology.BrokerInfo) error {
	err := b.owner.machine.Admit(info)
	if errors.Is(err, ownership.ErrRestoredCopy) && b.s.mutation == oldCopyTaken {
		return nil
	}
	return err
}

// refuses tells whether calls of a peer are not answered: its connection was refused.
func (b *broker) refuses(o *broker) bool { return b.admit(o.self()) != nil }
