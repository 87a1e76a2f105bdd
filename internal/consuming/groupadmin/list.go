package groupadmin

import (
	"context"
	"maps"
	"slices"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/committed"
)

// topicTotal sums up a group's offsets on those partitions of a topic that one broker leads. The
// group list is built from totals, because all offsets together are too large for a peer call.
type topicTotal struct {
	Group    string    `json:"group"`
	Topic    uuid.UUID `json:"topic"`
	Consumed int64     `json:"consumed"` // stored records below the offsets
}

func consumed(log committed.Bounds, at offsets.GroupOffset) int64 {
	margins := at.Topic.MarginsOf(at.Partition)
	return log.Lag(0, margins) - log.Lag(at.Offset, margins)
}

// Groups lists the groups that have members or committed offsets, sorted by name. If offsets cannot
// be read, it logs the error and lists the groups with members.
func (ad *Admin) Groups(ctx context.Context) []topology.GroupSummary {
	totals, err := ad.localTotals(ctx, nil)
	if err != nil {
		ad.cfg.Logger.Error().Err(err).Msg("failed to read committed offsets; listing only groups with members")
	} else {
		totals = append(totals, ad.peerTotals(ctx)...)
	}
	topics := map[uuid.UUID]topology.Topic{}
	for _, total := range totals {
		if t, ok := ad.cfg.Cluster.Topics.ByID(total.Topic); ok {
			topics[t.ID] = t
		}
	}
	type summary struct {
		topics  map[string]bool
		members int
		lag     int64
	}
	groups := map[string]*summary{}
	of := func(name string) *summary {
		if groups[name] == nil {
			groups[name] = &summary{topics: map[string]bool{}}
		}
		return groups[name]
	}
	ends := ad.logBounds(ctx, slices.Collect(maps.Values(topics)))
	sizes := map[uuid.UUID]int64{}
	for _, total := range totals {
		t, ok := topics[total.Topic]
		if !ok {
			continue
		}
		g := of(total.Group)
		if !g.topics[t.Name] { // partitions without an offset count from the log start
			g.topics[t.Name] = true
			g.lag += ends.records(t, sizes)
		}
		g.lag -= total.Consumed
	}
	for _, live := range ad.cfg.Members.Summaries() {
		g := of(live.Name)
		g.members = live.Members
		for _, name := range live.Topics {
			g.topics[name] = true
		}
	}
	list := make([]topology.GroupSummary, 0, len(groups))
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		g := groups[name]
		list = append(list, topology.GroupSummary{
			Name: name, Members: g.members, Topics: append([]string{}, slices.Sorted(maps.Keys(g.topics))...), Lag: max(0, g.lag),
		})
	}
	return list
}

func (ad *Admin) localTotals(ctx context.Context, _ *struct{}) (totals []topicTotal, _ error) {
	sums := map[topicTotal]int64{}
	err := ad.cfg.Store.Scan(ctx, "", false, func(part []offsets.GroupOffset) {
		log := part[0].Topic.Log(part[0].Partition)
		info := ad.cfg.Reads.Reader.EstimateBounds(ctx, log, ad.cfg.Cluster.Logs.Info(log))
		for _, p := range part {
			sums[topicTotal{Group: p.Group, Topic: p.Topic.ID}] += consumed(info, p)
		}
	})
	if err != nil {
		return nil, err
	}
	for total, sum := range sums {
		total.Consumed = sum
		totals = append(totals, total)
	}
	return totals, nil
}

// peerTotals omits unreachable peers. While two brokers both claim a partition, it counts twice.
func (ad *Admin) peerTotals(ctx context.Context) (totals []topicTotal) {
	if ad.cfg.Cluster.FeatureLevel() < topology.Level4 {
		return ad.totalsOf(ctx, ad.listPeerOffsets(ctx, ""))
	}
	for _, r := range ad.totals.AtLeaders(ctx, ad.cfg.Cluster.Peers.Live(), nil) {
		if totals = append(totals, r.Value...); r.Err != nil && ctx.Err() == nil {
			ad.cfg.Logger.Warn().Err(r.Err).Int("peer", int(r.Broker)).Msg("failed to fetch committed offsets from peer; group list is incomplete")
		}
	}
	return totals
}

// totalsOf converts offsets on partitions that peers lead.
func (ad *Admin) totalsOf(ctx context.Context, list []offsets.GroupOffset) (totals []topicTotal) {
	topics := map[uuid.UUID]topology.Topic{}
	for _, p := range list {
		topics[p.Topic.ID] = *p.Topic
	}
	ends := ad.logBounds(ctx, slices.Collect(maps.Values(topics)))
	for _, p := range list {
		totals = append(totals, topicTotal{p.Group, p.Topic.ID, consumed(ends.info(p.Topic.Log(p.Partition)), p)})
	}
	return totals
}
