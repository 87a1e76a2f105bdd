package classic

import (
	"github.com/skeinmq/skein/internal/topology"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// consumerProtocol is the only protocol type whose metadata and assignments have a known encoding.
const consumerProtocol = "consumer"

// Subscription returns the topics in a member's metadata. ok is false if it is opaque.
func Subscription(protocolType string, metadata []byte) (topics []string, ok bool) {
	if protocolType != consumerProtocol || len(metadata) < 2 {
		return nil, false
	}
	// Some clients declare a version whose fields they omit. Version 0 is a prefix of all others.
	var decoded kmsg.ConsumerMemberMetadata
	if decoded.ReadFrom(append([]byte{0, 0}, metadata[2:]...)) != nil {
		return nil, false
	}
	return decoded.Topics, true
}

// Assigned returns the partitions in a member's assignment, or nil if it is opaque.
func Assigned(protocolType string, assignment []byte) (partitions []Partition) {
	var decoded kmsg.ConsumerMemberAssignment
	if protocolType != consumerProtocol || decoded.ReadFrom(assignment) != nil {
		return nil
	}
	for _, t := range decoded.Topics {
		if topology.CheckTopicName(t.Topic, true) != nil {
			continue // callers would hash a name of any length once per partition
		}
		for _, p := range t.Partitions {
			partitions = append(partitions, Partition{t.Topic, topology.Partition(p)})
		}
	}
	return partitions
}
