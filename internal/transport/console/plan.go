package console

import (
	"cmp"
	"context"
	"math"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/upkeep"
)

// Peers queries other brokers on behalf of the caller in ctx.
type Peers interface {
	Survey(ctx context.Context, o topology.Ordinal) (topology.Survey, error)
	Logs(ctx context.Context, o topology.Ordinal) ([]topology.Holding, error)
}

type planView struct{ Plan *upkeep.Plan }

func showPlan(r *request) (any, error) {
	self, err := r.Broker.ClusterAdmin.DescribeBroker(r.ctx, r.Caller)
	if err != nil {
		return nil, err
	}
	if r.Get("change") == "" {
		return planView{}, nil
	}
	state, err := upkeep.Look(r.ctx, planSource{r, self})
	if err != nil {
		return planView{}, err
	}
	plan, err := planChange(r, state)
	if err != nil {
		return planView{}, err
	}
	return planView{&plan}, nil
}

func planChange(r *request, state upkeep.View) (plan upkeep.Plan, _ error) {
	switch r.Get("change") {
	case "scale":
		n, err := r.number("brokers", 32)
		if err != nil {
			return plan, err
		}
		if plan, err = upkeep.PlanScale(state, int(n)); err == nil {
			plan.EstimateTime(state, int(n), upkeep.DefaultCopyRate)
		}
		return plan, err
	case "restart":
		n, err := r.number("broker", 32)
		if err != nil {
			return plan, err
		}
		return upkeep.PlanRestart(state, topology.Ordinal(n))
	case "zone-loss":
		return upkeep.PlanZoneLoss(state, r.Get("zone"))
	}
	return plan, core.Invalid("change %.40q: must be scale, restart or zone-loss", r.Get("change"))
}

// planSource implements upkeep.ViewSource with the caller's permissions.
type planSource struct {
	*request
	self topology.Survey
}

func (s planSource) Overview(ctx context.Context) (topology.Overview, error) {
	c, err := s.Broker.Metadata.DescribeCluster(ctx, s.Caller)
	return topology.Overview{Size: c.Size, Epoch: c.Epoch, Waits: c.Waits, Ranges: c.Ranges, Brokers: c.Brokers, FeatureLevels: c.FeatureLevels}, err
}

func (s planSource) Survey(ctx context.Context, o topology.Ordinal) (topology.Survey, error) {
	if o == s.self.Ordinal {
		return s.self, nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout/4) // a hung broker counts as down
	defer cancel()
	return s.Peers.Survey(ctx, o)
}

func (s planSource) Holdings(ctx context.Context, o topology.Ordinal) ([]topology.Holding, error) {
	if o != s.self.Ordinal {
		return s.Peers.Logs(ctx, o)
	}
	all, err := s.Broker.ClusterAdmin.ListLogs(ctx, s.Caller, nil, math.MaxInt)
	return all.Logs, err
}

func (s planSource) GroupDetails(ctx context.Context) ([]topology.GroupDetail, error) {
	groups, groupsErr := s.Broker.GroupAdmin.ListGroups(ctx, s.Caller, "")
	topics, topicsErr := s.Broker.Metadata.ListTopics(ctx, s.Caller)
	return apiclient.EstimateAssignments(groups, topics), cmp.Or(groupsErr, topicsErr)
}
