package topology

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/google/uuid"
)

// An SQS message id is a JobID in the form of a version 8 UUID, which some clients require:
//
//	bytes 0-5     the offset
//	bytes 6-7     the version, and 12 bits of a checksum of the topic's name
//	bytes 8-9     the variant, and the partition
//	bytes 10-15   6 more bits of the checksum, and the timestamp
//
// It has no space for the topic's name, but an SQS queue reads the topic with its own name. The checksum
// and the timestamp keep an id from selecting a job of another queue.
const (
	messageIDVersion = 8
	timestampBits    = 42
	timestampMask    = 1<<timestampBits - 1
	partitionMask    = 1<<14 - 1
)

// MessageID returns the id that SQS clients see for the job.
func (id JobID) MessageID() (u uuid.UUID) {
	checksum := uint64(crc32.ChecksumIEEE([]byte(id.Topic)))
	high := uint64(id.Offset) << 16
	high |= messageIDVersion << 12
	high |= checksum & 0xfff
	low := uint64(0b10) << 62
	low |= (uint64(id.Partition) & partitionMask) << 48
	low |= (checksum >> 26) << timestampBits
	low |= uint64(id.Timestamp) & timestampMask
	binary.BigEndian.PutUint64(u[:8], high)
	binary.BigEndian.PutUint64(u[8:], low)
	return u
}

// IsMessageID reports whether text has the form of an SQS message id.
func IsMessageID(text string) bool {
	_, ok := parseMessageID(text)
	return ok
}

func parseMessageID(text string) (uuid.UUID, bool) {
	u, err := uuid.Parse(strings.Trim(text, idPadding))
	return u, err == nil && u.Version() == messageIDVersion
}

// ParseJobIDIn is like ParseJobID, but also accepts the id of an SQS message of the given queue.
func ParseJobIDIn(queue, text string) (JobID, error) {
	u, ok := parseMessageID(text)
	if !ok {
		return ParseJobID(text)
	}
	high := binary.BigEndian.Uint64(u[:8])
	low := binary.BigEndian.Uint64(u[8:])
	timestamp := int64(low & timestampMask)
	if timestamp == timestampMask { // a Kafka record without one
		timestamp = -1
	}
	id := NewJobID(queue, Partition((low>>48)&partitionMask), Offset(high>>16), timestamp)
	if id.MessageID() != u {
		return JobID{}, fmt.Errorf("%w job id %s: the message was not sent to queue %.255q", ErrInvalid, u, queue)
	}
	return id, nil
}
