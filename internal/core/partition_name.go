package core

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/skeinmq/skein/internal/core/topology"
)

// PartitionName identifies a partition by the name of its topic.
type PartitionName struct {
	Topic     string
	Partition topology.Partition
}

// String returns TOPIC/PARTITION.
func (p PartitionName) String() string { return fmt.Sprintf("%s/%d", p.Topic, p.Partition) }

// ParsePartitionName is the inverse of PartitionName.String. It ignores surrounding spaces.
func ParsePartitionName(text string) (_ PartitionName, ok bool) {
	topic, number, _ := strings.Cut(strings.TrimSpace(text), "/")
	partition, err := strconv.ParseUint(number, 10, 31)
	ok = err == nil && topology.CheckTopicName(topic, false) == nil
	return PartitionName{topic, topology.Partition(partition)}, ok
}

// ParsePartitionOffset parses TOPIC/PARTITION:OFFSET. It ignores surrounding spaces.
func ParsePartitionOffset(text string) (_ PartitionOffset, ok bool) {
	name, number, _ := strings.Cut(strings.TrimSpace(text), ":")
	p, ok := ParsePartitionName(name)
	offset, err := strconv.ParseUint(number, 10, 63)
	return PartitionOffset{p.Topic, p.Partition, topology.Offset(offset)}, ok && err == nil
}

// PartialPollID identifies the part of a poll's response that ends at an offset of one partition.
// Transactions and holds use it in place of the poll id, so each part has its own.
func PartialPollID(pollID string, end PartitionOffset) string {
	return fmt.Sprintf("%s@%s/%d:%d", pollID, end.Topic, end.Partition, end.Offset)
}

// ParsePartialPollID is the inverse of PartialPollID. ok is false for the id of a whole response.
func ParsePartialPollID(id string) (pollID string, end PartitionOffset, ok bool) {
	pollID, text, _ := strings.Cut(id, "@")
	end, ok = ParsePartitionOffset(text)
	return pollID, end, ok
}
