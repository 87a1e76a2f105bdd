package lagview

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/committed"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/skeinmq/skein/internal/lag/native"
	"github.com/skeinmq/skein/internal/metadata/topics"
	"github.com/skeinmq/skein/internal/transport/guard"
)

// electionWait is how long a request waits for a range that is missing.
const electionWait = 2 * time.Second

// moveWait is how long a request waits for a group's status, which needs all ranges at one moment.
// Scaling moves ranges in turn, and each new leader may wait for its predecessor's lease (P8).
const moveWait = 4 * time.Second

// View implements web.Cluster across all brokers. It hides the topics and groups that the caller in
// a context may not describe.
type View struct {
	Cluster string // its name in the routes
	Monitor *native.Monitor
	Catalog *topics.Catalogue
	Admin   Groups                                                                              // without access checks
	Ends    func(ctx context.Context, t topology.Topic) map[topology.Partition]committed.Report // from the leaders
	Guard   *guard.Guard                                                                        // nil if authentication is off

	// AwaitTopics returns an error while Catalog may lack topics, as after a start.
	AwaitTopics func(context.Context) error
}

// Groups is implemented by *groups.Directory.
type Groups interface {
	GroupsOf(ctx context.Context, topic string) ([]string, error)
	DescribeGroup(ctx context.Context, c core.Caller, name string) (topology.GroupDetail, error)
}

// visible returns the names that the caller may describe.
func (v View) visible(ctx context.Context, resource core.ResourceType, names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return v.hides(ctx, resource, name) })
}

func (v View) hides(ctx context.Context, resource core.ResourceType, name string) bool {
	return v.Guard != nil && !v.Guard.Authorizer.Permits(core.CallerFrom(ctx), core.OpDescribe, resource, name)
}

// Topics returns the names of the topics. With an error, some may be missing.
func (v View) Topics(ctx context.Context) ([]string, error) {
	err := v.AwaitTopics(ctx)
	var names []string
	for _, t := range v.Catalog.List() {
		names = append(names, t.Name)
	}
	return v.visible(ctx, core.ResourceTopic, names), err
}

// TopicEnds returns the high watermark of each partition, or an error if one of them is unknown.
func (v View) TopicEnds(ctx context.Context, name string) ([]int64, error) {
	t, ok := v.Catalog.Lookup(name)
	if !ok {
		err := v.AwaitTopics(ctx)
		if t, ok = v.Catalog.Lookup(name); !ok {
			return nil, cmp.Or(err, topology.ErrUnknownTopic)
		}
	}
	ends := make([]int64, t.Partitions)
	err := call.Retry(ctx, call.Read, electionWait, func(bool) error {
		reported := v.Ends(ctx, t)
		for p := range topology.Partition(t.Partitions) {
			report, known := reported[p]
			if !known {
				return fmt.Errorf("%w: no leader serves %s/%d", topology.ErrUnavailable, name, p)
			}
			ends[p] = int64(report.HighWatermark)
		}
		return nil
	})
	return ends, err
}

// Groups returns the names of the monitored groups. With an error, some may be missing.
func (v View) Groups(ctx context.Context) ([]string, error) {
	names, err := v.Monitor.Groups(ctx)
	return v.visible(ctx, core.ResourceGroup, names), err
}

// GroupsOf returns the names of the groups that consume a topic. With an error, some may be missing.
func (v View) GroupsOf(ctx context.Context, topic string) ([]string, error) {
	names, err := v.Admin.GroupsOf(ctx, topic)
	return v.visible(ctx, core.ResourceGroup, names), err
}

// Group returns the status of a group that has committed offsets. It waits briefly while that is unknown.
func (v View) Group(ctx context.Context, group string) (lag.GroupStatus, bool) {
	deadline := time.Now().Add(moveWait)
	for pause := 25 * time.Millisecond; ; pause = min(2*pause, 400*time.Millisecond) {
		g, ok := v.Monitor.Group(ctx, group)
		g = v.withoutHiddenTopics(ctx, g)
		if g.CheckKnown() == nil {
			v.completeEnds(ctx, group, g.Partitions)
		}
		isFinal := g.CheckKnown() == nil || time.Until(deadline) < pause
		if isFinal || !wait.Sleep(ctx, pause) {
			return g, ok
		}
	}
}

