package core

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/memory"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Appender writes records to topics. Every produce protocol goes through it, so a wrapper
// sees the caller and topic of each write before the topic is looked up or auto-created.
type Appender interface {
	// Append returns once the records are on a quorum. It does not retain r. The records of
	// consecutive calls keep their order within a partition.
	// A missing topic is created, if that is enabled, only after the records prove valid.
	//
	// After topology.ErrOutcomeUnknown some or all records may have been written. After any other
	// error none were.
	Append(ctx context.Context, c Caller, r *AppendRequest) (AppendResult, error)

	// AppendEncoded is Append for record batches that the client has encoded.
	AppendEncoded(ctx context.Context, c Caller, r *EncodedRequest) (AppendResult, error)

	// AppendPipelined is Append, but returns once the records are queued. Unless it fails, r.Stream
	// later gets one AppendAck.
	AppendPipelined(ctx context.Context, c Caller, r *PipelinedRequest) error

	// AppendWrites appends records that each succeed or fail alone, as with Append, but that share
	// group commits. It returns a result for each write.
	AppendWrites(ctx context.Context, c Caller, r WritesRequest) []WriteResult

	// AppendBatches validates batches for partitions that this broker leads, and queues them in one
	// group commit per range. It never forwards a batch or creates a topic. Consecutive calls keep
	// their order without waiting for each other, under Kafka's rules for producer sequences.
	//
	// After an error nothing was queued, and the transport must drop the client's later requests in
	// flight. Otherwise r is in use until Wait returns.
	AppendBatches(ctx context.Context, c Caller, r *BatchesRequest) (PendingBatches, error)

	// ActiveProducers lists the idempotent producers of a partition that this broker leads.
	ActiveProducers(ctx context.Context, c Caller, topic string, p topology.Partition) ([]ActiveProducer, error)
}

// GeneratedKeyPrefix begins the idempotency keys that Skein and its libraries make up for their own
// retries. However many there are, they leave half of the memory to the keys that applications choose.
const GeneratedKeyPrefix = "skein-"

// NewIdempotencyKey returns a random key with GeneratedKeyPrefix.
func NewIdempotencyKey() string { return GeneratedKeyPrefix + rand.Text() }

// AppendTarget is where an append goes. Topic is required.
type AppendTarget struct {
	Topic string
	// TopicID, if set, is the ID that the topic must have. Such a request never creates a topic.
	TopicID uuid.UUID
	// MustExist disables auto-creation for this request.
	MustExist bool
	// Partition overrides routing by key if HasPartition is set.
	Partition    topology.Partition
	HasPartition bool
}

// AppendOptions are common to the appends that wait for their outcome.
type AppendOptions struct {
	AppendTarget
	// IdempotencyKey, if set, makes a retry return the result of the first attempt. Keys and
	// producer IDs are scoped to the caller's principal.
	IdempotencyKey string
	WantReceipts   bool

	// Reserved is how many bytes of the produce memory budget the caller holds for this request.
	// The Appender subtracts the share that moves to the pending write. The caller releases the rest.
	Reserved int64
	// BodyBytes is the size of the encoded input, for memory accounting.
	BodyBytes int64

	// Sender, if set, replaces the end of the context as the sign that the client has given up. A write
	// that is still queued for its leader then fails, and is not written.
	Sender Sender
}

// AppendRequest holds records that the broker partitions and encodes. Records is required.
type AppendRequest struct {
	AppendOptions
	Records RecordSource
	// SameKey promises that all Records have the same key, which saves sorting them by partition.
	SameKey bool
	// SpreadKeyless sends records without a key to all partitions in turn. Otherwise they prefer the
	// partitions that this broker leads.
	SpreadKeyless bool
	// Delay, if set, is how long the headers of Records delay their delivery to queues (Q7). It must
	// end within the topic's retention.
	Delay *time.Duration
	// ExpectedOffset, if set, is the offset that the first record must get. Otherwise Append fails
	// with *topology.OffsetMismatch. All Records must belong to one partition.
	ExpectedOffset *topology.Offset

	// The remaining fields qualify IdempotencyKey, and require it.

	// SharedKey makes it a deduplication id: it is shared by all principals, ignores the content, and
	// matches for SharedKeyWindow. It is for a single record without ExpectedOffset.
	SharedKey bool
	// Rejection, if set, is the result unless an earlier attempt stored the records. Nothing is
	// written, so Records need no values. It also requires MustExist.
	Rejection error
	// UnstableKeys means that an earlier attempt may have had other record keys, despite the same
	// fingerprint. The IdempotencyKey is then looked up in every partition.
	UnstableKeys bool
}

