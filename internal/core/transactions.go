package core

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Transactions coordinates the transactions of Kafka producers.
//
// A producer's operations must reach the coordinator of its transactional id, except CommitOffsets.
// Other brokers return topology.ErrNotLeader. topology.ErrUnavailable means that the coordinator
// cannot serve now, and leaves the outcome of a change unknown.
type Transactions interface {
	FindCoordinator(ctx context.Context, c Caller, id string) (topology.Ordinal, error)
	// InitProducer aborts the id's open transaction, fences its producer and returns the successor.
	InitProducer(ctx context.Context, c Caller, r TxnInit) (ProducerEpoch, error)
	// AddPartitions adds all partitions to the open transaction, which it may begin, or none. If a
	// partition is at fault, it sets that one's Err and returns ErrNotAttempted. With verifyOnly, it
	// adds nothing, and returns ErrTxnState if one is missing.
	AddPartitions(ctx context.Context, c Caller, p TxnProducer, partitions []TxnPartition, verifyOnly bool) error
	// AddGroup adds the offsets of a group to the open transaction, which it may begin.
	AddGroup(ctx context.Context, c Caller, p TxnProducer, group string) error
	// CommitOffsets stores offsets that take effect if the transaction commits. It must reach the
	// group's coordinator. Without addGroup, AddGroup must have been called.
	CommitOffsets(ctx context.Context, c Caller, p TxnProducer, addGroup bool, s KafkaSession, offsets []KafkaOffset) error
	// End commits or aborts the open transaction, and returns the identity for the next one.
	End(ctx context.Context, c Caller, r TxnEnd) (ProducerEpoch, error)

	// The remaining operations work on any broker.

	// List returns the matching ids in order, without their partitions and groups. It fails if a
	// coordinator does not respond.
	List(ctx context.Context, c Caller, f TxnFilter) ([]Transaction, error)
	// Describe returns ErrUnknownTransaction for an id that was never used or has expired.
	Describe(ctx context.Context, c Caller, id string) (Transaction, error)
	// Abort aborts the id's open transaction and fences its producer. It returns the aborted
	// transaction, or ErrNoOpenTransaction, which includes one that is already decided.
	Abort(ctx context.Context, c Caller, id string) (Transaction, error)
	// AbortAt is Abort for the transaction that a producer has open in a partition.
	AbortAt(ctx context.Context, c Caller, p ProducerEpoch, topic string, partition topology.Partition) error
}

// TxnError is an error that Kafka's transaction protocol defines.
type TxnError string

// Error implements error.
func (e TxnError) Error() string { return string(e) }

// Errors of Transactions, besides those of TxnRegistry.
const (
	ErrUnknownTransaction TxnError = "unknown transactional id"
	ErrNoOpenTransaction  TxnError = "the transactional id has no open transaction"
	ErrTxnTimeout         TxnError = "the transaction timeout is not positive, or exceeds transaction-max-timeout"
	ErrNotAttempted       TxnError = "another partition of the request failed"
	// ErrTxnForbidden accompanies a denial whose resource is the transactional id.
	ErrTxnForbidden TxnError = "access to the transactional id was denied"
)

// ProducerEpoch identifies one incarnation of a producer.
type ProducerEpoch struct {
	ID    int64 `json:"id"`
	Epoch int16 `json:"epoch"`
}

// NoProducer is the identity of a producer that has none yet.
var NoProducer = ProducerEpoch{-1, -1}

// TxnInit is a request for a new epoch.
type TxnInit struct {
	// TxnProducer has the ID and epoch -1, unless a running producer recovers from an error (KIP-360).
	TxnProducer
	Timeout    time.Duration // of each transaction
	ClientHost string        // tells anonymous clients apart
}

// TxnEnd is a request to end a transaction.
type TxnEnd struct {
	TxnProducer
	Commit   bool
	NewEpoch bool // the producer changes its epoch with every transaction (KIP-890)
}

// TxnPartition is a partition of a transaction.
type TxnPartition struct {
	Topic     string             `json:"topic"`
	Partition topology.Partition `json:"partition"`
	Err       error              `json:"-"`
}

// TxnState is the state of a transactional id, as Kafka spells it.
type TxnState string

// States of a transactional id.
const (
	TxnEmpty          TxnState = "Empty" // no transaction since InitProducer
	TxnOngoing        TxnState = "Ongoing"
	TxnPrepareCommit  TxnState = "PrepareCommit" // decided; markers are being written
	TxnPrepareAbort   TxnState = "PrepareAbort"
	TxnCompleteCommit TxnState = "CompleteCommit"
	TxnCompleteAbort  TxnState = "CompleteAbort"
)

// Unfinished reports whether a transaction in this state can hold back committed reads.
func (s TxnState) Unfinished() bool {
	return s == TxnOngoing || s == TxnPrepareCommit || s == TxnPrepareAbort
}

// TxnFilter selects transactional ids. The zero value selects all.
type TxnFilter struct {
	Local      bool // only those that this broker coordinates
	Unfinished bool // see TxnState.Unfinished
}

// Transaction describes a transactional id and its latest transaction.
type Transaction struct {
	ID          string           `json:"id"`
	State       TxnState         `json:"state"`
	ProducerID  int64            `json:"producerId"`
	Epoch       int16            `json:"producerEpoch"`
	TimeoutMS   int64            `json:"timeoutMs"`
	Started     time.Time        `json:"started,omitzero"` // zero in TxnEmpty
	Updated     time.Time        `json:"updated"`
	Coordinator topology.Ordinal `json:"coordinator"`
	// Partitions and Groups are those of an unfinished transaction, sorted.
	Partitions []TxnPartition `json:"partitions,omitempty"`
	Groups     []string       `json:"groups,omitempty"`
}
