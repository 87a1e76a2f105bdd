package groupadmin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/committed"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// topicTotal sums up a group's offsets on those partitions of a topic that one broker leads. The
// group list is built from totals, because all offsets together are too large for a peer call.
type topicTotal struct {
	Group    string    `json:"group"`
	Topic    uuid.UUID `json:"topic"`
	Consumed int64     `json:"consumed"` // stored records below the offsets
}

// totalsRequest asks only for the totals of one topic. The response may have others too.
type totalsRequest struct {
	Topic uuid.UUID `json:"topic"`
}

func consumed(log committed.Bounds, at offsets.GroupOffset) int64 {
	margins := at.Topic.MarginsOf(at.Partition)
	return log.Lag(0, margins) - log.Lag(at.Offset, margins)
}

// Groups lists the groups that have members or committed offsets, sorted by name. It waits briefly for
// an election. If a range stays missing, it returns the groups that it has found together with
// core.ErrPartialList. Those that have a partition in that range are Incomplete.
func (ad *Admin) Groups(ctx context.Context) ([]topology.GroupSummary, error) {
	totals, missing, unread := ad.gatherTotals(ctx)
	topics := map[uuid.UUID]topology.Topic{}
	for _, total := range totals {
		if t, ok := ad.cfg.Cluster.Topics.ByID(total.Topic); ok {
			topics[t.ID] = t
		}
	}
	patience := electionWait
	if unread != nil {
		patience = 0 // it is used up
	}
	ends := ad.logBounds(ctx, slices.Collect(maps.Values(topics)), patience)
	missing = append(missing, ends.missing...)
	unread = cmp.Or(unread, ends.err)

	records := make(map[uuid.UUID]int64, len(topics))
	for id, t := range topics {
		records[id] = ends.records(&t)
	}
	groups := summaries{}
	for _, total := range totals {
		t, ok := topics[total.Topic]
		if !ok {
			continue
		}
		g := groups.of(total.Group)
		if !g.topics[t.Name] { // partitions without an offset count from the log start
			g.topics[t.Name] = true
			g.lag += records[t.ID]
		}
		g.lag -= total.Consumed
	}
	for _, live := range ad.cfg.Members.Summaries() {
		g := groups.of(live.Name)
		g.members = live.Members
		for _, name := range live.Topics {
			g.topics[name] = true
		}
	}
	list := groups.sorted()
	if unread == nil {
		return list, nil
	}
	ad.markIncomplete(list, missing)
	return list, fmt.Errorf("%w (%v)", core.ErrPartialList, unread)
}

// GroupsOf returns the names of the groups that subscribe to t or have offsets in it, possibly with
// repeats. With an error, some may be missing.
func (ad *Admin) GroupsOf(ctx context.Context, t topology.Topic) (names []string, _ error) {
	gathered := ad.totals.Confirmed().Gather(ctx, call.PartitionsOf(t), &totalsRequest{t.ID}, electionWait)
	for _, part := range gathered.Parts {
		for _, total := range part.Value {
			if total.Topic == t.ID {
				names = append(names, total.Group)
			}
		}
	}
	for _, live := range ad.cfg.Members.Summaries() {
		if slices.Contains(live.Topics, t.Name) {
			names = append(names, live.Name)
		}
	}
	return names, gathered.Err()
}

// summaries collects the data for Admin.Groups, by group.
type summaries map[string]*summary

type summary struct {
	topics  map[string]bool
	members int
	lag     int64
}

func (s summaries) of(group string) *summary {
	if s[group] == nil {
		s[group] = &summary{topics: map[string]bool{}}
	}
	return s[group]
}

func (s summaries) sorted() []topology.GroupSummary {
	list := make([]topology.GroupSummary, 0, len(s))
	for _, name := range slices.Sorted(maps.Keys(s)) {
		g := s[name]
		topics := append([]string{}, slices.Sorted(maps.Keys(g.topics))...)
		list = append(list, topology.GroupSummary{Name: name, Members: g.members, Topics: topics, Lag: max(0, g.lag)})
	}
	return list
}

// markIncomplete marks the groups that have a topic with a partition in the missing ranges.
func (ad *Admin) markIncomplete(list []topology.GroupSummary, missing call.Ranges) {
	affected := map[string]bool{}
	for _, t := range ad.cfg.Cluster.Topics.List() {
		affected[t.Name] = missing.HoldPartOf(&t)
	}
	for i := range list {
		list[i].Incomplete = slices.ContainsFunc(list[i].Topics, func(topic string) bool { return affected[topic] })
	}
}

func (ad *Admin) handleTotals(ctx context.Context, r *totalsRequest, ranges call.Ranges) (totals []topicTotal, err error) {
	sums := map[topicTotal]int64{}
	add := func(part []offsets.GroupOffset) {
		info := ad.ledBounds(ctx, part[0].Topic, part[0].Partition, false).bounds()
		for _, p := range part {
			sums[topicTotal{Group: p.Group, Topic: p.Topic.ID}] += consumed(info, p)
		}
	}
	if r == nil {
		err = ad.cfg.Store.Scan(ctx, "", ranges.Contains, add)
	} else if t, isKnown := ad.cfg.Cluster.Topics.ByID(r.Topic); isKnown {
		err = ad.cfg.Store.ScanTopics(ctx, map[uuid.UUID]topology.Topic{t.ID: t}, "", ranges.Contains, add)
	}
	if err != nil {
		return nil, err
	}
	for total, sum := range sums {
		total.Consumed = sum
		totals = append(totals, total)
	}
	return totals, nil
}

// gatherTotals returns the totals of the ranges that can be read, the other ranges, and their error.
func (ad *Admin) gatherTotals(ctx context.Context) (totals []topicTotal, missing call.Ranges, _ error) {
	gathered := ad.totals.Confirmed().Gather(ctx, call.All, nil, electionWait)
	for _, part := range gathered.Parts {
		totals = append(totals, part.Value...)
	}
	return totals, gathered.Missing, gathered.Err()
}
