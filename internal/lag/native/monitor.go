package native

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/lag"
)

// Standing is where a group stands on a partition that the broker leads which tells it.
type Standing struct {
	Group      string   `json:"g"`
	Topic      string   `json:"t"`
	TopicID    [16]byte `json:"i"`
	Partitions int32    `json:"n"` // of the topic
	Partition  int32    `json:"p"`
	Offset     int64    `json:"o"`           // lag.Unknown if Member has never committed on the partition
	Committed  int64    `json:"c"`           // ms since the epoch
	Reached    int64    `json:"r,omitempty"` // End when it was committed; 0 when not known
	CaughtUp   int64    `json:"u,omitempty"` // when a commit left nothing to read last, ms; 0 when not known
	Start      int64    `json:"s"`
	End        int64    `json:"e"`
	Bytes      int64    `json:"b,omitempty"` // from Offset to End
	Since      int64    `json:"w,omitempty"` // when the record at Offset was written, ms; 0 when there is none
	Member     string   `json:"m,omitempty"` // that owns the partition
	At         int64    `json:"a,omitempty"` // when this was so, by the clock that Committed is of, ms; 0 if unknown
	Owner      string   `json:"x,omitempty"` // the principal that the group belongs to, if known

	Margins  topology.Margins `json:"k,omitempty"` // of the partition
	Failures lag.Failures     `json:"f,omitzero"`  // of a native group

	Retention lag.Retention `json:"l,omitzero"`

	// Assumed means that the group has not committed on the partition.
	Assumed bool `json:"z,omitempty"`

	// Ordered means that partitions may wait for each other (T9).
	Ordered bool `json:"y,omitempty"`

	// Queue is set for a work queue, in place of the offsets and times.
	Queue *lag.QueueSample `json:"q,omitempty"`
}

// Peers carries calls to the other brokers.
type Peers interface {
	Live() []topology.Ordinal // the others that are up
	call.Transport
}

// Config tunes a Monitor.
type Config struct {
	Self    topology.Ordinal
	Peers   Peers                                // required, like HasID
	HasID   func(topic string, id [16]byte) bool // whether a topic still exists
	Refresh time.Duration                        // between two looks; default 10s
	File    string                               // keeps the windows over a restart; empty: they are lost then
	State   lag.Config                           // Cluster is required
	Logger  zerolog.Logger

	// These five are required.
	Ring call.Ring
	// Sample samples all groups in the ranges that this broker serves.
	Sample func(ctx context.Context, yield func(Standing)) error
	// Look samples one group in some of those ranges.
	Look func(ctx context.Context, group string, ranges call.Ranges, yield func(Standing)) error
	// Names yields the groups that a sample of some of those ranges would have. It may repeat them.
	Names func(ctx context.Context, ranges call.Ranges, yield func(group string)) error
	// TokenOf returns a partition's place on the ring, or false if its topic does not exist.
	TokenOf func(topic string, partition int32) (token.Token, bool)

	// WaitsAt is topology.Topic.WaitsAt. It is required if a Standing can be Ordered.
	WaitsAt func(topic string, p topology.Partition, at topology.Offset) topology.Waits

	MaxWindows int                   // group-partition pairs that this broker monitors; default 30,000
	Registerer prometheus.Registerer // optional
}

// Monitor judges groups. All methods may be called from any goroutine.
type Monitor struct {
	peerCalls
	cfg   Config
	state *lag.State
	now   func() time.Time

	rejections prometheus.Counter
	fullLog    zerolog.Logger

	taking sync.Mutex // held while standings go into state, and until a question that brought them is answered

	mu       sync.Mutex
	heard    map[string]*heard // by group
	windows  int               // of the monitored groups
	coverage coverage
}

const (
	callTimeout  = 2 * time.Second
	saveInterval = time.Minute
	missed       = 3 // looks after which a group that nobody tells of is gone
)

