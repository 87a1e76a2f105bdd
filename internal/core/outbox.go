package core

import (
	"context"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Outbox runs transactions that arrive as one request.
type Outbox interface {
	// Commit writes all records of r and acknowledges its poll, each exactly once, or does neither.
	// A repeated request gets the result of the first.
	//
	// After topology.ErrOutcomeUnknown the transaction may commit. After any other error this call
	// has had no effect on records or committed offsets. topology.ErrConflict means that the consumer
	// no longer holds the poll, and ErrKeyReused that the key or poll belongs to other content.
	Commit(ctx context.Context, c Caller, r *OutboxRequest) (OutboxResult, error)
}

// Limits of an OutboxRequest.
const (
	MaxOutboxBytes      = 4 << 20 // of the request's body, and of its encoded records
	MaxOutboxPartitions = 1000
)

// OutboxRequest is a transaction. It needs records, something to acknowledge, or both.
type OutboxRequest struct {
	Topics []OutboxRecords // with distinct names
	// ConsumerID and PollID name the response to acknowledge. Both or neither are set.
	ConsumerID, PollID string
	// Position, if set, limits the acknowledgement to one partition's records below an offset.
	Position *PartitionOffset
	// Queue and Receipts name the leases to acknowledge instead. If one is lost, the error is ErrLeaseLost.
	Queue          string
	Receipts       []string
	IdempotencyKey string
	// Digest identifies the records, to tell a repetition from a reuse of the key or poll.
	Digest    [32]byte
	BodyBytes int

	// MayCreate, if set, can forbid the creation of a missing topic.
	MayCreate func(topic string) error
	// Rejection, if set, is the result unless the request is a repetition.
	Rejection error
}

// OutboxRecords are the records for one topic, in order.
type OutboxRecords struct {
	Topic   string
	Records []OutboxRecord
}

// OutboxRecord is a record and its partition, which is negative to route by key.
type OutboxRecord struct {
	recordbatch.Record
	Partition topology.Partition
	Number    int32 // its position in the request, from 1
}

// OutboxResult describes a committed transaction.
type OutboxResult struct {
	// Pending means that some partition is unavailable. The cluster completes the transaction.
	Pending   bool            `json:"pending,omitempty"`
	Duplicate bool            `json:"duplicate,omitempty"`
	Receipts  []OutboxReceipt `json:"receipts"`
	Layout    OutboxLayout    `json:"layout,omitempty"`
}

// OutboxReceipt locates a transaction's records in one partition. Their offsets are consecutive.
type OutboxReceipt struct {
	Topic     string             `json:"topic"`
	Partition topology.Partition `json:"partition"`
	Records   int                `json:"records"`
	Offset    *topology.Offset   `json:"offset,omitempty"`  // of the first; nil until they are written
	Dropped   bool               `json:"dropped,omitempty"` // the topic was deleted first
}

// RoutedPartition identifies a partition, and routes to its leader even after the topic is deleted.
type RoutedPartition struct {
	Topic     string             `json:"topic"`
	TopicID   uuid.UUID          `json:"id"`
	Partition topology.Partition `json:"partition"`
	Token     token.Token        `json:"token"`
}

// Routed returns partition p of t.
func Routed(t *topology.Topic, p topology.Partition) RoutedPartition {
	return RoutedPartition{t.Name, t.ID, p, t.PartitionToken(p)}
}

// Log returns the log of the partition's records.
func (r RoutedPartition) Log() topology.LogID {
	return topology.LogID{Topic: r.TopicID, Partition: r.Partition}
}

// SealedBatch is a validated and encoded record batch.
type SealedBatch struct {
	RoutedPartition
	Records int    `json:"records"`
	Bytes   []byte `json:"batch,omitempty"`
	// PlacedWith is the topic's partition count if it keeps key order and has grown, and otherwise 0.
	PlacedWith int `json:"-"`
	// Contents is known only to the broker that sealed the batch.
	Contents []SealedRecord `json:"-"`
}

// Hold is a transaction's claim on the records that one poll delivered from one partition.
type Hold struct {
	RoutedPartition
	Group       string `json:"group"`
	Transaction string `json:"transaction"`     // its key
	PollID      string `json:"poll"`            // for a queue, a digest of the receipts
	Queue       bool   `json:"queue,omitempty"` // Group is a queue
}
