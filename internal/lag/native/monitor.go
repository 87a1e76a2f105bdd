package native

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"iter"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/lag"
	"github.com/skeinmq/skein/internal/topology"
)

// Standing is where a group stands on a partition that the broker leads which tells it.
type Standing struct {
	Group      string   `json:"g"`
	Topic      string   `json:"t"`
	TopicID    [16]byte `json:"i"`
	Partitions int32    `json:"n"` // of the topic
	Partition  int32    `json:"p"`
	Offset     int64    `json:"o"`
	Committed  int64    `json:"c"`           // ms since the epoch
	Reached    int64    `json:"r,omitempty"` // End when it was committed; 0 when not known
	CaughtUp   int64    `json:"u,omitempty"` // when a commit left nothing to read last, ms; 0 when not known
	Start      int64    `json:"s"`
	End        int64    `json:"e"`
	Bytes      int64    `json:"b,omitempty"` // from Offset to End
	Since      int64    `json:"w,omitempty"` // when the record at Offset was written, ms; 0 when there is none
	Member     string   `json:"m,omitempty"` // that owns the partition
	At         int64    `json:"a,omitempty"` // when this was so, by the clock that Committed is of, ms; 0 from brokers that do not tell
}

// Peers carries calls to the other brokers.
type Peers interface {
	Live() []topology.Ordinal // the others that are up
	Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error)
}

// Config tunes a Monitor.
type Config struct {
	Self    topology.Ordinal
	Peers   Peers                                                       // nil: this broker is the only one
	Look    func(ctx context.Context, group string) ([]Standing, error) // where a group stands on what this broker leads, or all unless it is named
	Settled func() bool                                                 // all partitions have a leader that is up; nil: always
	HasID   func(topic string, id [16]byte) bool                        // whether a topic still exists
	Refresh time.Duration                                               // between two looks; default 10s
	File    string                                                      // keeps the windows over a restart; empty: they are lost then
	State   lag.Config                                                  // Cluster is required
	Logger  zerolog.Logger

	PeersReadGob func() bool // whether all peers know callStandingsGob; nil means false
}

// Monitor judges groups. All methods may be called from any goroutine.
type Monitor struct {
	cfg   Config
	state *lag.State
	now   func() time.Time

	taking sync.Mutex // held while standings go into state, and until a question that brought them is answered

	mu    sync.Mutex
	heard map[string]*heard // by group
	saved int64
}

// heard is when a group was last told of, and the ids of its topics.
type heard struct {
	at     time.Time
	topics map[string][16]byte
}

// The calls between brokers. Bodies are JSON.
const (
	callStandings = "lag/standings" // []Standing → nothing
	callStands    = "lag/stands"    // name of a group → []Standing, on what is led there
	callWindows   = "lag/windows"   // name of a group → lag.GroupWindows, null when it is not held there
	callGroup     = "lag/group"     // name of a group → lag.GroupStatus
	callGroups    = "lag/groups"    // nothing → names of groups that are judged there
)

const (
	callTimeout  = 2 * time.Second
	saveInterval = time.Minute
	missed       = 3 // looks after which a group that nobody tells of is gone
)

// New checks cfg and takes the windows of an earlier run from the file.
func New(cfg Config) (*Monitor, error) {
	if cfg.Look == nil || cfg.HasID == nil {
		return nil, errors.New("native: Look and HasID are required")
	}
	cfg.Refresh = cmp.Or(cfg.Refresh, 10*time.Second)
	// Windows hold one commit for each look, however often somebody asks in between.
	cfg.State.MinDistance = cfg.Refresh * 3 / 4
	if cfg.State.Now == nil {
		cfg.State.Now = time.Now
	}
	state, err := lag.NewState(cfg.State)
	if err != nil {
		return nil, err
	}
	m := &Monitor{cfg: cfg, state: state, now: cfg.State.Now, heard: map[string]*heard{}}
	state.Observe(lag.Health{Up: true, Ready: true})
	if cfg.File != "" {
		b, err := os.ReadFile(cfg.File)
		if err == nil {
			err = state.Restore(b)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			cfg.Logger.Warn().Err(err).Msg("cannot restore lag snapshot; starting with empty windows")
		}
	}
	for _, g := range state.Groups() {
		m.heard[g] = &heard{at: m.now(), topics: map[string][16]byte{}}
	}
	m.saved = state.Changes()
	return m, nil
}