// EncodedRequest holds record batches for one topic, which are validated and then stored without
// re-encoding. It requires Batches, and a Partition or BatchPartitions.
type EncodedRequest struct {
	AppendOptions
	// Batches are consecutive batches. They are copied unless they are the content of Buffer, in
	// which case the Appender takes a reference and modifies their headers.
	Batches []byte
	Buffer  *memory.Buffer
	// BatchPartitions has one partition per batch, in ascending order. Each batch then gets a single
	// attempt, and the call succeeds even if some fail: see Receipt.Err. It requires TopicID,
	// WantReceipts and producer IDs.
	BatchPartitions []topology.Partition
	// PlacedWith, if positive, is the partition count by which the client has placed the keys. If the
	// topic keeps key order and has grown since, the call fails with ErrPartitionsAdded.
	PlacedWith int
}

// PipelinedRequest holds records that all have the same key. Records and Stream are required.
type PipelinedRequest struct {
	AppendTarget
	Records   RecordSource
	BodyBytes int64 // size of the encoded input, for memory accounting
	Stream    *AppendStream
	Tag       uint32 // identifies the request in its AppendAck
}

// Sender is the client of an AppendRequest.
type Sender interface {
	// Watch returns a context that ends when the client has given up. The first call may start a
	// goroutine, so call it only before a wait. It is safe for concurrent use until Append returns.
	Watch() context.Context
}

// WritesRequest holds independent writes to one topic.
type WritesRequest struct {
	// Writes is not empty. None has a Rejection or an ExpectedOffset. Writes with
	// SharedKey have one record each, and are one sequence, which ends at its first invalid write.
	Writes []*AppendRequest
	// Ordered keeps the order of writes with the same key, or without a key and with the same Partition,
	// through failures: if a retry could cure the failure of one, the later ones fail too.
	Ordered bool
	// StopAtInvalid fails all writes after an invalid one with its error, so that none overtakes it.
	StopAtInvalid bool
}

// WriteResult is the outcome of one write of a WritesRequest. Err is as for Append.
type WriteResult struct {
	Receipt   Receipt   // of the first record
	Following []Receipt // of the other records
	Duplicate bool
	Err       error
}

// FailWrites extends results to n elements, which have the given error.
func FailWrites(results []WriteResult, n int, err error) []WriteResult {
	for len(results) < n {
		results = append(results, WriteResult{Err: err})
	}
	return results
}

const (
	// NoTimestamp as the timestamp of a record stands for the append time.
	NoTimestamp = -1
	// MaxHeaderNameBytes limits the name of a record header.
	MaxHeaderNameBytes = 255
	// SharedKeyWindow is how long an AppendRequest.SharedKey matches.
	SharedKeyWindow = 5 * time.Minute
)

// RecordSource decodes records on demand, so that memory is reserved as the input expands.
type RecordSource interface {
	// Decode adds all records to the sink in order, and rejects any above maxRecordBytes. It may be
	// called twice. The records must stay valid until Append returns.
	Decode(to RecordSink, maxRecordBytes int) error
	// Fingerprint identifies the content, to tell a retry from a reuse of its idempotency key. Its
	// hash is stored, so it must not change between releases.
	Fingerprint() (encoding int, content []recordbatch.Record)
}

