package kafka

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/lag"
	"github.com/twmb/franz-go/pkg/kgo"
)

// translator puts records of the offsets topic into the words of the monitor. Only the reader of that topic calls translate.
type translator struct {
	topic   func(id [16]byte) string // name of a topic, "" if it is not known
	current func(c Record) bool      // false for a commit to a topic that has been deleted and made again since
	orders  map[int32]int64          // the last order given, by partition of the offsets topic

	mu      sync.Mutex                       // guards members
	members map[string]map[string]lag.Member // of groups of the new protocol, whose records tell of one member at a time
}

// know takes the members of a group of the new protocol from elsewhere.
func (t *translator) know(group string, members []lag.Member) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.members, group)
	for _, m := range members {
		t.keep(group, m)
	}
}

func (t *translator) keep(group string, m lag.Member) {
	if t.members[group] == nil {
		t.members[group] = map[string]lag.Member{}
	}
	t.members[group][m.ID] = m
}

// translation is what some records mean, with counts of those that mean nothing to us.
type translation struct {
	seen    []lag.Observation
	commits int
	skipped map[error]int
	groups  map[string]bool // whose members are told
}

// translate reads consecutive records of one partition. live is false for those from before the start: the end of a group among them is told by the
// list of groups instead, as cleaning of the log may have put the record behind commits that still count.
func (t *translator) translate(partition int32, records []*kgo.Record, live bool) translation {
	t.mu.Lock()
	defer t.mu.Unlock()
	out := translation{skipped: map[error]int{}, groups: map[string]bool{}}
	var commits []lag.Commit
	say := func(o lag.Observation) {
		if len(commits) > 0 {
			out.seen = append(out.seen, lag.Commits{Commits: commits})
			commits = nil
		}
		if o != nil {
			out.seen = append(out.seen, o)
		}
	}
	gone := map[string]int{} // places of GroupGone
	changed := map[string]bool{}
	for _, record := range records {
		r, err := Decode(record.Key, record.Value)
		if err != nil {
			out.skipped[err]++
			continue
		}
		if i, ok := gone[r.Group]; ok && r.Kind != Committed && r.Kind != CommitRemoved && r.Kind != GroupRemoved {
			// The group is not gone: it went over to the other protocol, which Kafka writes in one batch.
			out.seen[i] = nil
			delete(gone, r.Group)
		}
		switch r.Kind {
		case Committed:
			out.commits++
			if t.current(r) {
				commits = append(commits, lag.Commit{
					Group: r.Group, Topic: r.Topic, Partition: r.Partition, Offset: r.Offset,
					Time: time.UnixMilli(r.Timestamp), Order: t.order(partition, record),
				})
			}
		case CommitRemoved:
			say(lag.CommitGone{Group: r.Group, Topic: r.Topic, Partition: r.Partition})
		case Joined:
			say(lag.Members{Group: r.Group, Members: r.Members})
			out.groups[r.Group] = true
		case GroupRemoved:
			delete(t.members, r.Group)
			delete(changed, r.Group)
			if live {
				say(lag.GroupGone{Group: r.Group})
				gone[r.Group] = len(out.seen) - 1
			} else {
				say(lag.Members{Group: r.Group})
			}
		case MemberLeft:
			delete(t.members[r.Group], r.Members[0].ID)
			changed[r.Group] = true
		case MemberJoined:
			m := r.Members[0]
			m.Partitions = t.members[r.Group][m.ID].Partitions
			t.keep(r.Group, m)
			changed[r.Group] = true
		case Assigned:
			m := t.members[r.Group][r.Members[0].ID]
			m.ID, m.Partitions = r.Members[0].ID, t.named(r.Assignment)
			if m.ClientID == "" && len(m.Partitions) == 0 {
				break // the rest of a member that has left
			}
			t.keep(r.Group, m)
			changed[r.Group] = true
		}
	}
	say(nil)
	for group := range changed {
		now := lag.Members{Group: group, Members: slices.Collect(maps.Values(t.members[group]))}
		out.seen = append(out.seen, now)
		out.groups[group] = true
	}
	out.seen = slices.DeleteFunc(out.seen, func(o lag.Observation) bool { return o == nil })
	return out
}

func (t *translator) named(assigned []AssignedTopic) []lag.TopicPartitions {
	var list []lag.TopicPartitions
	for _, a := range assigned {
		if name := t.topic(a.ID); name != "" {
			list = append(list, lag.TopicPartitions{Topic: name, Partitions: a.Partitions})
		}
	}
	return list
}

// order numbers commits by the time and place of their records, so that the numbers go on when positions are asked for instead (see pollOrder) and
// back, over restarts too. A clock that goes back does not turn the order around.
func (t *translator) order(partition int32, record *kgo.Record) int64 {
	n := max(pollOrder(record.Timestamp)|record.Offset&(1<<orderBits-1), t.orders[partition]+1)
	t.orders[partition] = n
	return n
}

const orderBits = 16

func pollOrder(at time.Time) int64 { return at.UnixMilli() << orderBits }
