package core

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/cursor"
	"github.com/skeinmq/skein/internal/topology"
)

// StreamPosition is where a stream stands, as the ids of its events say it: what a client sends back to go on there.
//
//	version:1 | topic:4 | count | partition, offset …                    of a stream without a group
//	version:2 | topic:4 | length | consumer | count | partition, from, records …   of one with a group
//
// in base64url without padding. Numbers are uvarints, each as short as it can be. A partition is what lies between it and
// the one before; topic is the beginning of the id of the topic. The second kind names what the client was sent and nobody
// has committed yet; consumer is the id that the broker has made up, or nothing.
type StreamPosition struct {
	Group      bool
	Topic      [4]byte
	Consumer   string
	Partitions []PartitionPosition // ascending by partition
}

// PartitionPosition is a partition in a StreamPosition.
type PartitionPosition struct {
	Partition topology.Partition
	From      topology.Offset // with a group only: where what is not committed begins; <= next
	Next      topology.Offset
}

const (
	positionWithoutGroup = 1
	positionWithGroup    = 2

	maxConsumerID = 255
	// maxStreamID bounds the ids that are looked at: it is what headers may have.
	maxStreamID = 64 << 10
	// MaxUncommittedPartitions bounds the partitions in the id of a stream with a group. What is left out may come twice.
	MaxUncommittedPartitions = 256
)

// TopicPrefix returns the part of a topic id that a StreamPosition carries.
func TopicPrefix(id uuid.UUID) [4]byte { return [4]byte(id[:4]) }

// Append appends the text of id to b. scratch is used for what comes in between, and handed back.
func (id *StreamPosition) Append(b, scratch []byte) (_, _ []byte) {
	raw := scratch[:0]
	if id.Group {
		raw = append(raw, positionWithGroup)
	} else {
		raw = append(raw, positionWithoutGroup)
	}
	raw = append(raw, id.Topic[:]...)
	if id.Group {
		raw = binary.AppendUvarint(raw, uint64(len(id.Consumer)))
		raw = append(raw, id.Consumer...)
	}
	raw = binary.AppendUvarint(raw, uint64(len(id.Partitions)))
	before := topology.Partition(-1)
	for _, p := range id.Partitions {
		raw = binary.AppendUvarint(raw, uint64(p.Partition-before-1))
		if id.Group {
			raw = binary.AppendUvarint(raw, uint64(p.From))
			raw = binary.AppendUvarint(raw, uint64(p.Next-p.From))
		} else {
			raw = binary.AppendUvarint(raw, uint64(p.Next))
		}
		before = p.Partition
	}
	return base64.RawURLEncoding.AppendEncode(b, raw), raw
}

// String returns the event id.
func (id *StreamPosition) String() string {
	b, _ := id.Append(nil, nil)
	return string(b)
}

// ParseStreamPosition reads the text of an id. It is refused unless it is exactly what append makes.
func ParseStreamPosition(text string) (StreamPosition, error) {
	bad := fmt.Errorf("%w Last-Event-ID: it is not the id of an event of a stream", topology.ErrInvalid)
	if len(text) > maxStreamID {
		return StreamPosition{}, bad
	}
	raw, err := base64.RawURLEncoding.Strict().DecodeString(text)
	if err != nil || len(raw) < 5 || raw[0] != positionWithoutGroup && raw[0] != positionWithGroup {
		return StreamPosition{}, bad
	}
	id := StreamPosition{Group: raw[0] == positionWithGroup, Topic: [4]byte(raw[1:5])}
	d := cursor.Uvarints{Rest: raw[5:]}
	if id.Group {
		id.Consumer = d.Text(maxConsumerID)
	}
	count := int(d.Next(uint64(len(d.Rest)))) // each takes a byte or more
	id.Partitions = make([]PartitionPosition, 0, count)
	at := int64(-1)
	for range count {
		at += 1 + int64(d.Next(math.MaxInt32))
		p := PartitionPosition{Partition: topology.Partition(min(at, math.MaxInt32))}
		if id.Group {
			p.From = topology.Offset(d.Next(math.MaxInt64))
			p.Next = p.From + topology.Offset(d.Next(uint64(math.MaxInt64-p.From)))
		} else {
			p.Next = topology.Offset(d.Next(math.MaxInt64))
		}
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

// Find finds a partition.
func (id *StreamPosition) Find(p topology.Partition) (i int, ok bool) {
	return slices.BinarySearchFunc(id.Partitions, p, func(a PartitionPosition, p topology.Partition) int { return int(a.Partition) - int(p) })
}
