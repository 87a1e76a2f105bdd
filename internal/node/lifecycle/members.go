// Package lifecycle holds the policies by which a broker joins, upgrades, restarts and leaves:
//
//   - Membership combines the broker list with the cluster size that peers report (R4).
//   - Levels raises the feature level on all brokers.
//   - Rollout keeps a rolling restart from taking down two replicas of a range.
//   - Decommissioner keeps a removed broker running until its data is elsewhere (O10).
//   - StopDeadline ends the shutdown of a pod that hangs.
//   - SurplusCopies and FormerReplicas free the logs of ranges that have moved (P6, P9).
//
// The exported fields of these types are their dependencies. All are required unless noted, and
// must not change once the broker serves.
package lifecycle

import (
	"context"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/discovery"
)

// Ownership is implemented by *ownership.Runner.
type Ownership interface {
	Self() topology.BrokerInfo
	Resize(size int, epoch int64)
	Changed() <-chan struct{}
	Generations() []topology.Generation
	Released() bool
}

// Membership is the broker list, combined with the cluster size that peers report.
type Membership struct {
	discovery.Discoverer
	Dynamic *discovery.Members // the same list; nil if it is static
	Owner   Ownership
	Logger  zerolog.Logger
}

// Size returns the broker count of the highest known epoch, which may come from a peer if the local
// list is stale (R4).
func (m *Membership) Size() int {
	c := m.Cluster()
	if reported := m.Owner.Self(); m.Dynamic != nil && reported.Epoch > c.Epoch {
		return reported.Size
	}
	return c.Size()
}

// IsRemoved reports whether this broker was removed from the cluster (O10).
func (m *Membership) IsRemoved() bool { return m.Dynamic != nil && int(m.Self()) >= m.Size() }

// Watch passes changes of the broker count to ownership (R4).
func (m *Membership) Watch(ctx context.Context) error {
	if m.Dynamic == nil {
		<-ctx.Done()
		return nil
	}
	for epoch := int64(-1); ; {
		changed, c := m.Dynamic.Changed(), m.Cluster()
		if c.Epoch != epoch {
			epoch = c.Epoch
			m.Owner.Resize(c.Size(), epoch)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// RegisterMetrics exports the broker count, and whether this broker is decommissioning.
func (m *Membership) RegisterMetrics(registry prometheus.Registerer) {
	with := metric.With(registry)
	with.GaugeFunc("skein_cluster_brokers", "Number of brokers in this broker's current broker list.", func() float64 { return float64(m.Cluster().Size()) })
	with.Flag("skein_cluster_leaving", "1 while this broker is decommissioning because it was removed from the broker list.", func() bool { return m.IsRemoved() })
}

const refreshTimeout = 3 * time.Second

// Refresh rereads the broker list at shutdown. On a scale-down, Kubernetes may send SIGTERM
// before the watch delivers the new replica count.
func (m *Membership) Refresh(ctx context.Context) {
	if m.Dynamic == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	if err := m.Dynamic.Refresh(ctx); err != nil && !errors.Is(err, topology.ErrInvalid) { // zero replicas is a full stop, not a removal
		m.Logger.Warn().Err(err).Msg("cannot refresh the broker list; using the last known list")
	}
}

// CheckCurrent returns nil unless the source or a peer may have a newer broker list than Cluster.
func (m *Membership) CheckCurrent(ctx context.Context) error {
	if m.Dynamic == nil {
		return nil
	}
	if m.Size() != m.Cluster().Size() {
		return errors.New("another broker has a newer broker list than the contacted one")
	}
	ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	return m.Dynamic.CheckCurrent(ctx)
}
