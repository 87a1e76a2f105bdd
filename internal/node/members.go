package node

import (
	"context"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/discovery"
	"github.com/skeinmq/skein/internal/discovery/kube"
	"github.com/skeinmq/skein/internal/ownership"
)

// sourceOf returns the source of the broker list, or nil if the list is static.
func sourceOf(cfg *conf.Settings, log zerolog.Logger) (discovery.Source, error) {
	switch {
	case cfg.BrokersFile != "":
		return &discovery.File{Path: cfg.BrokersFile, Logger: log}, nil
	case cfg.StatefulSet != "":
		return kube.New(kube.Config{StatefulSet: cfg.StatefulSet, Logger: log})
	}
	return nil, nil
}

// membership is the broker list, combined with the cluster size that peers report.
type membership struct {
	discovery.Discoverer
	dynamic *discovery.Members // the same list; nil if it is static
	owner   *ownership.Runner  // set by makeOwnership
	log     zerolog.Logger
}

// size returns the broker count of the highest known epoch, which may come from a peer if the local
// list is stale (R4).
func (m *membership) size() int {
	c := m.Cluster()
	if reported := m.owner.Self(); m.dynamic != nil && reported.Epoch > c.Epoch {
		return reported.Size
	}
	return c.Size()
}

// isRemoved reports whether this broker was removed from the cluster (O10).
func (m *membership) isRemoved() bool { return m.dynamic != nil && int(m.Self()) >= m.size() }

// isSingleNode reports whether this is the only broker of a static list.
func (m *membership) isSingleNode() bool { return m.dynamic == nil && m.Cluster().Size() == 1 }

// watch passes changes of the broker count to ownership (R4).
func (m *membership) watch(ctx context.Context) error {
	if m.dynamic == nil {
		<-ctx.Done()
		return nil
	}
	for epoch := int64(-1); ; {
		changed, c := m.dynamic.Changed(), m.Cluster()
		if c.Epoch != epoch {
			epoch = c.Epoch
			m.owner.Resize(c.Size(), epoch)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// defaultPartitions returns the partition count for a new topic that does not specify one.
func (n *node) defaultPartitions() int {
	if n.cfg.DefaultPartitions > 0 {
		return n.cfg.DefaultPartitions
	}
	return topology.DefaultPartitions(n.members.Cluster().Size())
}

func (m *membership) registerMetrics(registry prometheus.Registerer) {
	registry.MustRegister(
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "skein_cluster_brokers", Help: "Number of brokers in this broker's current broker list.",
		}, func() float64 { return float64(m.Cluster().Size()) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "skein_cluster_leaving", Help: "1 while this broker is decommissioning because it was removed from the broker list.",
		}, func() float64 {
			if m.isRemoved() {
				return 1
			}
			return 0
		}),
	)
}

const refreshTimeout = 3 * time.Second

// refresh rereads the broker list at shutdown. On a scale-down, Kubernetes may send SIGTERM
// before the watch delivers the new replica count.
func (m *membership) refresh(ctx context.Context) {
	if m.dynamic == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	if err := m.dynamic.Refresh(ctx); err != nil && !errors.Is(err, topology.ErrInvalid) { // zero replicas is a full stop, not a removal
		m.log.Warn().Err(err).Msg("cannot refresh the broker list; using the last known list")
	}
}