// Run looks and tells until ctx ends.
func (m *Monitor) Run(ctx context.Context) error {
	look := time.NewTicker(m.cfg.Refresh)
	defer look.Stop()
	save := time.NewTicker(saveInterval)
	defer save.Stop()
	for {
		select {
		case <-ctx.Done():
			m.save()
			return nil
		case <-save.C:
			m.save()
		case <-look.C:
			if err := m.look(ctx); err != nil && ctx.Err() == nil {
				m.cfg.Logger.Warn().Err(err).Msg("cannot sample group offsets; retrying")
			}
		}
	}
}

// save writes the windows if they have changed. A disk that is full costs only them.
func (m *Monitor) save() {
	changes := m.state.Changes()
	if m.cfg.File == "" || changes == m.saved {
		return
	}
	b, err := m.state.Snapshot()
	if err == nil {
		err = lag.WriteFile(m.cfg.File, b)
	}
	if err != nil {
		m.cfg.Logger.Warn().Err(err).Msg("cannot save lag snapshot")
		return
	}
	m.saved = changes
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
	all := slices.Clone(live)
	slices.SortFunc(all, func(a, b topology.Ordinal) int { return cmp.Or(cmp.Compare(rank(b), rank(a)), cmp.Compare(a, b)) })
	return all[:min(2, len(all))]
}

// live are the brokers that are up, this one among them.
func (m *Monitor) live() []topology.Ordinal {
	if m.cfg.Peers == nil {
		return []topology.Ordinal{m.cfg.Self}
	}
	return append(m.cfg.Peers.Live(), m.cfg.Self)
}

// look samples the groups on the partitions led here and reports each to its holders.
func (m *Monitor) look(ctx context.Context) error {
	list, err := m.cfg.Look(ctx, "")
	if err != nil {
		return err
	}
	m.forget()
	if len(list) == 0 {
		return nil
	}
	live := m.live()
	tell := map[topology.Ordinal][]Standing{}
	for group, standings := range byGroup(list) {
		for _, o := range m.holders(group, live) {
			if tell[o] == nil {
				tell[o] = make([]Standing, 0, min(len(list), 3*len(list)/len(live))) // two holders each, and some slack
			}
			tell[o] = append(tell[o], standings...)
		}
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	for to, part := range tell {
		if to == m.cfg.Self {
			m.take(ctx, part)
			continue
		}
		wg.Go(func() { m.send(ctx, to, part) })
	}
	return nil
}

func (m *Monitor) call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return m.cfg.Peers.Call(ctx, to, name, body)
}

// forget lets go what nobody has told of for a while, unless whoever could tell is away, and topics that are gone.
func (m *Monitor) forget() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.heard) == 0 || m.cfg.Settled != nil && !m.cfg.Settled() {
		return
	}
	for group, h := range m.heard {
		for topic, id := range h.topics {
			if !m.cfg.HasID(topic, id) {
				m.state.Forget(group, topic)
				delete(h.topics, topic)
			}
		}
		if m.now().Sub(h.at) > missed*m.cfg.Refresh {
			delete(m.heard, group)
			m.state.Observe(lag.GroupGone{Group: group})
		}
	}
}

// take applies the standings of a periodic refresh.
func (m *Monitor) take(ctx context.Context, list []Standing) {
	// Ends are compared with every group on their partitions, so they are observed only once.
	seen := []lag.Observation{m.endsOf("", list)}
	for group, standings := range byGroup(list) {
		m.meet(ctx, group, standings)
		seen = m.appendGroup(seen, group, standings)
	}
	m.taking.Lock()
	defer m.taking.Unlock()
	m.state.Observe(seen...)
}

// byGroup sorts list and yields the standings of each group.
func byGroup(list []Standing) iter.Seq2[string, []Standing] {
	slices.SortFunc(list, func(a, b Standing) int { return strings.Compare(a.Group, b.Group) })
	return func(yield func(string, []Standing) bool) {
		for from, to := 0, 0; from < len(list); from = to {
			for to < len(list) && list[to].Group == list[from].Group {
				to++
			}
			if !yield(list[from].Group, list[from:to]) {
				return
			}
		}
	}
}

