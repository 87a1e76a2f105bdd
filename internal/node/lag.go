package node

import (
	"context"
	"path/filepath"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/consuming"
	"github.com/skeinmq/skein/internal/consuming/groupadmin"
	"github.com/skeinmq/skein/internal/consuming/kafkagroups"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/skeinmq/skein/internal/lag/native"
	"github.com/skeinmq/skein/internal/lag/web"
	"github.com/skeinmq/skein/internal/ownership"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// makeLag creates the lag monitor for this cluster's consumer groups.
func (n *node) makeLag() (err error) {
	if n.cfg.LagRefresh == 0 {
		return nil
	}
	source := lagSource{store: n.store, consumers: n.consumers}
	if n.servesKafka() {
		source.kafka = n.kafkaGroups
	}
	cfg := native.Config{
		Self: n.members.Self(), Peers: cluster{n}, Look: source.standings, Settled: n.allLed, Refresh: n.cfg.LagRefresh,
		MaxWindows: n.cfg.LagMaxPartitions, Registerer: n.registry,
		HasID: func(topic string, id [16]byte) bool {
			t, ok := n.catalogue.ByID(uuid.UUID(id))
			return ok && t.Name == topic && t.State != topology.TopicDeleted
		},
		PeersReadGob: func() bool { return n.featureLevel() >= topology.Level3 },
		File:         filepath.Join(n.cfg.DataDir, "lag"), Logger: n.component("lag"),
		State: lag.Config{Cluster: n.cfg.LagCluster, Limits: lag.Limits{StopAfterLeast: n.cfg.LagStopLeast, StopAfterMost: n.cfg.LagStopMost}},
	}
	if n.lag, err = native.New(cfg); err != nil {
		return err
	}
	n.handleCalls(n.lag.Calls())
	collector := web.NewCollector(n.lag)
	collector.OmitPartitions = !n.cfg.LagPartitionMetrics
	return n.registry.Register(collector)
}

// runLag runs the monitor until ctx ends.
func (n *node) runLag(ctx context.Context) error {
	if n.lag == nil {
		<-ctx.Done()
		return nil
	}
	return n.lag.Run(ctx)
}

// registerLag adds the monitor's routes to r.
func (n *node) registerLag(r *httpd.Router) {
	if n.lag == nil {
		return
	}
	view := lagView{n}
	web.New(web.Config{
		Clusters: map[string]web.Cluster{n.cfg.LagCluster: view},
		Modules: map[string]map[string]any{"cluster": {n.cfg.LagCluster: map[string]any{
			"class-name": "skein", "servers": n.members.Cluster().Hosts, "offset-refresh": int(n.cfg.LagRefresh.Seconds()),
		}}},
	}).Register(r)
	web.RegisterGroup(r, listedLagView{view})
}

// allLed reports whether every range has a live leader, so that every committed offset is reported.
func (n *node) allLed() bool {
	return !slices.ContainsFunc(n.owner.Routes(), func(r ownership.Route) bool {
		leader := r.Generation.Leader
		return r.Sealed || leader != n.members.Self() && !n.gossip.IsHostUp(leader)
	})
}

// lagSource supplies the lag monitor with this broker's committed offsets.
type lagSource struct {
	store     *data.Store
	consumers *consuming.Service
	kafka     *kafkagroups.Coordinator // nil without a Kafka listener
}

// standings yields committed offsets and backlogs on the partitions led here, and those of the
// Kafka groups coordinated here. An empty group selects all groups.
func (l lagSource) standings(ctx context.Context, group string, yield func(native.Standing)) error {
	now := time.Now().UnixMilli() // taken first, so that any missed commit is newer
	backlogs := backlogs{}
	report := func(p groupadmin.Progress) {
		// A commit stores the high watermark, which includes markers and open transactions.
		reached := min(p.Reached, p.End)
		s := native.Standing{
			Group: p.Group, Topic: p.Topic.Name, TopicID: p.Topic.ID, Partitions: int32(p.Topic.Partitions), Partition: int32(p.Partition),
			Offset: int64(p.Offset), Committed: p.Committed, Reached: int64(reached), CaughtUp: p.CaughtUp,
			Start: int64(p.Start), End: int64(p.End), Member: p.Member, Owner: p.Owner, At: now,
			Margins: p.Topic.MarginsOf(p.Partition),
		}
		if next := s.Margins.Skip(p.Offset); next < p.End {
			s.Bytes, s.Since = backlogs.of(l.store, p.Topic.Log(p.Partition), next)
		}
		yield(s)
	}
	if err := l.consumers.Admin.Progress(ctx, group, report); err != nil {
		return err
	}
	l.kafkaProgress(ctx, group, report)
	return nil
}

// kafkaProgress yields the committed offsets of the Kafka groups that this broker coordinates.
// An empty group selects all. Unavailable groups are left to the next sample.
func (l lagSource) kafkaProgress(ctx context.Context, group string, yield func(groupadmin.Progress)) {
	if l.kafka == nil {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	patience := time.AfterFunc(time.Second, cancel) // for each page of groups
	defer patience.Stop()
	_ = l.kafka.Progress(ctx, group, func(g kafkagroups.Progress) {
		patience.Stop()
		defer patience.Reset(time.Second)
		for _, p := range g.Partitions {
			if c := p.Committed; c != nil {
				yield(groupadmin.Progress{
					Group: g.Name, Topic: *p.Topic, Partition: p.Partition, Member: p.Owner, Owner: g.Owner,
					Offset: c.Offset, Committed: c.Time, Reached: c.End, Start: p.Log.Start, End: p.Log.Visible,
				})
			}
		}
	})
}

// backlogs caches Store.Backlog, which reads the log, for groups at the same offset.
type backlogs map[logOffset]struct{ bytes, since int64 }

const maxCachedBacklogs = 1 << 15

type logOffset struct {
	log    topology.LogID
	offset topology.Offset
}

// of returns the bytes from offset on and the append time there, in Unix ms. If they are unknown it
// returns zeros, and the monitor estimates the age.
func (c backlogs) of(store *data.Store, log topology.LogID, offset topology.Offset) (bytes, since int64) {
	b, ok := c[logOffset{log, offset}]
	if !ok {
		if bytes, since, err := store.Backlog(log, offset); err == nil && !since.IsZero() {
			b.bytes, b.since = bytes, since.UnixMilli()
		}
		if len(c) == maxCachedBacklogs {
			clear(c)
		}
		c[logOffset{log, offset}] = b
	}
	return b.bytes, b.since
}

// lagView implements web.Cluster across all brokers.
type lagView struct{ n *node }

// visible returns the names that the caller may describe.
func (v lagView) visible(ctx context.Context, resource core.ResourceType, names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return v.hides(ctx, resource, name) })
}

