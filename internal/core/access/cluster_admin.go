package access

import (
	"context"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

type clusterAdmin struct {
	g    *Guard
	next core.ClusterAdmin
}

// Readiness needs no permission, because probes have no credentials.
func (w clusterAdmin) Readiness(ctx context.Context, c core.Caller, caughtUp bool) []string {
	return w.next.Readiness(ctx, c, caughtUp)
}

func (w clusterAdmin) DescribeBroker(ctx context.Context, c core.Caller) (topology.Survey, error) {
	if err := w.g.Authorize(c, core.OpDescribe, core.ResourceCluster, ""); err != nil {
		return topology.Survey{}, err
	}
	return w.next.DescribeBroker(ctx, c)
}

func (w clusterAdmin) ListLogs(ctx context.Context, c core.Caller, after *topology.LogID, limit int, topics ...string) (topology.Holdings, error) {
	if err := w.g.Authorize(c, core.OpDescribe, core.ResourceCluster, ""); err != nil {
		return topology.Holdings{}, err
	}
	return w.next.ListLogs(ctx, c, after, limit, topics...)
}

func (w clusterAdmin) ChecksumLog(ctx context.Context, c core.Caller, log topology.LogID, from, to topology.Offset, maxBytes int) (topology.Sum, error) {
	if err := w.g.Authorize(c, core.OpDescribe, core.ResourceCluster, ""); err != nil {
		return topology.Sum{}, err
	}
	return w.next.ChecksumLog(ctx, c, log, from, to, maxBytes)
}

func (w clusterAdmin) Recover(ctx context.Context, c core.Caller, lost []topology.Replica, margin topology.Offset) (topology.Recovered, error) {
	if err := w.g.Authorize(c, core.OpAlter, core.ResourceCluster, ""); err != nil {
		return topology.Recovered{}, err
	}
	res, err := w.next.Recover(ctx, c, lost, margin)
	w.g.audit.changed(c, "recover-cluster", "", lost, err)
	return res, err
}

func (w clusterAdmin) Upgrade(ctx context.Context, c core.Caller) (topology.FeatureLevels, error) {
	if err := w.g.Authorize(c, core.OpAlter, core.ResourceCluster, ""); err != nil {
		return topology.FeatureLevels{}, err
	}
	res, err := w.next.Upgrade(ctx, c)
	w.g.audit.changed(c, "upgrade-cluster", "", nil, err)
	return res, err
}

func (w clusterAdmin) SetRepairRate(ctx context.Context, c core.Caller, bytesPerSecond int64) (topology.RepairRateChange, error) {
	if err := w.g.Authorize(c, core.OpAlter, core.ResourceCluster, ""); err != nil {
		return topology.RepairRateChange{}, err
	}
	res, err := w.next.SetRepairRate(ctx, c, bytesPerSecond)
	w.g.audit.changed(c, "set-repair-rate", "", bytesPerSecond, err)
	return res, err
}
