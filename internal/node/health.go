package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/health"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/ownership"
)

func (n *cluster) makeHealth() error {
	n.clockWatch = health.NewClock(health.ClockConfig{
		Now: n.options.WallClock,
		Ask: func(ctx context.Context, peer topology.Ordinal) (time.Time, error) {
			reading, err := n.readClock.At(ctx, peer, call.None{})
			return time.UnixMilli(reading.Now), err
		},
		Peers:      n.Live,
		Logger:     n.component("health"),
		Registerer: n.registry,
	})
	n.health = health.New(health.Config{
		Self:           n.members.Self(),
		FailureTimeout: n.cfg.FailureTimeout,
		Calls:          n.calls,
		Probe:          n.diskProbe(),
		DiskWait:       func() time.Duration { return max(n.owner.DiskWait(), n.replica.DiskWait(), n.diskReads.Oldest()) },
		Ranges: func() (pairs []health.Pair, leads int) {
			for _, route := range n.owner.Routes() {
				pairs = health.AppendPair(pairs, &route.Generation, n.members.Self())
				if route.Generation.Leader == n.members.Self() {
					leads++
				}
			}
			return pairs, leads
		},
		OnChange:   n.healthChanged,
		Logger:     n.component("health"),
		Registerer: n.registry,
	})
	return errors.Join(n.registry.Register(impairmentCollector{n}), n.registry.Register(failureCollector{n}))
}

func (n *cluster) healthChanged(a health.Assessment) {
	if a.Withdrawn {
		n.gossip.Withdraw(a.Impaired[n.members.Self()].Detail)
	} else {
		n.gossip.Rejoin()
	}
	n.fitness.setHealth(n.owner, ownership.Health{Impaired: a.Impaired, Excused: a.Excused, Unfit: a.Unfit, Sync: a.Sync, Patience: a.Patience})
}

// fitness passes this broker's health to ownership. It is also unfit while it makes its first connections.
type fitness struct {
	mu         sync.Mutex // held while ownership is notified, so that the latest state arrives last
	health     ownership.Health
	connecting bool
}

func (f *fitness) setHealth(owner *ownership.Runner, health ownership.Health) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.health = health
	f.notify(owner)
}

func (f *fitness) setConnecting(owner *ownership.Runner, connecting bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.connecting = connecting
	f.notify(owner)
}

func (f *fitness) notify(owner *ownership.Runner) {
	health := f.health
	health.Unfit = health.Unfit || f.connecting
	owner.SetHealth(health)
}

// impairments returns the impaired brokers among this one, its neighbors and the peers that have
// withdrawn (O22) or are disconnected for a broken path (O23). It does not block.
func (n *cluster) impairments() map[topology.Ordinal]topology.Impairment {
	found := map[topology.Ordinal]topology.Impairment{}
	maps.Copy(found, n.health.Assessment().Impaired)
	for _, fault := range n.gossip.PathFaults() {
		if !fault.Relayed {
			detail := fmt.Sprintf("it responds to pings, but broker %d cannot exchange large packets with its data port", n.members.Self())
			if fault.TLSError != "" {
				detail = fmt.Sprintf("broker %d cannot complete a TLS handshake with it: %s", n.members.Self(), fault.TLSError)
			}
			found[fault.Peer] = topology.Impairment{Cause: topology.CauseNetwork, Detail: detail}
		}
	}
	for o, detail := range n.gossip.WithdrawnPeers() {
		found[o] = topology.Impairment{Cause: topology.CauseDiskStalled, Detail: detail}
	}
	return found
}

// stalling returns this broker's stall if that has not made it impaired.
func (n *cluster) stalling() *topology.Impairment {
	if stall, excused := n.health.Assessment().Excused[n.members.Self()]; excused {
		return &stall
	}
	return nil
}

var impairedDesc = prometheus.NewDesc("skein_broker_impaired",
	"1 if this broker considers the broker with that ordinal impaired, by cause: disk-stalled, cpu, network, disk-slow. NaN while this broker stalls without a verdict.",
	[]string{"ordinal", "cause"}, nil)

// impairmentCollector exports every cause for this broker, and the current cause for an impaired peer.
type impairmentCollector struct{ n *cluster }

func (impairmentCollector) Describe(ch chan<- *prometheus.Desc) { ch <- impairedDesc }

func (c impairmentCollector) Collect(ch chan<- prometheus.Metric) {
	export := func(o topology.Ordinal, cause topology.ImpairmentCause, value float64) {
		ch <- prometheus.MustNewConstMetric(impairedDesc, prometheus.GaugeValue, value, strconv.Itoa(int(o)), string(cause))
	}
	found := c.n.impairments()
	for o, impairment := range found {
		export(o, impairment.Cause, 1)
	}
	self := c.n.members.Self()
	stalling := c.n.stalling()
	for _, cause := range topology.ImpairmentCauses {
		switch {
		case cause == found[self].Cause:
		case stalling != nil && cause == stalling.Cause:
			export(self, cause, math.NaN())
		default:
			export(self, cause, 0)
		}
	}
}