// New checks cfg and takes the windows of an earlier run from the file.
func New(cfg Config) (*Monitor, error) {
	cfg.Refresh = cmp.Or(cfg.Refresh, 10*time.Second)
	// Windows hold one commit for each look, however often somebody asks in between.
	cfg.State.MinDistance = cfg.Refresh * 3 / 4
	cfg.State.Limits.Refresh = cfg.Refresh
	// A broker sees which offsets still exist, so a group has a lag for as long as it has offsets.
	cfg.State.ExpireGroup = lag.Never
	cfg.State.ExpireTopic = lag.Never
	cfg.MaxWindows = cmp.Or(cfg.MaxWindows, 30_000)
	cfg.State.MaxPartitions = cfg.MaxWindows + cfg.MaxWindows/4 // bounds a restored snapshot
	if cfg.State.Now == nil {
		cfg.State.Now = time.Now
	}
	state, err := lag.NewState(cfg.State)
	if err != nil {
		return nil, err
	}
	m := &Monitor{cfg: cfg, state: state, now: cfg.State.Now, heard: map[string]*heard{}}
	m.peerCalls = newPeerCalls(m)
	m.fullLog = cfg.Logger.Sample(&zerolog.BurstSampler{Burst: 1, Period: 10 * time.Minute})
	m.rejections = fair.RegisterMetrics(cfg.Registerer, "lag_partitions", int64(cfg.MaxWindows), func() int64 {
		windows, _ := m.usage()
		return int64(windows)
	})
	metric.With(cfg.Registerer).GaugeFunc("skein_lag_unmonitored_groups", "Groups that this broker should monitor but leaves out, because of lag-max-partitions.", func() float64 {
		_, unmonitored := m.usage()
		return float64(unmonitored)
	})
	state.Observe(lag.Health{Up: true, Ready: true})
	if cfg.File != "" {
		if err := state.Load(cfg.File); err != nil {
			cfg.Logger.Warn().Err(err).Msg("cannot restore lag snapshot; starting with empty windows")
		}
	}
	for _, g := range state.Groups() {
		m.heard[g] = &heard{at: m.now(), topics: map[string]heardTopic{}, monitored: true}
	}
	return m, nil
}

// Run looks and tells until ctx ends.
func (m *Monitor) Run(ctx context.Context) error {
	look, save := time.Tick(m.cfg.Refresh), time.Tick(saveInterval)
	for {
		select {
		case <-ctx.Done():
			m.save()
			return nil
		case <-save:
			m.save()
		case <-look:
			if err := m.look(ctx); err != nil && ctx.Err() == nil {
				m.cfg.Logger.Warn().Err(err).Msg("cannot sample group offsets; retrying")
			}
		}
	}
}

// save writes the windows if they have changed. A disk that is full costs only them.
func (m *Monitor) save() {
	if m.cfg.File == "" {
		return
	}
	if err := m.state.Save(m.cfg.File); err != nil {
		m.cfg.Logger.Warn().Err(err).Msg("cannot save lag snapshot")
	}
}

// holders are the brokers that hold a group, the one that judges it first.
func (m *Monitor) holders(group string, live []topology.Ordinal) []topology.Ordinal {
	rank := func(o topology.Ordinal) uint64 {
		h := fnv.New64a()
		fmt.Fprintf(h, "%d/%s", o, group)
		x := h.Sum64() // FNV alone mixes the first bytes badly into the high ones
		x ^= x >> 33
		x *= 0xff51afd7ed558ccd
		return x ^ x>>33
	}
	all := slices.SortedFunc(slices.Values(live), func(a, b topology.Ordinal) int { return cmp.Or(cmp.Compare(rank(b), rank(a)), cmp.Compare(a, b)) })
	return all[:min(2, len(all))]
}

// live are the brokers that are up, this one among them.
func (m *Monitor) live() []topology.Ordinal { return append(m.cfg.Peers.Live(), m.cfg.Self) }

// look samples the groups on the partitions led here and reports each to its holders.
func (m *Monitor) look(ctx context.Context) error {
	r := reporter{m: m}
	err := m.cfg.Sample(ctx, func(s Standing) { r.add(ctx, s) })
	for to := range r.pending {
		r.flush(ctx, to)
	}
	m.checkCoverage(ctx)
	if err != nil {
		return err
	}
	m.forget()
	m.reselect()
	return nil
}

// forget drops the groups and topics that nobody has reported for a while. It drops nothing while a range
// is missing, or before the range's new leader has had a refresh to report.
func (m *Monitor) forget() {
	m.mu.Lock()
	defer m.mu.Unlock()
	// The ends of a topic outlast its last group, until a later observation drops them.
	if len(m.heard) == 0 && !m.state.HasTopics() {
		return
	}
	if len(m.coverage.outdated) > 0 {
		return
	}
	m.state.Observe(lag.RoundEnd{})
	for group, h := range m.heard {
		for topic, t := range h.topics {
			t.rounds++
			h.topics[topic] = t
			if t.rounds > lag.MissedRounds || !m.cfg.HasID(topic, t.id) {
				m.state.Forget(group, topic)
				m.setTopic(h, topic, heardTopic{})
			}
		}
		if m.now().Sub(h.at) > missed*m.cfg.Refresh {
			delete(m.heard, group)
			m.setMonitored(group, h, false)
		}
	}
}

// take applies the standings of a periodic refresh. It overwrites list.
func (m *Monitor) take(ctx context.Context, list []Standing) {
	groups := byGroup(list)
	seen := make([]lag.Observation, 1, 1+3*len(groups))
	unmonitored := map[string]bool{}
	for _, standings := range groups {
		group := standings[0].Group
		if m.meet(ctx, group, standings) {
			seen = m.appendGroup(seen, group, standings)
		} else {
			unmonitored[group] = true
		}
	}
	if len(unmonitored) > 0 {
		list = slices.DeleteFunc(list, func(s Standing) bool { return unmonitored[s.Group] })
	}
	// Ends are compared with every group on their partitions, so they are observed only once.
	seen[0] = m.endsOf("", list)
	m.taking.Lock()
	defer m.taking.Unlock()
	m.state.Observe(seen...)
}

