package core

import (
	"context"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/base/memory"
	"github.com/skeinmq/skein/internal/core/topology"
)

// MaxProducerID is the highest producer ID of a client. The lowest is 1.
const MaxProducerID = 1<<61 - 1

// BatchesRequest holds encoded record batches for any number of topics and partitions.
type BatchesRequest struct {
	Batches []PartitionBatch
	// Buffer contains the Bytes of all batches. The Appender takes its own references and modifies
	// the batch headers.
	Buffer *memory.Buffer
	// Reserved is as in AppendOptions.
	Reserved int64
	// QuorumOnly acknowledges on a majority, whatever the topics' min.insync.replicas.
	QuorumOnly bool
	// TransactionalID is required for transactional batches.
	TransactionalID string
	// AddToTransaction adds the partitions to the producer's transaction (KIP-890). Otherwise the
	// client must have done so.
	AddToTransaction bool
	// Continued marks the rest of a client request that an earlier call began. Its quota does not delay it.
	Continued bool
	// Throttle is set by AppendBatches to how long the caller's quota will delay its next request.
	Throttle time.Duration
}

// PartitionBatch is one record batch and its outcome.
type PartitionBatch struct {
	Topic     string
	Partition topology.Partition
	Bytes     []byte

	// Err is the outcome, as for Append. A batch whose Err is already set is skipped.
	Err       error
	Offset    topology.Offset // of the first record
	LogStart  topology.Offset
	Version   topology.Version
	Duplicate bool
	// AppendTime replaced the records' timestamps, in ms. It is NoTimestamp if the topic keeps them.
	AppendTime int64
}

// PendingBatches is a queued BatchesRequest.
type PendingBatches interface {
	// Wait sets the outcome of every batch. The wait is bounded, and the writes proceed without it.
	Wait(ctx context.Context)
}

// ErrStaleEpoch means that the producer has since written with a higher epoch.
var ErrStaleEpoch = fmt.Errorf("%w: the producer epoch is outdated", topology.ErrConflict)

// ActiveProducer describes the last stored batch of an idempotent producer in a partition.
type ActiveProducer struct {
	ID           int64 // as consumers see it
	Epoch        int16
	LastSequence int32
	AppendTime   int64 // ms
	// TxnStart is the first offset of the producer's open transaction, or -1.
	TxnStart topology.Offset
}
