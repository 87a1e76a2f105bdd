package kafka

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// librdkafkaSince reports whether the client is librdkafka, or a binding of it, of at least a version.
func (s *session) librdkafkaSince(major, minor int) bool {
	version := s.softwareVersion
	if _, library, ok := strings.Cut(version, "rdkafka-"); ok { // a binding, as in 2.8.0-rdkafka-2.8.0
		version = library
	} else if s.software != "librdkafka" && !strings.HasPrefix(s.software, "confluent-kafka-") {
		return false
	}
	var hasMajor, hasMinor int
	_, _ = fmt.Sscanf(strings.TrimPrefix(version, "v"), "%d.%d", &hasMajor, &hasMinor)
	return hasMajor > major || hasMajor == major && hasMinor >= minor
}

// librdkafkaStoredOffset is RD_KAFKA_OFFSET_STORED, which replaces -1 beside UNSTABLE_OFFSET_COMMIT. If
// the assignment changes while librdkafka retries that error, it starts from the offset in the
// response. With -1 it applies auto.offset.reset, and so repeats or skips records. With this value
// it asks again.
const librdkafkaStoredOffset = -1000

// losesCoordinator reports whether the client can hang in send_offsets_to_transaction, whatever its
// timeout (https://github.com/confluentinc/librdkafka/issues/5511).
//
// Since 2.10, librdkafka stops connecting to a broker that a Metadata response omits, but keeps it
// as a group's cached coordinator. After AddOffsetsToTxn it waits for that broker, and looks the
// coordinator up again only when a connection opens, closes or fails. Two measures provide that event:
//
//  1. Metadata for named topics also lists the members that are down, so the client keeps trying
//     for as long as a failover takes. Other Metadata requests do not get them, because admin
//     clients send ListGroups to every listed broker and would wait for their timeout.
//  2. A connection that stays silent after AddOffsetsToTxn is closed. This covers a broker that left
//     the cluster or was omitted anyway. A producer that is merely slow to commit reconnects, and its
//     transaction is unaffected.
func (s *session) losesCoordinator() bool { return s.librdkafkaSince(2, 10) }

// addOffsetsPatience exceeds the second that librdkafka leaves between coordinator lookups.
const addOffsetsPatience = 3 * time.Second

var errSilentAfterAddOffsets = errors.New("librdkafka sent nothing after AddOffsetsToTxn; a disconnect makes it look up the group's coordinator again")