// byGroup returns the standings of each group. Those of one topic are adjacent in list, so joining
// such runs copies far less than a sort would. The results may alias list.
func byGroup(list []Standing) (groups [][]Standing) {
	index := map[string]int{}
	for len(list) > 0 {
		name := list[0].Group
		n := 1
		for n < len(list) && list[n].Group == name {
			n++
		}
		run := slices.Clip(list[:n])
		list = list[n:]
		if i, found := index[name]; found {
			groups[i] = append(groups[i], run...)
			continue
		}
		index[name] = len(groups)
		groups = append(groups, run)
	}
	return groups
}

// endsOf returns the highest end of each partition in list.
func (m *Monitor) endsOf(group string, list []Standing) lag.Ends {
	ends := map[lag.Place]lag.PartitionEnd{}
	for _, s := range list {
		if at := (lag.Place{Topic: s.Topic, Partition: s.Partition}); s.Queue == nil && s.End >= ends[at].End {
			ends[at] = lag.PartitionEnd{Topic: s.Topic, Partition: s.Partition, Start: s.Start, End: s.End, Count: s.Partitions, Margins: s.Margins}
		}
	}
	return lag.Ends{At: m.now(), Group: group, Partitions: slices.Collect(maps.Values(ends))}
}

// appendGroup appends the commits, owners and backlogs of one group to seen.
func (m *Monitor) appendGroup(seen []lag.Observation, group string, list []Standing) []lag.Observation {
	now := m.now()
	commits := lag.Commits{Commits: make([]lag.Commit, 0, len(list))}
	owners := lag.Owners{Group: group, Owners: make([]lag.Owner, 0, len(list))}
	backlogs := lag.Backlogs{Backlogs: make([]lag.Backlog, 0, len(list))}
	for _, s := range list {
		if s.Queue != nil {
			sample := *s.Queue
			sample.WaitsFor = m.follows(&s)
			seen = append(seen, sample)
			continue
		}
		owner := lag.Owner{Topic: s.Topic, Partition: s.Partition, Member: s.Member, LagUnknown: s.Offset == lag.Unknown}
		owners.Owners = append(owners.Owners, owner)
		if owner.LagUnknown {
			continue
		}
		commits.Commits = append(commits.Commits, m.commitOf(&s, now))
		b := lag.Backlog{
			Group: group, Topic: s.Topic, Partition: s.Partition, Offset: s.Offset, Bytes: s.Bytes,
			Failures: s.Failures, Retention: s.Retention, Committed: s.Committed,
		}
		if s.Since > 0 {
			b.Since = time.UnixMilli(s.Since)
		}
		backlogs.Backlogs = append(backlogs.Backlogs, b)
	}
	return append(seen, commits, owners, backlogs)
}

// follows returns the records that precede the next one of a standing. They are not part of it,
// because every partition of a topic can follow every other.
func (m *Monitor) follows(s *Standing) topology.Waits {
	p := topology.Partition(s.Partition)
	switch {
	case !s.Ordered:
	case s.Queue != nil && s.Queue.Backlog > 0 && s.Margins.Count(s.Queue.FirstUnscanned(), s.Queue.End) > 0:
		return m.cfg.WaitsAt(s.Topic, p, s.Queue.FirstUnscanned())
	case s.Offset < s.End:
		return m.cfg.WaitsAt(s.Topic, p, topology.Offset(max(s.Offset, s.Start)))
	}
	return nil
}

// commitOf returns a standing's last commit, or repeats the offset of a member that has made no new one.
func (m *Monitor) commitOf(s *Standing, now time.Time) lag.Commit {
	c := lag.Commit{
		Group: s.Group, Topic: s.Topic, Partition: s.Partition, Offset: s.Offset, Time: time.UnixMilli(s.Committed), Order: s.Committed, End: s.Reached,
		Follows: m.follows(s), Assumed: s.Assumed,
	}
	if s.CaughtUp > 0 {
		c.CaughtUp = time.UnixMilli(s.CaughtUp)
	}
	at := cmp.Or(s.At, now.UnixMilli())
	if s.Member != "" && at-s.Committed >= m.cfg.Refresh.Milliseconds() {
		// Burrow's API hides a partition until its window is full. The verdict ignores such repeats.
		c.Time, c.Order, c.End = time.UnixMilli(at), at, s.End
	}
	return c
}

// adopt takes the window of a group from the brokers that held it before.
func (m *Monitor) adopt(ctx context.Context, group string) {
	for _, peer := range m.cfg.Peers.Live() {
		if w, _ := m.windowsCall.At(ctx, peer, group); w != nil {
			m.state.Adopt(*w)
		}
	}
}
