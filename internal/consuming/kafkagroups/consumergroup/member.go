package consumergroup

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Estimated memory of each kind of entry, without its variable-length fields.
const (
	memberOverhead    = 512
	nameOverhead      = 16
	topicOverhead     = 96
	partitionOverhead = 128 // in a target, in an assignment and in Group.owners
)

// Settings is the part of a member that its client chooses.
type Settings struct {
	ID               string        `json:"id"`
	InstanceID       string        `json:"instanceId,omitempty"`
	ClientID         string        `json:"clientId"`
	ClientHost       string        `json:"clientHost"`
	Rack             string        `json:"rack,omitempty"`
	RebalanceTimeout time.Duration `json:"rebalanceTimeout"`
	Assignor         string        `json:"assignor,omitempty"`
	Topics           []string      `json:"topics,omitempty"` // see TopicSet
	Regex            string        `json:"regex,omitempty"`
	Matched          []string      `json:"matched,omitempty"` // by Regex, among the topics that the member may describe
	Classic          *Classic      `json:"classic,omitempty"`
}

// Classic holds the further settings of a member of the classic protocol.
type Classic struct {
	SessionTimeout time.Duration        `json:"sessionTimeout"`
	Protocols      []core.KafkaProtocol `json:"protocols"`
}

// TopicSet returns the distinct valid topic names in order, or nil if there are none.
func TopicSet(names []string) []string {
	names = slices.DeleteFunc(slices.Sorted(slices.Values(names)), func(name string) bool { return topology.CheckTopicName(name, true) != nil })
	return append([]string(nil), slices.Compact(names)...)
}

func (s *Settings) subscribed() []string {
	if len(s.Matched) == 0 {
		return s.Topics
	}
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(s.Topics, s.Matched))))
}

func (s *Settings) sameSubscription(other *Settings) bool {
	return slices.Equal(s.Topics, other.Topics) && slices.Equal(s.Matched, other.Matched) &&
		s.Regex == other.Regex && cmp.Or(s.Assignor, Uniform) == cmp.Or(other.Assignor, Uniform)
}

// size counts free text as it is stored, which can be six times as long.
func (s *Settings) size() int {
	text, _ := json.Marshal(s.ID + s.InstanceID + s.ClientID + s.Rack + s.Regex)
	n := memberOverhead + len(text)
	for _, name := range slices.Concat(s.Topics, s.Matched) {
		n += nameOverhead + len(name)
	}
	if s.Classic != nil {
		for _, p := range s.Classic.Protocols {
			n += len(p.Name) + len(p.Metadata)
		}
	}
	return n
}

// Member is a member of a Group. Its exported fields are stored.
type Member struct {
	Settings
	Joined        int64 `json:"joined"` // Unix ms
	Epoch         int32 `json:"epoch"`
	PreviousEpoch int32 `json:"previousEpoch"`
	// ReportEpoch is the lowest epoch of a heartbeat that was certainly sent after the last grant.
	ReportEpoch int32  `json:"reportEpoch"`
	Away        bool   `json:"away,omitempty"` // a static member whose process has left
	Assigned    Grants `json:"assigned,omitempty"`
	Revoking    Grants `json:"revoking,omitempty"` // if there are any, Epoch is below the group's

	target    Grants // includes Assigned if Epoch is the group's
	lastSeen  time.Time
	deadline  time.Time // for revoking, or for a classic member's next join or sync; zero if none
	confirmed bool      // the member has reported exactly Assigned
	askReport bool      // a report that may have been outdated had none of Revoking

	// mayDescribe is the filter of its last heartbeat, or nil if this coordinator has had none.
	mayDescribe func(topic string) bool
}

type partition struct {
	topicID uuid.UUID
	index   int32
}

func (p partition) compare(q partition) int {
	return cmp.Or(bytes.Compare(p.topicID[:], q.topicID[:]), cmp.Compare(p.index, q.index))
}

type grant struct {
	partition
	epoch int32 // of the member when it got the partition
	topic string
}

// Grants is a set of partitions, sorted by topic id and index. It is never modified in place.
type Grants []grant

func (gs Grants) sorted() Grants {
	slices.SortFunc(gs, func(a, b grant) int { return a.compare(b.partition) })
	return gs
}

func (gs Grants) get(p partition) (grant, bool) {
	i, ok := slices.BinarySearchFunc(gs, p, grant.compare)
	if !ok {
		return grant{}, false
	}
	return gs[i], true
}

func (gs Grants) has(p partition) bool {
	_, ok := gs.get(p)
	return ok
}

// split returns the grants that are in other, and the rest.
func (gs Grants) split(other Grants) (in, out Grants) {
	for _, gr := range gs {
		if other.has(gr.partition) {
			in = append(in, gr)
		} else {
			out = append(out, gr)
		}
	}
	return in, out
}

// ByTopic lists the partitions of each topic. The result is never nil.
func (gs Grants) ByTopic() []core.KafkaPartitions {
	list := []core.KafkaPartitions{}
	for i, gr := range gs {
		if i == 0 || gr.topicID != gs[i-1].topicID {
			list = append(list, core.KafkaPartitions{TopicID: gr.topicID, Topic: gr.topic})
		}
		last := &list[len(list)-1]
		last.Partitions = append(last.Partitions, gr.index)
	}
	return list
}

// storedGrants is the encoding of the grants of one topic.
type storedGrants struct {
	Topic      string     `json:"topic"`
	TopicID    uuid.UUID  `json:"topicId"`
	Partitions [][2]int32 `json:"partitions"` // index and epoch
}

// MarshalJSON implements json.Marshaler.
func (gs Grants) MarshalJSON() ([]byte, error) {
	var topics []storedGrants
	for i, gr := range gs {
		if i == 0 || gr.topicID != gs[i-1].topicID {
			topics = append(topics, storedGrants{Topic: gr.topic, TopicID: gr.topicID})
		}
		last := &topics[len(topics)-1]
		last.Partitions = append(last.Partitions, [2]int32{gr.index, gr.epoch})
	}
	return json.Marshal(topics)
}

// UnmarshalJSON implements json.Unmarshaler.
func (gs *Grants) UnmarshalJSON(encoded []byte) error {
	var topics []storedGrants
	err := json.Unmarshal(encoded, &topics)
	for _, t := range topics {
		for _, p := range t.Partitions {
			*gs = append(*gs, grant{partition{t.TopicID, p[0]}, p[1], t.Topic})
		}
	}
	return err
}
