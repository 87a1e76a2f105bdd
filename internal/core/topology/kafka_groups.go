package topology

import (
	"fmt"
	"math"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/google/uuid"
)

// GroupsTopic is the internal log of Kafka groups and their offsets. Kafka clients
// can describe it, but no API returns its records, which are not in Kafka's format.
var GroupsTopic = Topic{
	Name:       "__consumer_offsets",
	ID:         uuid.MustParse("3c5b8a52-0d1c-5a0e-8f57-0b6c8f2f9a03"),
	Partitions: TopicsTopic.Partitions,
	State:      TopicActive,
}

// CheckKafkaGroupID is CheckName for a group that may use the Kafka protocol, which permits longer IDs.
func CheckKafkaGroupID(id string) error {
	switch {
	case len(id) <= 255:
		return CheckName("group", id)
	case len(id) > math.MaxInt16 || !utf8.ValidString(id) || strings.ContainsFunc(id, unicode.IsControl):
		return fmt.Errorf("%w group: must be 1 to %d bytes of UTF-8 without control characters", ErrInvalid, math.MaxInt16)
	}
	return nil
}

// KafkaGroupInfo describes a group that uses the Kafka protocol.
type KafkaGroupInfo struct {
	Type         string `json:"type,omitempty"` // "consumer" for KIP-848; empty for the classic protocol
	State        string `json:"state"`
	ProtocolType string `json:"protocolType"` // "consumer", "connect"; empty if it never had members
	Protocol     string `json:"protocol"`     // the assignment strategy; empty in a classic group without members
}