// completeEnds takes from the group's description the ends that samples lack: those of partitions
// without a commit, and those after the markers and aborted records that the group has committed.
func (v View) completeEnds(ctx context.Context, group string, partitions []lag.PartitionStatus) {
	type key struct {
		topic     string
		partition int32
	}
	incomplete := map[key]*lag.PartitionStatus{}
	for i, p := range partitions {
		if last, ok := p.Committed(); p.Queue == nil && (!ok || last.Offset > p.LogEnd) {
			incomplete[key{p.Topic, p.Partition}] = &partitions[i]
		}
	}
	if len(incomplete) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	detail, err := v.Admin.DescribeGroup(ctx, core.Caller{}, group)
	if errors.Is(err, topology.ErrUnavailable) {
		for _, p := range incomplete {
			p.Unknown = true
		}
	}
	for _, described := range detail.Partitions {
		if p := incomplete[key{described.Topic, int32(described.Partition)}]; p != nil {
			p.LogEnd = max(p.LogEnd, int64(described.End))
		}
	}
}

// ListedView also reports the groups without commits, which Burrow's API treats as unknown.
type ListedView struct{ View }

// Group returns the status of any group that exists.
func (v ListedView) Group(ctx context.Context, group string) (lag.GroupStatus, bool) {
	sampled, ok := v.View.Group(ctx, group)
	if ok {
		return sampled, true
	}
	detail, err := v.Admin.DescribeGroup(ctx, core.Caller{}, group)
	if err != nil {
		sampled.Incomplete = !errors.Is(err, topology.ErrUnknownGroup)
		return sampled, false
	}
	if slices.ContainsFunc(detail.Partitions, func(p topology.GroupPartition) bool { return p.Committed != nil }) {
		return sampled, false // the monitor has missed the group
	}
	g := lag.GroupStatus{Cluster: v.Cluster, Group: group, Members: len(detail.Members), Partitions: []lag.PartitionStatus{}}
	for _, p := range detail.Partitions {
		g.Partitions = append(g.Partitions, lag.PartitionStatus{
			Topic: p.Topic, Partition: int32(p.Partition), Status: lag.OK, Member: p.Owner,
			LogStart: int64(p.Start), LogEnd: int64(p.End), Lag: p.Lag, Window: []lag.Slot{},
		})
	}
	lag.Summarize(&g, false)
	g.Cause = "no committed offsets yet"
	if lag.HasLeftNoTrace(detail.Summary()) {
		g.Status = lag.Unknown
		g.Cause = "lag unknown: the members have left without a commit"
	}
	g.Incomplete = detail.Incomplete
	return v.withoutHiddenTopics(ctx, g), true
}

// Sampled returns the status of groups as of the latest sample.
func (v View) Sampled(ctx context.Context, groups []string) (list []lag.GroupStatus) {
	for _, g := range v.Monitor.Sampled(ctx, groups) {
		list = append(list, v.withoutHiddenTopics(ctx, g))
	}
	return list
}

// withoutHiddenTopics never reports OK for a part of a group, because the trouble may be in the rest.
func (v View) withoutHiddenTopics(ctx context.Context, g lag.GroupStatus) lag.GroupStatus {
	hidden := func(p lag.PartitionStatus) bool { return v.hides(ctx, core.ResourceTopic, p.Topic) }
	if !slices.ContainsFunc(g.Partitions, hidden) {
		return g
	}
	g = lag.GroupStatus{
		Cluster: g.Cluster, Group: g.Group, Members: g.Members, Unmonitored: g.Unmonitored, Incomplete: g.Incomplete,
		OmitsTopics: true, Partitions: slices.DeleteFunc(slices.Clone(g.Partitions), hidden),
	}
	lag.Summarize(&g, false)
	if g.Status == lag.OK {
		g.Status = lag.Unknown
		g.Cause = "it reads a topic that you may not describe"
	}
	return g
}

// Forget drops the windows of a group, or of one of its topics.
func (v View) Forget(_ context.Context, group, topic string) { v.Monitor.Forget(group, topic) }

// Intervals returns the number of commits in a window.
func (v View) Intervals() int { return v.Monitor.Intervals() }

// History includes hidden topics. The console charts only those that are in the group's status.
func (v View) History(ctx context.Context, group string) lag.History {
	return v.Monitor.History(ctx, group)
}
