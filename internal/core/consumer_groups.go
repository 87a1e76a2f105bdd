package core

import (
	"cmp"
	"time"

	"github.com/google/uuid"
)

// Errors of the consumer group protocol.
const (
	ErrFencedMember        KafkaGroupError = "the member must give up its partitions and join again"
	ErrStaleMember         KafkaGroupError = "the member has another epoch"
	ErrUnreleasedInstance  KafkaGroupError = "another member still uses the instance id"
	ErrUnsupportedAssignor KafkaGroupError = "unsupported assignor"
	ErrInvalidRegex        KafkaGroupError = "invalid regular expression"
	ErrHiddenTopic         KafkaGroupError = "the member may not describe a topic of its subscription"
	ErrReportRequired      KafkaGroupError = "the member must send all fields again"
	ErrLegacyCommit        KafkaGroupError = "a member of the consumer protocol needs OffsetCommit 9 or later"
)

// LeaveTemporarily is the epoch with which a static member leaves but keeps its partitions.
const LeaveTemporarily = -2

// ConsumerHeartbeat is the only request of a member of the consumer protocol (KIP-848).
type ConsumerHeartbeat struct {
	KafkaIdentity
	Group                string
	Epoch                int32 // 0 joins, and -1 or LeaveTemporarily leaves
	ClientID, ClientHost string

	// The following fields are unchanged if they are "", negative or nil.
	Rack, Assignor   string
	RebalanceTimeout time.Duration
	Topics           []string
	Regex            *string
	Owned            []KafkaPartitions

	// MayDescribe, unless it is nil, selects the topics that a regular expression can match.
	MayDescribe func(topic string) bool
}

// KafkaPartitions lists partitions of one topic.
type KafkaPartitions struct {
	TopicID    uuid.UUID
	Topic      string
	Partitions []int32
}

// ConsumerAssignment is the response to a ConsumerHeartbeat.
type ConsumerAssignment struct {
	MemberID          string
	Epoch             int32
	HeartbeatInterval time.Duration
	Partitions        []KafkaPartitions // nil if the member knows them
}

// ConsumerMember describes a member of a ConsumerGroup. Topics and Subscribed must not be modified.
type ConsumerMember struct {
	Epoch            int32
	Rack, Regex      string
	Topics           []string
	Subscribed       []string          // Topics, and those that Regex matches
	Assigned, Target []KafkaPartitions // Assigned includes those that it has yet to revoke
	Classic          bool              // it uses the classic protocol
}

// KafkaGroupConfig holds a group's settings for members of the consumer protocol. Zero selects
// Kafka's default.
type KafkaGroupConfig struct {
	SessionMS   int32 `json:"sessionMs,omitempty"`
	HeartbeatMS int32 `json:"heartbeatMs,omitempty"`
}

// SessionTimeout returns how long a member may go without a heartbeat.
func (c KafkaGroupConfig) SessionTimeout() time.Duration {
	return time.Duration(cmp.Or(c.SessionMS, 45_000)) * time.Millisecond
}

// HeartbeatInterval returns how often a member sends one.
func (c KafkaGroupConfig) HeartbeatInterval() time.Duration {
	return time.Duration(cmp.Or(c.HeartbeatMS, 5_000)) * time.Millisecond
}

// KafkaGroupConfigPatch changes the fields of a KafkaGroupConfig that are not nil.
type KafkaGroupConfigPatch struct {
	SessionMS    *int32 `json:"sessionMs,omitempty"`
	HeartbeatMS  *int32 `json:"heartbeatMs,omitempty"`
	ValidateOnly bool   `json:"validateOnly,omitempty"`
}

// Apply returns the changed config, or topology.ErrInvalid.
func (p KafkaGroupConfigPatch) Apply(c KafkaGroupConfig) (KafkaGroupConfig, error) {
	c = KafkaGroupConfig{*cmp.Or(p.SessionMS, &c.SessionMS), *cmp.Or(p.HeartbeatMS, &c.HeartbeatMS)}
	switch session, heartbeat := c.SessionTimeout(), c.HeartbeatInterval(); {
	case session < time.Second || session > 30*time.Minute:
		return c, Invalid("group config: the session timeout of %v must be from 1s to 30m", session)
	case heartbeat < 100*time.Millisecond || heartbeat >= session:
		return c, Invalid("group config: the heartbeat interval of %v must be at least 100ms and below the session timeout of %v", heartbeat, session)
	}
	return c, nil
}