func (v lagView) hides(ctx context.Context, resource core.ResourceType, name string) bool {
	return v.n.guard != nil && !v.n.guard.Authorizer.Permits(core.CallerFrom(ctx), core.OpDescribe, resource, name)
}

func (v lagView) Topics(ctx context.Context) []string {
	var names []string
	for _, t := range v.n.catalogue.List() {
		names = append(names, t.Name)
	}
	return v.visible(ctx, core.ResourceTopic, names)
}

func (v lagView) TopicEnds(ctx context.Context, name string) ([]int64, bool) {
	t, ok := v.n.catalogue.Lookup(name)
	if !ok {
		return nil, false
	}
	reported := v.n.consumers.Admin.Ends(ctx, t)
	ends := make([]int64, t.Partitions)
	for p := range ends {
		of := topology.Partition(p)
		ends[p] = int64(max(reported[of].HighWatermark, v.n.store.Info(t.Log(of)).HighWatermark))
	}
	return ends, true
}

func (v lagView) Groups(ctx context.Context) []string {
	return v.visible(ctx, core.ResourceGroup, v.n.lag.Groups(ctx))
}

func (v lagView) GroupsOf(ctx context.Context, topic string) []string {
	var names []string
	for _, g := range v.n.groupAdmin().Groups(ctx) {
		if slices.Contains(g.Topics, topic) {
			names = append(names, g.Name)
		}
	}
	return v.visible(ctx, core.ResourceGroup, names)
}

