package dlq

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"math"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/binread"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// noEnd is above every offset.
const noEnd = topology.Offset(math.MaxInt64)

// A cursor is a position in a dead-letter topic. Clients get it as base64 of the topic's ID and then
// uvarints: the partition, the offset and any ends.
type cursor struct {
	topicID   uuid.UUID
	partition topology.Partition
	offset    topology.Offset
	ends      []topology.Offset // of each partition when an action began; nil for a list
}

// progress is how far a leader has served a selection.
type progress struct {
	Next topology.Offset `json:"next"`
	Done bool            `json:"done,omitempty"` // nothing of the partition remains
}

// parseCursor returns the start of the topic if text is empty.
func parseCursor(text string, topicID uuid.UUID) (cursor, error) {
	c := cursor{topicID: topicID}
	if text == "" {
		return c, nil
	}
	malformed := core.Invalid("after %.40q: must be a cursor from an earlier response", text)
	b, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || len(b) < len(topicID) {
		return c, malformed
	}
	numbers := binread.Uvarints{Rest: b[len(topicID):]}
	c.partition = topology.Partition(numbers.Next(math.MaxInt32))
	c.offset = topology.Offset(numbers.Next(math.MaxInt64))
	for len(numbers.Rest) > 0 && !numbers.Failed {
		c.ends = append(c.ends, topology.Offset(numbers.Next(math.MaxInt64)))
	}
	if numbers.Failed {
		return c, malformed
	}
	if topicID == uuid.Nil || uuid.UUID(b[:len(topicID)]) != topicID {
		return c, fmt.Errorf("%w: the cursor belongs to another dead-letter topic, or to one that was deleted; start again without it", topology.ErrConflict)
	}
	return c, nil
}

func (c *cursor) String() string {
	b := append([]byte{}, c.topicID[:]...)
	b = binary.AppendUvarint(b, uint64(c.partition))
	b = binary.AppendUvarint(b, uint64(c.offset))
	for _, end := range c.ends {
		b = binary.AppendUvarint(b, uint64(end))
	}
	return base64.RawURLEncoding.EncodeToString(b)
}

// highestPartition returns the highest partition that c names.
func (c *cursor) highestPartition() topology.Partition {
	return max(c.partition, topology.Partition(len(c.ends)-1))
}

// end returns where the walk ends in the current partition.
func (c *cursor) end() topology.Offset {
	switch {
	case c.ends == nil:
		return noEnd
	case int(c.partition) < len(c.ends):
		return c.ends[c.partition]
	}
	return 0 // the partition was added later
}

// seek passes over the partitions that have nothing left, and reports whether any has.
func (c *cursor) seek(partitions int) bool {
	for int(c.partition) < partitions && c.offset >= c.end() {
		c.advance(progress{Done: true})
	}
	return int(c.partition) < partitions
}

func (c *cursor) advance(to progress) {
	c.offset = to.Next
	if to.Done {
		c.partition++
		c.offset = 0
	}
}
