package core

import (
	"context"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Fetcher reads partitions without a consumer group.
type Fetcher interface {
	// FindTopic resolves a name for the other operations, asking peers if necessary.
	FindTopic(ctx context.Context, c Caller, name string) (topology.Topic, error)
	// FindPartition is that of PartitionFinder. The other operations resolve their partitions themselves.
	FindPartition(ctx context.Context, c Caller, t topology.Topic, p topology.Partition) (topology.Topic, error)
	// Fetch reads one partition, at its leader if this broker may be behind. It either calls respond
	// once or returns an error, which is a *topology.OutOfRange for an offset outside the log.
	Fetch(ctx context.Context, c Caller, r FetchRequest, respond Responder[FetchResult]) error
	// ListOffsets resolves start to an offset in each partition, as this broker sees the logs.
	ListOffsets(ctx context.Context, c Caller, t topology.Topic, partitions []topology.Partition, start Start) ([]PartitionPosition, error)
	// MemoryContended reports whether requests are waiting for response memory, other than those of
	// principals that hold more than c's. Transports then disconnect c if it has stopped reading.
	MemoryContended(c Caller) bool
}

// FetchLimits bounds one response.
type FetchLimits struct {
	Wait       time.Duration // for the first record; 0 returns at once
	MaxBytes   int           // 0 means the broker's limit; the first record may exceed it
	MaxRecords int           // 0 means the broker's limit
}

// Clamp lowers l to limit and fills in missing sizes.
func (l *FetchLimits) Clamp(limit FetchLimits) {
	l.Wait = min(max(l.Wait, 0), limit.Wait)
	if l.MaxBytes <= 0 || l.MaxBytes > limit.MaxBytes {
		l.MaxBytes = limit.MaxBytes
	}
	if l.MaxRecords <= 0 || l.MaxRecords > limit.MaxRecords {
		l.MaxRecords = limit.MaxRecords
	}
}

// FetchRequest reads one partition.
type FetchRequest struct {
	FetchLimits
	Topic     topology.Topic
	Partition topology.Partition
	Start     Start
	// With Encoding.Keys, the response has the first record and those that may match, also once they
	// are decoded by a schema. The first record shows a search how far in time it has come.
	Encoding Encoding
	// Until is required with Encoding.Keys. The caller needs no record from this offset on.
	Until topology.Offset
}

// FetchResult is the response to a FetchRequest.
type FetchResult struct {
	Payload
	Next    topology.Offset // where the next fetch continues
	Damaged []LostRange
	// Omitted counts the records that Encoding.Keys has left out. It is an estimate if offsets have gaps.
	Omitted int64
	// Proxied means that Payload is a peer's complete response. The log bounds are then unset.
	Proxied bool
	// HighWatermark is the end of the readable offsets, which an open transaction holds back.
	LogStart, HighWatermark topology.Offset
	// Withheld counts the offsets from HighWatermark on that wait for that transaction to end.
	Withheld int64
}

// Start is where a fetch or a stream without a group begins.
type Start struct {
	Kind   StartKind
	Offset topology.Offset // for FromOffset
	Time   time.Time       // for FromTime
	Last   int64           // for FromEnd
	// RecordTime compares Time with the records' timestamps instead of their append times.
	RecordTime bool
}

// StartKind selects the field of Start that applies.
type StartKind uint8

// Kinds of Start.
const (
	FromStart StartKind = iota
	FromOffset
	FromTime
	FromEnd
)

// LostRange is a range of offsets that was skipped because no replica can read it.
type LostRange struct {
	Topic     string
	Partition topology.Partition
	From, To  topology.Offset // To is exclusive
	Removed   bool            // deleted by retention instead of damaged; only in a PollResult
}

// String returns "topic/partition:from-to".
func (r LostRange) String() string {
	return fmt.Sprintf("%s/%d:%d-%d", r.Topic, r.Partition, r.From, r.To)
}
