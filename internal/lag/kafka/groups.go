package kafka

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/lag"
	"github.com/twmb/franz-go/pkg/kadm"
)

// groups is what the cluster said of its groups. All but recent belongs to the goroutine that watches them.
type groups struct {
	missing   map[string]bool                      // told before, and lacking in the last list
	named     map[string]bool                      // told last
	described time.Time                            // when all were described last
	members   map[string][]lag.Member              // by group
	polled    map[string]map[string]map[int32]held // positions by group, topic and partition, while they are asked for
	ends      map[string][]int64                   // of partitions, as known at the last poll
	ids       map[string][16]byte                  // of the topics in polled

	mu     sync.Mutex      // guards recent
	recent map[string]bool // whose members the offsets topic told since the last look began, so that it knows better
}

// held is a position that a group keeps.
type held struct {
	offset int64
	since  time.Time // when we told it last
}

// watchGroups looks at the list of groups and their members on a timer, and at their positions where commits cannot be read.
func (w *watch) watchGroups(ctx context.Context) {
	for {
		next := w.GroupRefresh
		if sure := w.lookAtGroups(ctx); !sure || w.polling.Load() {
			next = min(next, w.OffsetRefresh)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(next):
		case <-w.nudge:
		}
	}
}

// lookAtGroups is false when the next look should not wait: brokers did not answer, or a group was missing for the first time.
func (w *watch) lookAtGroups(ctx context.Context) (sure bool) {
	bounded, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	g := &w.groups
	g.mu.Lock()
	g.recent = map[string]bool{}
	g.mu.Unlock()
	list, err := w.admin.ListGroups(bounded)
	if err == nil {
		sure = w.takeGroups(list)
	} else if shards, ok := errors.AsType[*kadm.ShardErrors](err); ctx.Err() == nil && (!ok || shards.AllFailed) {
		w.out.Observe(lag.Skipped{Reason: "groups", Count: 1})
		w.log.Debug().Err(err).Msg("cannot list groups")
		return false
	}
	w.describe(ctx, list)
	if w.polling.Load() {
		w.poll(ctx, list)
	}
	return sure
}

// takeGroups tells the whole list. A group that is missing for the first time stays in it until the next look, as its coordinator may be about to move.
func (w *watch) takeGroups(list kadm.ListedGroups) (sure bool) {
	g := &w.groups
	now, missing := make(map[string]bool, len(list)), map[string]bool{}
	for name := range list {
		now[name] = true
	}
	for name := range g.named {
		if !now[name] && !g.missing[name] {
			now[name], missing[name] = true, true
		}
	}
	g.named, g.missing = now, missing
	w.out.Observe(lag.Groups{Groups: slices.Collect(maps.Keys(now))})
	return len(missing) == 0
}

// stable is the state of a group whose members have their partitions.
const stable = "Stable"

// describe fetches the members of all groups every GroupRefresh. In between, it fetches only those
// that contradict their group's state.
func (w *watch) describe(ctx context.Context, list kadm.ListedGroups) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	g := &w.groups
	all := time.Since(g.described) >= w.GroupRefresh
	if all {
		g.described = time.Now()
	}
	var classic, consumer []string
	for name, l := range list {
		outdated := len(g.members[name]) > 0
		if l.State == stable { // members that were described during a rebalance have no partitions
			outdated = !slices.ContainsFunc(g.members[name], func(m lag.Member) bool { return len(m.Partitions) > 0 })
		}
		switch {
		case !all && !outdated:
		case strings.EqualFold(l.GroupType, "consumer"):
			consumer = append(consumer, name)
		case l.ProtocolType == "consumer" && (l.GroupType == "" || strings.EqualFold(l.GroupType, "classic")):
			classic = append(classic, name)
		}
	}
	if len(classic) > 0 {
		described, err := w.admin.DescribeGroups(ctx, classic...)
		if err != nil {
			w.log.Debug().Err(err).Msg("cannot describe some classic groups")
		}
		for name, d := range described {
			if d.Err != nil {
				continue
			}
			var members []lag.Member
			for _, m := range d.Members {
				one := lag.Member{ID: m.MemberID, ClientID: m.ClientID, Host: m.ClientHost}
				if a, ok := m.Assigned.AsConsumer(); ok {
					for _, t := range a.Topics {
						one.Partitions = append(one.Partitions, lag.TopicPartitions{Topic: t.Topic, Partitions: t.Partitions})
					}
				}
				members = append(members, one)
			}
			w.takeMembers(name, members, false)
		}
	}
	if len(consumer) > 0 {
		described, err := w.admin.DescribeConsumerGroups(ctx, consumer...)
		if err != nil {
			w.log.Debug().Err(err).Msg("cannot describe some KIP-848 groups")
		}
		for name, d := range described {
			if d.Err != nil {
				continue
			}
			var members []lag.Member
			for _, m := range d.Members {
				one := lag.Member{ID: m.MemberID, ClientID: m.ClientID, Host: m.ClientHost}
				for topic, partitions := range m.Assignment {
					of := lag.TopicPartitions{Topic: topic, Partitions: slices.Sorted(maps.Keys(partitions))}
					one.Partitions = append(one.Partitions, of)
				}
				members = append(members, one)
			}
			w.takeMembers(name, members, true)
		}
	}
}

