package groupmachine

import (
	"encoding/binary"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// consumerProtocol is the only protocol type whose metadata and assignments have a known encoding.
const consumerProtocol = "consumer"

// Subscription returns the topics in a member's metadata. ok is false if it is opaque.
func Subscription(protocolType string, metadata []byte) (topics []string, ok bool) {
	sub, ok := decodeSubscription(protocolType, metadata)
	return sub.topics, ok
}

type subscription struct {
	topics []string
	owned  []core.KafkaPartitions
}

func decodeSubscription(protocolType string, metadata []byte) (sub subscription, ok bool) {
	if protocolType != consumerProtocol || len(metadata) < 2 {
		return sub, false
	}
	// Some clients declare a version whose fields they omit. Each version is a prefix of the next.
	for version := min(versionOf(metadata), 1); version >= 0; version-- {
		var decoded kmsg.ConsumerMemberMetadata
		if decoded.ReadFrom(append([]byte{0, byte(version)}, metadata[2:]...)) != nil {
			continue
		}
		for _, t := range decoded.OwnedPartitions {
			if topology.CheckTopicName(t.Topic, true) == nil {
				sub.owned = append(sub.owned, core.KafkaPartitions{Topic: t.Topic, Partitions: t.Partitions})
			}
		}
		sub.topics = decoded.Topics
		return sub, true
	}
	return sub, false
}

// versionOf returns the version of a subscription, at most the latest one that is known.
func versionOf(metadata []byte) int16 {
	if len(metadata) < 2 {
		return 0
	}
	return int16(min(binary.BigEndian.Uint16(metadata), 3))
}

func encodeSubscription(topics []string) []byte {
	return (&kmsg.ConsumerMemberMetadata{Topics: topics}).AppendTo(nil)
}

// encodeAssignment uses the version of the member's subscription.
func encodeAssignment(metadata []byte, topics []core.KafkaPartitions) []byte {
	a := kmsg.ConsumerMemberAssignment{Version: versionOf(metadata)}
	for _, t := range topics {
		a.Topics = append(a.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: t.Topic, Partitions: t.Partitions})
	}
	return a.AppendTo(nil)
}

// decodeAssignment returns the partitions in an assignment. plain is false if it holds anything else.
func decodeAssignment(assignment []byte) (topics []core.KafkaPartitions, plain bool) {
	var decoded kmsg.ConsumerMemberAssignment
	if decoded.ReadFrom(assignment) != nil {
		return nil, len(assignment) == 0
	}
	for _, t := range decoded.Topics {
		if topology.CheckTopicName(t.Topic, true) == nil { // callers would hash a name of any length once per partition
			topics = append(topics, core.KafkaPartitions{Topic: t.Topic, Partitions: t.Partitions})
		}
	}
	return topics, len(decoded.UserData) == 0
}

// Assigned returns the partitions in a member's assignment, or nil if it is opaque.
func Assigned(protocolType string, assignment []byte) (partitions []Partition) {
	if protocolType != consumerProtocol {
		return nil
	}
	topics, _ := decodeAssignment(assignment)
	for _, t := range topics {
		for _, p := range t.Partitions {
			partitions = append(partitions, Partition{t.Topic, topology.Partition(p)})
		}
	}
	return partitions
}
