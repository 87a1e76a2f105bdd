package console

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/lag"
)

// LagSource reports the groups of one cluster. Statuses omit the topics that the caller in ctx may not
// describe, but access to the group itself is not checked.
type LagSource interface {
	Groups(ctx context.Context) ([]string, error) // with an error, some may be missing
	Group(ctx context.Context, group string) (lag.GroupStatus, bool)
	// Sampled may be one refresh behind. Lists must use it, because Group queries every broker.
	Sampled(ctx context.Context, groups []string) []lag.GroupStatus
	// History may include topics that Group omits.
	History(ctx context.Context, group string) lag.History
}

// Clusters returns the names of the monitored clusters.
func (r *request) Clusters() []string { return slices.Sorted(maps.Keys(r.Lag)) }

// Cluster returns the name of the selected cluster, by default the first.
func (r *request) Cluster() string { return cmp.Or(r.Get("cluster"), cmp.Or(r.Clusters()...)) }

// Outage reports whether the lag monitor lacks current data on the selected cluster.
func (r *request) Outage() bool {
	if r.Health == nil {
		return false
	}
	h := r.Health(r.Cluster())
	return !h.Up || !h.Ready
}

// lagOf returns a group's current lag. The status is lag.NotFound if the group is not monitored, or
// if its lag is unknown. The latter also gives an error.
func lagOf(r *request, group string) (g lag.GroupStatus, _ error) {
	if source := r.Lag[r.Cluster()]; source != nil {
		g, _ = source.Group(r.ctx, group)
	}
	err := g.CheckKnown()
	if err != nil {
		return lag.GroupStatus{Cluster: g.Cluster, Group: group}, err
	}
	return withWorstStatus(g), nil
}

// withWorstStatus replaces lag.Err with the more specific status of the worst partition.
func withWorstStatus(g lag.GroupStatus) lag.GroupStatus {
	for _, p := range g.Partitions {
		if p.Status > lag.OK {
			g.Status = max(g.Status, p.Status)
		}
	}
	return g
}

type groupRow struct {
	topology.GroupSummary
	Verdict lag.GroupStatus
	Letters letterCount // counted only if the monitor has seen any
}

func (g groupRow) Status() badge { return verdictOfReader(g.Verdict.Status, g.Queue) }

type groupsView struct {
	list[groupRow]
	Queues int // that match the search, and are listed in their own section
}

func showGroups(r *request) (any, error) {
	topic := r.Get("topic") // a topic's readers include its queues
	if topic != "" && r.Broker != nil {
		if _, err := describeTopic(r, topic); err != nil {
			return nil, err
		}
	}
	all, err := listGroups(r, topic)
	if err != nil && len(all) == 0 {
		return nil, err
	}
	var v groupsView
	var rows []groupRow
	for _, g := range all {
		readsTopic := topic == "" || slices.Contains(g.Topics, topic)
		isFound := r.matches(g.Name) || r.matches(g.Topics...)
		switch {
		case !readsTopic || !isFound:
		case g.Queue != nil && topic == "":
			v.Queues++
		default:
			rows = append(rows, groupRow{GroupSummary: g})
		}
	}
	if r.Get("sort") == "lag" {
		slices.SortStableFunc(rows, func(a, b groupRow) int { return cmp.Compare(b.Lag, a.Lag) })
	}
	v.list = paginate(r, rows)
	if source := r.Lag[r.Cluster()]; source != nil {
		addVerdicts(r.ctx, source, v.Rows)
	}
	if r.Broker != nil {
		addLetterCounts(r, v.Rows)
	}
	return v, err
}

func addLetterCounts(r *request, rows []groupRow) {
	letters, cancel := newLetterCounter(r)
	defer cancel()
	for i, row := range rows {
		switch {
		case row.Verdict.DeadLetters == 0:
		case row.Queue != nil:
			rows[i].Letters = letters.ofQueue(row.Name, row.Queue.DeadLetterTopic)
		default:
			rows[i].Letters = letters.ofGroup(row.Name)
		}
	}
}

func addVerdicts(ctx context.Context, source LagSource, rows []groupRow) {
	names := make([]string, len(rows))
	for i, row := range rows {
		names[i] = row.Name
	}
	for _, g := range source.Sampled(ctx, names) {
		i := slices.Index(names, g.Group)
		if i >= 0 && !g.Incomplete && !rows[i].Incomplete {
			rows[i].Verdict = withWorstStatus(g).WithUnknownLag()
		}
	}
	for i, row := range rows {
		if row.LagUnknown && row.Verdict.Status <= lag.OK { // the monitor may not hold the group
			rows[i].Verdict.Status = lag.Unknown
		}
	}
}

func listGroups(r *request, topic string) (all []topology.GroupSummary, _ error) {
	if r.Broker != nil {
		return r.Broker.GroupAdmin.ListGroups(r.ctx, r.Caller, topic)
	}
	source := r.Lag[r.Cluster()]
	if source == nil {
		return nil, fmt.Errorf("cluster %.100q %w", r.Cluster(), topology.ErrNotFound)
	}
	names, err := source.Groups(r.ctx)
	for _, name := range names {
		g, _ := source.Group(r.ctx, name)
		var topics []string
		for _, p := range g.Partitions {
			topics = append(topics, p.Topic)
		}
		all = append(all, topology.GroupSummary{
			Name: name, Members: g.Members, Lag: g.Lag, Topics: slices.Compact(topics),
			Incomplete: g.Incomplete, LagUnknown: g.WithUnknownLag().HasUnknownLag(),
		})
	}
	return all, err
}

func describeGroup(r *request) (topology.GroupDetail, error) {
	g, err := r.Broker.GroupAdmin.DescribeGroup(r.ctx, r.Caller, r.Group())
	if g.OmitsTopics && !slices.Contains(r.Warnings, omitsTopics) {
		r.warn(omitsTopics)
	}
	return g, err
}

const omitsTopics = "This page omits the topics that you may not describe."

// Scope completes a statement that there are no things of some kind, for a user whose lists are filtered.
func (r *request) Scope() string {
	if r.Guard == nil || r.Caller.Principal == core.Superuser {
		return ""
	}
	return " that you may see"
}

func showMembers(r *request) (any, error) {
	g, err := describeGroup(r)
	if err != nil {
		return nil, err
	}
	assigned := map[string][]topology.GroupPartition{}
	for _, p := range g.Partitions {
		assigned[p.Owner] = append(assigned[p.Owner], p)
	}
	return struct {
		List     list[topology.GroupMember]
		Assigned map[string][]topology.GroupPartition
		Kafka    *topology.KafkaGroupInfo
		Queue    bool
	}{paginate(r, g.Members), assigned, g.Kafka, g.Queue != nil}, nil
}
