//go:build integration

package sim

import (
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/health"
	"github.com/skeinmq/skein/internal/ownership"
)

// healthDriver drives a health.Monitor, as its Runner would.
type healthDriver struct {
	b          *broker
	monitor    *health.Monitor
	assessment health.Assessment
	probing    bool
	probeBegan time.Duration
	timing     map[topology.Ordinal]bool // a ping to that peer is being timed
}

func (b *broker) startHealth() {
	h := &healthDriver{b: b, monitor: health.NewMonitor(b.ordinal, failureTimeout), timing: map[topology.Ordinal]bool{}}
	b.health = h
	b.every(h.monitor.TickInterval(), h.tick)
	h.probe()
}

func (b *broker) withdrawn() bool { return b.up && b.health.assessment.Withdrawn }

func (h *healthDriver) probe() {
	b, s := h.b, h.b.s
	h.probing = true
	h.probeBegan = s.now
	s.after(b.diskDelay(), b.guard(func() {
		h.probing = false
		pause := h.monitor.Probed(b.now(), s.now-h.probeBegan)
		s.after(pause, b.guard(h.probe))
	}))
}

// timePing returns the function to call when a ping has ended. A real link has one ping in flight, and
// none while the peer is down, so the others are not timed.
func (h *healthDriver) timePing(o topology.Ordinal) (ended func()) {
	if h.timing[o] || !h.b.peers[o].up {
		return func() {}
	}
	h.timing[o] = true
	sent := h.b.s.now
	return func() {
		h.timing[o] = false
		h.monitor.Pinged(h.b.now(), o, h.b.s.now-sent)
	}
}

func (h *healthDriver) tick() {
	b, s := h.b, h.b.s
	var sample health.Sample
	if h.probing {
		sample.Probe = s.now - h.probeBegan
	}
	routes := b.knownRoutes()
	for i := range routes {
		g := &routes[i].Generation
		sample.Pairs = health.AppendPair(sample.Pairs, g, b.ordinal)
		if g.Leader == b.ordinal {
			sample.Leads++
		}
	}
	for _, o := range h.monitor.Tick(b.now(), sample) {
		h.exchange(o)
	}

	a := h.monitor.Assess()
	if a.Equal(h.assessment) {
		return
	}
	h.assessment = a
	s.tracef(b, "health: %+v", a)
	b.toOwner(ownership.Health{Impaired: a.Impaired, Excused: a.Excused, Unfit: a.Unfit, Sync: a.Sync, Patience: a.Patience})
	if a.Withdrawn {
		s.net.breakAll(b.ordinal) // network.open keeps it disconnected
	}
}

func (h *healthDriver) exchange(o topology.Ordinal) {
	b := h.b
	ours := h.monitor.Vitals()
	serve := func(to *broker, reply func(any)) {
		to.health.monitor.Reported(to.now(), b.ordinal, ours)
		reply(to.health.monitor.Vitals())
	}
	b.s.net.call(b, o, ours, 3*failureTimeout, serve, func(resp any, _ error) {
		if theirs, ok := resp.(health.Vitals); ok {
			h.monitor.Reported(b.now(), o, theirs)
		}
	})
}
