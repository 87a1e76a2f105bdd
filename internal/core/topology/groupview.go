package topology

import (
	"errors"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
)

// ErrUnknownGroup means that no member and no stored position of the group is known. HTTP 404.
var ErrUnknownGroup = errors.New("unknown group")

// GroupSummary is a consumer group in a list.
type GroupSummary struct {
	Name    string   `json:"name"`
	Members int      `json:"members"` // live ones
	Topics  []string `json:"topics"`  // that members registered for or positions are stored of, sorted
	Lag     int64    `json:"lag"`     // records not yet consumed, over all partitions with a position
	// Incomplete means that some of the group's partitions cannot be read, so Lag is unknown.
	Incomplete bool `json:"incomplete,omitempty"`
	// LagUnknown means that a partition has GroupPartition.LagUnknown, or that the caller may not
	// describe its topic. Lag covers only the others.
	LagUnknown bool `json:"lagUnknown,omitempty"`

	Kafka *KafkaGroupInfo `json:"kafka,omitempty"` // nil for a native group
	Queue *QueueSettings  `json:"queue,omitempty"` // set for a work queue
}

// GroupDetail is a consumer group with its members and where it stands on each partition.
type GroupDetail struct {
	Name       string           `json:"name"`
	Epoch      uint64           `json:"epoch"`   // grows with each change of the members; 0 when none was seen by this broker
	Members    []GroupMember    `json:"members"` // live ones, sorted by id
	Partitions []GroupPartition `json:"partitions"`
	Kafka      *KafkaGroupInfo  `json:"kafka,omitempty"` // nil for a native group
	Queue      *QueueSettings   `json:"queue,omitempty"` // set for a work queue
	// Incomplete means that the group may have offsets in further topics, which cannot be read.
	Incomplete bool `json:"incomplete,omitempty"`
	// OmitsTopics means that the group also reads topics that the caller may not describe.
	OmitsTopics bool `json:"omitsTopics,omitempty"`
}

// Summary returns the group's entry in a list.
func (d GroupDetail) Summary() GroupSummary {
	s := GroupSummary{Name: d.Name, Members: len(d.Members), Topics: []string{}, Incomplete: d.Incomplete, Kafka: d.Kafka, Queue: d.Queue}
	for _, p := range d.Partitions {
		s.Topics = append(s.Topics, p.Topic)
		s.Lag += p.Lag
		s.LagUnknown = s.LagUnknown || p.LagUnknown
	}
	for _, m := range d.Members {
		s.Topics = append(s.Topics, m.Topics...)
	}
	slices.Sort(s.Topics)
	s.Topics = slices.Clip(slices.Compact(s.Topics))
	return s
}

// GroupMember is a live member of a group.
type GroupMember struct {
	ID         string    `json:"id"`
	Topics     []string  `json:"topics"`     // sorted
	Registered time.Time `json:"registered"` // its first registration that still holds
	LastSeen   time.Time `json:"lastSeen"`   // its last request
	Partitions int       `json:"partitions"` // that it owns, over all topics

	// The remaining fields describe members of Kafka groups.
	Protocol   string `json:"protocol,omitempty"`   // "classic" or "consumer" (KIP-848)
	InstanceID string `json:"instanceId,omitempty"` // of a static member
	Pattern    string `json:"pattern,omitempty"`    // of a subscription that the broker resolves
	Away       bool   `json:"away,omitempty"`       // it has stopped, but keeps its partitions until its session expires
}

// GroupPartition is where a group stands on a partition.
type GroupPartition struct {
	Topic     string      `json:"topic"`
	Partition Partition   `json:"partition"`
	Token     token.Token `json:"token,string"`
	Committed *Offset     `json:"committed"` // first offset not consumed; nil when the group has no position here
	Start     Offset      `json:"start"`     // first offset that is still stored
	End       Offset      `json:"end"`       // high watermark: first offset that cannot be consumed yet
	Lag       int64       `json:"lag"`       // records from Committed (or Start, if that is higher) to End
	Retries   int         `json:"retries"`   // records that wait to be delivered again
	Owner     string      `json:"owner"`     // id of the member that is given this partition; "" when there is none
	Updated   *time.Time  `json:"updated"`   // when Committed was stored
	// LagUnknown means that a Kafka member holds the partition, which has records, and has never committed there.
	LagUnknown bool `json:"lagUnknown,omitempty"`
	DeadLetterStatus
	Queue *QueuePartition `json:"queue,omitempty"` // set for a work queue
	// WaitsFor names the records that the group must finish before this partition continues (T9).
	WaitsFor Waits `json:"waitsFor,omitempty"`
}

// DeadLetterStatus reports the dead letters of a group on one partition that could not be written.
type DeadLetterStatus struct {
	StuckDeadLetters int    `json:"stuckDeadLetters,omitempty"`
	DeadLetterError  string `json:"deadLetterError,omitempty"` // of the most recent attempt
}
