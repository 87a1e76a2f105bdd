package core

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/base/binread"
	"github.com/skeinmq/skein/internal/core/topology"
)

// StreamPosition is the content of an event id, which a client sends back to resume a stream without
// a group. It is encoded as unpadded base64url of:
//
//	version:1 | topic:4 | count | partition, offset …
//
// The version is one byte with the value shown. Other numbers are minimal uvarints. A partition is
// stored as the gap from the previous one, and topic is a prefix of the topic id.
type StreamPosition struct {
	Topic      [4]byte
	Partitions []PartitionPosition // ascending by partition
}

// PartitionPosition is a partition in a StreamPosition.
type PartitionPosition struct {
	Partition topology.Partition
	Next      topology.Offset
}

const (
	positionVersion = 1

	// maxStreamID limits the length of an event id to that of request headers.
	maxStreamID = 64 << 10
)

// TopicPrefix returns the part of a topic id that a StreamPosition carries.
func TopicPrefix(id uuid.UUID) [4]byte { return [4]byte(id[:4]) }

// Append appends the encoded id to b. It also returns scratch for reuse.
func (id *StreamPosition) Append(b, scratch []byte) (_, _ []byte) {
	raw := append(scratch[:0], positionVersion)
	raw = append(raw, id.Topic[:]...)
	raw = binary.AppendUvarint(raw, uint64(len(id.Partitions)))
	before := topology.Partition(-1)
	for _, p := range id.Partitions {
		raw = binary.AppendUvarint(raw, uint64(p.Partition-before-1))
		raw = binary.AppendUvarint(raw, uint64(p.Next))
		before = p.Partition
	}
	return base64.RawURLEncoding.AppendEncode(b, raw), raw
}

// String returns the event id.
func (id *StreamPosition) String() string {
	b, _ := id.Append(nil, nil)
	return string(b)
}

// ParseStreamPosition is the strict inverse of Append. It rejects non-canonical input.
func ParseStreamPosition(text string) (StreamPosition, error) {
	bad := fmt.Errorf("%w Last-Event-ID: not a stream event id", topology.ErrInvalid)
	if len(text) > maxStreamID {
		return StreamPosition{}, bad
	}
	raw, err := base64.RawURLEncoding.Strict().DecodeString(text)
	if err != nil || len(raw) < 5 || raw[0] != positionVersion {
		return StreamPosition{}, bad
	}
	id := StreamPosition{Topic: [4]byte(raw[1:5])}
	d := binread.Uvarints{Rest: raw[5:]}
	count := int(d.Next(uint64(len(d.Rest)))) // each takes a byte or more
	id.Partitions = make([]PartitionPosition, 0, count)
	at := int64(-1)
	for range count {
		at += 1 + int64(d.Next(math.MaxInt32))
		p := PartitionPosition{Partition: topology.Partition(min(at, math.MaxInt32))}
		p.Next = topology.Offset(d.Next(math.MaxInt64))
		if d.Failed || at > math.MaxInt32 {
			return StreamPosition{}, bad
		}
		id.Partitions = append(id.Partitions, p)
	}
	if d.Failed || len(d.Rest) > 0 || id.String() != text {
		return StreamPosition{}, bad
	}
	return id, nil
}

// Find returns the index of p in Partitions, or its insertion point.
func (id *StreamPosition) Find(p topology.Partition) (i int, ok bool) {
	return slices.BinarySearchFunc(id.Partitions, p, func(a PartitionPosition, p topology.Partition) int { return int(a.Partition) - int(p) })
}