// endsOf returns the highest end of each partition in list.
func (m *Monitor) endsOf(group string, list []Standing) lag.Ends {
	ends := map[lag.Place]lag.PartitionEnd{}
	for _, s := range list {
		if at := (lag.Place{Topic: s.Topic, Partition: s.Partition}); s.End >= ends[at].End {
			ends[at] = lag.PartitionEnd{Topic: s.Topic, Partition: s.Partition, Start: s.Start, End: s.End, Count: s.Partitions}
		}
	}
	return lag.Ends{At: m.now(), Group: group, Partitions: slices.Collect(maps.Values(ends))}
}

// meet notes that a group was told of. A new one brings its window from the brokers that held it before.
func (m *Monitor) meet(ctx context.Context, group string, list []Standing) {
	m.mu.Lock()
	h := m.heard[group]
	if isNew := h == nil || len(h.topics) == 0; isNew {
		m.mu.Unlock()
		m.adopt(ctx, group)
		m.mu.Lock()
	}
	if h = m.heard[group]; h == nil {
		h = &heard{topics: map[string][16]byte{}}
		m.heard[group] = h
	}
	h.at = m.now()
	for _, s := range list {
		if old, ok := h.topics[s.Topic]; ok && old != s.TopicID {
			m.state.Forget(group, s.Topic)
		}
		h.topics[s.Topic] = s.TopicID
	}
	m.mu.Unlock()
}

// appendGroup appends the commits, owners and backlogs of one group to seen.
func (m *Monitor) appendGroup(seen []lag.Observation, group string, list []Standing) []lag.Observation {
	now := m.now()
	commits := lag.Commits{Commits: make([]lag.Commit, 0, len(list))}
	owners := lag.Owners{Group: group, Owners: make([]lag.Owner, 0, len(list))}
	backlogs := lag.Backlogs{Backlogs: make([]lag.Backlog, 0, len(list))}
	for _, s := range list {
		owners.Owners = append(owners.Owners, lag.Owner{Topic: s.Topic, Partition: s.Partition, Member: s.Member})
		commits.Commits = append(commits.Commits, m.commitOf(&s, now))
		b := lag.Backlog{Group: group, Topic: s.Topic, Partition: s.Partition, Offset: s.Offset, Bytes: s.Bytes}
		if s.Since > 0 {
			b.Since = time.UnixMilli(s.Since)
		}
		backlogs.Backlogs = append(backlogs.Backlogs, b)
	}
	return append(seen, commits, owners, backlogs)
}

// commitOf is what a standing brings to the window: the last commit, with the end of the log at that moment.
func (m *Monitor) commitOf(s *Standing, now time.Time) lag.Commit {
	c := lag.Commit{
		Group: s.Group, Topic: s.Topic, Partition: s.Partition, Offset: s.Offset, Time: time.UnixMilli(s.Committed), Order: s.Committed, End: s.Reached,
	}
	if s.CaughtUp > 0 {
		c.CaughtUp = time.UnixMilli(s.CaughtUp)
	}
	at := cmp.Or(s.At, now.UnixMilli())
	if s.Member != "" && at-s.Committed >= m.cfg.Refresh.Milliseconds() {
		// A member that polls and stays where it is commits that again, in a way: it has not stopped.
		c.Time, c.Order, c.End = time.UnixMilli(at), at, s.End
	}
	return c
}

// adopt takes the window of a group from the brokers that held it before.
func (m *Monitor) adopt(ctx context.Context, group string) {
	if m.cfg.Peers == nil {
		return
	}
	body, err := json.Marshal(group)
	if err != nil {
		return
	}
	for _, peer := range m.cfg.Peers.Live() {
		answer, err := m.call(ctx, peer, callWindows, body)
		var w *lag.GroupWindows
		if err == nil && json.Unmarshal(answer, &w) == nil && w != nil {
			m.state.Adopt(*w)
		}
	}
}