// takeMembers tells the members of a group, unless the offsets topic has told newer ones meanwhile.
func (w *watch) takeMembers(group string, members []lag.Member, newProtocol bool) {
	g := &w.groups
	g.members[group] = members
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.recent[group] {
		return
	}
	if newProtocol {
		w.translator.know(group, members)
	}
	w.out.Observe(lag.Members{Group: group, Members: members})
}

// stillThere is after how many polls a position that does not move counts as a commit again. A group may take this long times the length of a
// window between two commits before it seems to stall.
const stillThere = 3

// poll asks for the positions of all groups. One that has moved is a commit, made at some time since the last poll: so it has no lag if it is past the end
// that was known then. One that has not moved is a commit too, now and then, while a member has the partition: that one is there and gets nowhere,
// which is another thing than a group that has stopped.
func (w *watch) poll(ctx context.Context, list kadm.ListedGroups) {
	g := &w.groups
	w.forgetOldTopics()
	w.lookAtEnds(ctx) // as of each poll: on a timer of their own they would be one round older by chance, and lag would seem to shrink
	ends := w.ends()
	defer func() { g.ends = ends }()
	var names []string
	for name, l := range list {
		if l.ProtocolType == "consumer" || l.ProtocolType == "" || strings.EqualFold(l.GroupType, "streams") {
			names = append(names, name)
		}
	}
	bounded, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	answers := w.admin.FetchManyOffsets(bounded, names...)
	at := time.Now()
	failed := 0
	for name, answer := range answers {
		if answer.Err != nil {
			failed++
			continue
		}
		before, now := g.polled[name], map[string]map[int32]held{}
		var commits []lag.Commit
		for topic, partitions := range answer.Fetched {
			now[topic] = map[int32]held{}
			for p, o := range partitions {
				was, known := before[topic][p]
				if known && (o.Err != nil || o.At == was.offset) {
					now[topic][p] = was
				}
				if o.Err != nil || o.At < 0 {
					continue
				}
				c := lag.Commit{Group: name, Topic: topic, Partition: p, Offset: o.At, Time: at, Order: pollOrder(at)}
				switch {
				case !known:
				case was.offset != o.At:
					if int(p) < len(g.ends[topic]) {
						c.End = max(g.ends[topic][p], o.At)
					}
				case at.Sub(was.since) < stillThere*w.OffsetRefresh || list[name].State != stable || !has(g.members[name], topic, p):
					continue
				}
				now[topic][p] = held{o.At, at}
				commits = append(commits, c)
			}
		}
		seen := []lag.Observation{lag.Commits{Commits: commits}}
		for topic, partitions := range before {
			for p := range partitions {
				if _, still := now[topic][p]; !still {
					seen = append(seen, lag.CommitGone{Group: name, Topic: topic, Partition: p})
				}
			}
		}
		g.polled[name] = now
		w.out.Observe(seen...)
	}
	for name := range g.polled {
		if !g.named[name] {
			delete(g.polled, name)
			delete(g.members, name)
		}
	}
	if failed > 0 {
		w.out.Observe(lag.Skipped{Reason: "positions", Count: failed})
	}
	if failed == 0 || failed < len(names) {
		w.ready(ctx)
	}
}

// forgetOldTopics forgets positions in topics that were made anew, so that the same position in the new one counts as a commit.
func (w *watch) forgetOldTopics() {
	g := &w.groups
	w.topics.mu.Lock()
	defer w.topics.mu.Unlock()
	for name, t := range w.topics.named {
		if id, known := g.ids[name]; known && id != t.ID {
			for _, topics := range g.polled {
				delete(topics, name)
			}
		}
		g.ids[name] = t.ID
	}
	maps.DeleteFunc(g.ids, func(name string, _ [16]byte) bool { return w.topics.named[name] == nil })
}

// ends are the ends of all partitions, as known now.
func (w *watch) ends() map[string][]int64 {
	w.topics.mu.Lock()
	defer w.topics.mu.Unlock()
	all := make(map[string][]int64, len(w.topics.named))
	for name, t := range w.topics.named {
		all[name] = slices.Clone(t.ends)
	}
	return all
}

// has reports whether a partition is assigned to one of members.
func has(members []lag.Member, topic string, partition int32) bool {
	matches := func(t lag.TopicPartitions) bool { return t.Topic == topic && slices.Contains(t.Partitions, partition) }
	return slices.ContainsFunc(members, func(m lag.Member) bool { return slices.ContainsFunc(m.Partitions, matches) })
}
