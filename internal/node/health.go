package node

import (
	"maps"
	"path/filepath"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/vfs"
	"github.com/skeinmq/skein/internal/health"
	"github.com/skeinmq/skein/internal/ownership"
)

func (n *node) makeHealth() error {
	n.health = health.New(health.Config{
		Self:           n.members.Self(),
		FailureTimeout: n.cfg.FailureTimeout,
		Calls:          n.calls,
		Probe:          n.diskProbe(),
		DiskWait:       func() time.Duration { return max(n.owner.DiskWait(), n.replica.DiskWait()) },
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
	return n.registry.Register(impairmentCollector{n})
}

func (n *node) diskProbe() func() error {
	return health.FileProbe(vfs.OS{}, filepath.Join(n.cfg.DataDir, "probe"))
}

func (n *node) healthChanged(a health.Assessment) {
	if a.Withdrawn {
		n.gossip.Withdraw(a.Impaired[n.members.Self()].Detail)
	} else {
		n.gossip.Rejoin()
	}
	n.owner.SetHealth(ownership.Health{Impaired: a.Impaired, Unfit: a.Unfit, Sync: a.Sync, Patience: a.Patience})
}

// impairments returns the impaired brokers among this one, its neighbors and the peers that have
// withdrawn (O22). It does not block.
func (n *node) impairments() map[topology.Ordinal]topology.Impairment {
	found := map[topology.Ordinal]topology.Impairment{}
	maps.Copy(found, n.health.Assessment().Impaired)
	for o, detail := range n.gossip.WithdrawnPeers() {
		found[o] = topology.Impairment{Cause: topology.CauseDiskStalled, Detail: detail}
	}
	return found
}

var impairedDesc = prometheus.NewDesc("skein_broker_impaired",
	"1 if this broker considers the broker with that ordinal impaired, by cause: disk-stalled, cpu, network, disk-slow.",
	[]string{"ordinal", "cause"}, nil)

// impairmentCollector exports every cause for this broker, and the current cause for an impaired peer.
type impairmentCollector struct{ n *node }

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
	for _, cause := range topology.ImpairmentCauses {
		if cause != found[self].Cause {
			export(self, cause, 0)
		}
	}
}