func (v lagView) Group(ctx context.Context, group string) (lag.GroupStatus, bool) {
	g, ok := v.n.lag.Group(ctx, group)
	g = v.withoutHiddenTopics(ctx, g)
	v.completeEnds(ctx, group, g.Partitions)
	return g, ok
}

// completeEnds takes from the group's description the ends that samples lack: those of partitions
// without a commit, and those after the markers and aborted records that the group has committed.
func (v lagView) completeEnds(ctx context.Context, group string, partitions []lag.PartitionStatus) {
	type key struct {
		topic     string
		partition int32
	}
	incomplete := map[key]*lag.PartitionStatus{}
	for i, p := range partitions {
		if last, ok := p.Committed(); !ok || last.Offset > p.LogEnd {
			incomplete[key{p.Topic, p.Partition}] = &partitions[i]
		}
	}
	if len(incomplete) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	detail, _ := v.n.groupAdmin().Group(ctx, group)
	for _, described := range detail.Partitions {
		if p := incomplete[key{described.Topic, int32(described.Partition)}]; p != nil {
			p.LogEnd = max(p.LogEnd, int64(described.End))
		}
	}
}

// listedLagView also reports the groups without commits, which Burrow's API treats as unknown.
type listedLagView struct{ lagView }

func (v listedLagView) Group(ctx context.Context, group string) (lag.GroupStatus, bool) {
	if g, ok := v.lagView.Group(ctx, group); ok {
		return g, true
	}
	detail, ok := v.n.groupAdmin().Group(ctx, group)
	g := lag.GroupStatus{Cluster: v.n.cfg.LagCluster, Group: group, Members: len(detail.Members), Partitions: []lag.PartitionStatus{}}
	for _, p := range detail.Partitions {
		ok = ok && p.Committed == nil // otherwise the monitor has missed the group, and its status is unknown
		g.Partitions = append(g.Partitions, lag.PartitionStatus{
			Topic: p.Topic, Partition: int32(p.Partition), Status: lag.OK, Member: p.Owner,
			LogStart: int64(p.Start), LogEnd: int64(p.End), Lag: p.Lag, Window: []lag.Slot{},
		})
	}
	lag.Summarize(&g, false)
	g = v.withoutHiddenTopics(ctx, g)
	g.Cause = "no committed offsets yet"
	return g, ok
}

func (v lagView) Sampled(ctx context.Context, groups []string) (list []lag.GroupStatus) {
	for _, g := range v.n.lag.Sampled(ctx, groups) {
		list = append(list, v.withoutHiddenTopics(ctx, g))
	}
	return list
}

func (v lagView) withoutHiddenTopics(ctx context.Context, g lag.GroupStatus) lag.GroupStatus {
	hidden := func(p lag.PartitionStatus) bool { return v.hides(ctx, core.ResourceTopic, p.Topic) }
	if slices.ContainsFunc(g.Partitions, hidden) {
		g = lag.GroupStatus{Cluster: g.Cluster, Group: g.Group, Unmonitored: g.Unmonitored, Partitions: slices.DeleteFunc(slices.Clone(g.Partitions), hidden)}
		members := map[string]bool{}
		for _, p := range g.Partitions {
			members[p.Member] = true
		}
		delete(members, "")
		g.Members = len(members)
		lag.Summarize(&g, false)
	}
	return g
}

func (v lagView) Forget(_ context.Context, group, topic string) { v.n.lag.Forget(group, topic) }

func (v lagView) Intervals() int { return v.n.lag.Intervals() }
