package topology

import "github.com/google/uuid"

// GroupsTopic is the internal log of Kafka groups and their offsets. It needs Level3. Kafka clients
// can describe it, but no API returns its records, which are not in Kafka's format.
var GroupsTopic = Topic{
	Name:       "__consumer_offsets",
	ID:         uuid.MustParse("3c5b8a52-0d1c-5a0e-8f57-0b6c8f2f9a03"),
	Partitions: TopicsTopic.Partitions,
	State:      TopicActive,
}

// KafkaGroupInfo describes a group that uses the Kafka protocol.
type KafkaGroupInfo struct {
	State        string `json:"state"`
	ProtocolType string `json:"protocolType"` // "consumer", "connect"; empty if it never had members
	Protocol     string `json:"protocol"`     // the assignment strategy; empty without members
}
