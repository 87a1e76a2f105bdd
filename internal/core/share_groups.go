package core

import (
	"context"
	"strconv"
)

// ShareGroups coordinates the members of Kafka's share groups (KIP-932). A share group is a queue, so
// its records, offsets and settings belong to QueueLeases and Queues. Operations on a group must reach
// its coordinator, as those of KafkaGroups do. A name that is no queue yields topology.ErrUnknownGroup.
type ShareGroups interface {
	// Heartbeat creates the queue when a member joins, and adds the topics of its subscription.
	Heartbeat(ctx context.Context, c Caller, r ShareHeartbeat) (ConsumerAssignment, error)
	// ListGroups returns the queues that this broker coordinates, without their members.
	ListGroups(ctx context.Context, c Caller) ([]KafkaGroup, error)
	// Describe sets KafkaMember.Consumer for every member.
	Describe(ctx context.Context, c Caller, group string) (KafkaGroup, error)

	// The following operations fail with ErrQueueInUse while the group has members. Those with a list
	// report the failure of a single entry in its Err field, and skip entries in which it is already set.

	// Delete deletes the queue with its settings.
	Delete(ctx context.Context, c Caller, group string) error
	// AlterOffsets restarts partitions at an offset. It creates the queue if necessary.
	AlterOffsets(ctx context.Context, c Caller, group string, offsets []KafkaOffset) error
	// DeleteOffsets removes topics from the queue. It uses only Topic and Err.
	DeleteOffsets(ctx context.Context, c Caller, group string, topics []KafkaOffset) error
}

// ShareGroup is the KafkaGroupType of a queue.
const ShareGroup KafkaGroupType = "share"

// ShareHeartbeat is the only request that a member of a share group sends to its coordinator.
type ShareHeartbeat struct {
	Group, MemberID      string
	Epoch                int32 // 0 joins, and -1 leaves
	ClientID, ClientHost string
	Rack                 string   // unchanged if empty
	Topics               []string // unchanged if nil

	// MayRead, unless it is nil, selects the topics that the heartbeat can add to the queue.
	MayRead func(topic string) bool
}

// Keys of topology.Queue.KafkaConfigs that take effect without a counterpart in the queue's settings.
const (
	ShareSessionConfig     = "share.session.timeout.ms"
	ShareHeartbeatConfig   = "share.heartbeat.interval.ms"
	ShareRenewConfig       = "share.renew.acknowledge.enable"
	ShareLetterTopicConfig = "errors.deadletterqueue.topic.name"
	ShareCopyRecordConfig  = "errors.deadletterqueue.copy.record.enable"
)

// ReasonRejected is the Settlement.Reason of a record that a member has rejected, in Kafka's words.
const ReasonRejected = "Offset rejected by client."

// ShareTimeouts returns the timeouts of the members of a queue with these KafkaConfigs.
func ShareTimeouts(configs map[string]string) KafkaGroupConfig {
	session, _ := strconv.ParseInt(configs[ShareSessionConfig], 10, 32) // 0 if it is not set
	heartbeat, _ := strconv.ParseInt(configs[ShareHeartbeatConfig], 10, 32)
	return KafkaGroupConfig{SessionMS: int32(session), HeartbeatMS: int32(heartbeat)}
}
