package kafka

import (
	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Encoded sizes: of a topic apart from its name and partitions, and of a partition with three replicas.
const (
	metadataTopicBytes     = 32
	metadataPartitionBytes = 48
)

// metadataResponse is a Metadata response in versions 0 to 13. It describes each partition while
// encoding it, where kmsg would need 100 more bytes for each.
type metadataResponse struct {
	kmsg.MetadataResponse // without Topics

	topics    []*resolvedTopic
	partition func(*topology.Topic, topology.Partition) *kmsg.MetadataResponseTopicPartition
}

func metadataSize(topics []*resolvedTopic) (n int) {
	for _, t := range topics {
		n += metadataTopicBytes + len(t.Name) + t.Partitions*metadataPartitionBytes
	}
	return n
}

// AppendTo implements kmsg.Response.
func (r *metadataResponse) AppendTo(b []byte) []byte {
	// Replace the empty topic list and the fields after it.
	b = r.MetadataResponse.AppendTo(b)
	b = b[:len(b)-len(r.appendEnd(appendLength(nil, 0, r.IsFlexible())))]
	b = appendLength(b, len(r.topics), r.IsFlexible())
	for _, t := range r.topics {
		b = r.appendTopic(b, t)
	}
	return r.appendEnd(b)
}

func (r *metadataResponse) appendEnd(b []byte) []byte {
	if 8 <= r.Version && r.Version <= 10 {
		b = kbin.AppendInt32(b, r.AuthorizedOperations)
	}
	if r.Version >= 13 {
		b = kbin.AppendInt16(b, r.ErrorCode)
	}
	return appendTags(b, r.IsFlexible())
}

func (r *metadataResponse) appendTopic(b []byte, t *resolvedTopic) []byte {
	b = kbin.AppendInt16(b, t.errorCode())
	switch {
	case r.Version >= 12 && t.Name == "" && t.ID != uuid.Nil: // an unknown ID
		b = kbin.AppendCompactNullableString(b, nil)
	case r.IsFlexible():
		b = kbin.AppendCompactString(b, t.Name)
	default:
		b = kbin.AppendString(b, t.Name)
	}
	if r.Version >= 10 {
		b = kbin.AppendUuid(b, t.ID)
	}
	if r.Version >= 1 {
		b = kbin.AppendBool(b, t.isInternal())
	}
	b = appendLength(b, t.Partitions, r.IsFlexible())
	for i := range topology.Partition(t.Partitions) {
		p := r.partition(&t.Topic, i)
		b = kbin.AppendInt16(b, p.ErrorCode)
		b = kbin.AppendInt32(b, int32(i))
		b = kbin.AppendInt32(b, p.Leader)
		if r.Version >= 7 {
			b = kbin.AppendInt32(b, p.LeaderEpoch)
		}
		b = r.appendBrokers(r.appendBrokers(b, p.Replicas), p.ISR)
		if r.Version >= 5 {
			b = r.appendBrokers(b, p.OfflineReplicas)
		}
		b = appendTags(b, r.IsFlexible())
	}
	if r.Version >= 8 {
		b = kbin.AppendInt32(b, t.operations)
	}
	return appendTags(b, r.IsFlexible())
}

func (r *metadataResponse) appendBrokers(b []byte, brokers []int32) []byte {
	b = appendLength(b, len(brokers), r.IsFlexible())
	for _, broker := range brokers {
		b = kbin.AppendInt32(b, broker)
	}
	return b
}

// appendLength appends the length of an array or a byte slice.
func appendLength(b []byte, n int, isFlexible bool) []byte {
	if isFlexible {
		return kbin.AppendCompactArrayLen(b, n)
	}
	return kbin.AppendArrayLen(b, n)
}

func appendTags(b []byte, isFlexible bool) []byte {
	if isFlexible {
		return append(b, noTags)
	}
	return b
}