// RecordSink collects the records of a request.
type RecordSink interface {
	Add(r recordbatch.Record) error
	// Discarding reports that this pass only measures the records, so their memory may be reused.
	Discarding() bool
}

// Records is a RecordSource of decoded records.
type Records []recordbatch.Record

// Decode implements RecordSource.
func (rs Records) Decode(to RecordSink, maxRecordBytes int) error {
	for _, r := range rs {
		if size := r.Bytes(); size > maxRecordBytes {
			return RecordTooLarge(size, maxRecordBytes)
		}
		if err := to.Add(r); err != nil {
			return err
		}
	}
	return nil
}

// Fingerprint implements RecordSource.
func (rs Records) Fingerprint() (int, []recordbatch.Record) { return 0, rs }

// AppendStream is a series of pipelined appends, usually a connection. Its calls of
// AppendPipelined must not overlap.
type AppendStream struct {
	// MemoryWait is how long a call waits for memory before it fails with topology.ErrBusy.
	MemoryWait time.Duration
	// OnAcks receives the stream's outcomes of one group commit, possibly before AppendPipelined returns.
	// Calls may overlap. It must not block or retain the slice.
	OnAcks func([]AppendAck)
}

// AppendAck is the outcome of a pipelined append.
type AppendAck struct {
	Tag       uint32
	Partition topology.Partition
	Offset    topology.Offset // of the first record, if Err is nil
	Err       error
}

// AppendResult is the result of a synchronous append.
type AppendResult struct {
	// Duplicate reports that an earlier attempt stored some of the records, or all of the batches.
	Duplicate bool
	// Leader leads the requested partition if HasLeader is set. Both are valid after an error too.
	Leader    topology.Ordinal
	HasLeader bool
	// Receipts is set after a success with WantReceipts, and must be released.
	Receipts Receipts
}

// Receipts lists where each record or batch was stored, in request order.
type Receipts interface {
	Len() int
	At(i int) Receipt
	// Reserved returns the bytes of memory that stay reserved until Release.
	Reserved() int64
	Release()
}

// Receipt is the location of a record or batch.
type Receipt struct {
	Partition topology.Partition
	Offset    topology.Offset
	Version   topology.Version // of the generation that wrote it
	Timestamp int64            // records only, in ms
	Records   int              // batches only
	Duplicate bool             // batches only

	// With BatchPartitions only. If Err is set, only Partition is valid.
	Leader topology.Ordinal
	Err    error
}

// Errors of Append, besides the sentinels of package topology.
var (
	// ErrKeyReused means that the idempotency key belongs to a request with other content.
	ErrKeyReused = errors.New("the idempotency key was used for another request")
	// ErrStaleSequence means that a batch precedes a stored one and is not known to be stored itself.
	ErrStaleSequence = fmt.Errorf("%w: the sequence number is older than the producer's deduplication window", topology.ErrConflict)
	// ErrSequenceGap means that earlier batches of the producer have not arrived.
	ErrSequenceGap = fmt.Errorf("%w: earlier batches are missing", topology.ErrUnavailable)
	// ErrPartitionsAdded means that a batch was placed with an earlier partition count, and that no
	// attempt has stored it or the batches behind it. Earlier batches of the request may be stored.
	ErrPartitionsAdded = fmt.Errorf("%w: partitions were added to the topic; place the records again", topology.ErrConflict)
	// ErrTopicChanged means that the topic's ID differs from AppendTarget.TopicID.
	ErrTopicChanged = fmt.Errorf("%w: the topic was deleted and recreated", topology.ErrConflict)
)

// Invalid returns a topology.ErrInvalid whose text is "invalid " and the formatted message.
func Invalid(format string, args ...any) error {
	return fmt.Errorf("%w "+format, append([]any{topology.ErrInvalid}, args...)...)
}

// RecordTooLarge returns the topology.ErrTooLarge for a record of size bytes.
func RecordTooLarge(size, limit int) error {
	return fmt.Errorf("the record has %d bytes; the limit is %d (maxRecordBytes): %w", size, limit, topology.ErrTooLarge)
}
