package core

import (
	"context"
	"fmt"

	"github.com/skeinmq/skein/internal/core/topology"
)

// The types in this file connect the partitions that take part in Kafka transactions with the
// transaction coordinator and with readers (docs/internals/transactions.md).

// TxnNumber identifies a transaction among those of one producer ID. It starts at 1 or above and
// grows with each transaction.
type TxnNumber = int64

// TxnProducer is a transactional producer. Logs store its ID unchanged.
type TxnProducer struct {
	TransactionalID string
	ProducerID      int64
	Epoch           int16
}

// Errors of transactional writes. A fenced producer gets ErrStaleEpoch.
var (
	ErrTxnState      = fmt.Errorf("%w: the request is not part of an open transaction", topology.ErrConflict)
	ErrTxnSequence   = fmt.Errorf("%w: an earlier transaction has used the batch's sequence number", topology.ErrConflict)
	ErrTxnProducerID = fmt.Errorf("%w: the producer id does not belong to the transactional id", topology.ErrConflict)
	// ErrTxnConcurrent and ErrTxnCoordinator are transient.
	ErrTxnConcurrent  = fmt.Errorf("%w: the previous transaction is still ending", topology.ErrUnavailable)
	ErrTxnCoordinator = fmt.Errorf("%w: the transaction coordinator cannot be reached", topology.ErrUnavailable)
)

// TxnRegistry is the coordinator as partition leaders see it. Any broker may call it. Results must
// be linearizable: they come from a coordinator that still led after the call began (P12).
type TxnRegistry interface {
	// Join returns the number of p's open transaction, once all logs are stored as its participants
	// (X2). If add is set, it adds them and begins a transaction if necessary. Otherwise it only
	// verifies them, and returns ErrTxnState if one is missing. Errors other than ErrTxnState,
	// ErrTxnProducerID, ErrStaleEpoch, ErrTxnConcurrent and topology.ErrTooLarge count as
	// ErrTxnCoordinator.
	Join(ctx context.Context, p TxnProducer, logs []topology.LogID, add bool) (TxnNumber, error)
	// Unfinished returns the number of the producer's transaction that includes log and is open or
	// still writing its markers, or 0 if there is none (X3, X8).
	Unfinished(ctx context.Context, producerID int64, log topology.LogID) (TxnNumber, error)
}

// TxnMarker ends a transaction in a log.
type TxnMarker struct {
	ProducerID int64     `json:"producerId"`
	Epoch      int16     `json:"epoch"` // for the control batch; it decides nothing
	Number     TxnNumber `json:"number"`
	Commit     bool      `json:"commit"`
}

// TxnMarkers writes markers. Any broker may call it.
type TxnMarkers interface {
	// WriteMarkers makes one attempt, with one call and group commit for each leader, and returns the
	// logs that still need the marker. A deleted topic needs none. Markers may be repeated or delayed.
	WriteMarkers(ctx context.Context, m TxnMarker, logs []topology.LogID) (failed []topology.LogID)
}

// AbortedTxn says that the producer's transactional batches in [First, Last] are aborted.
type AbortedTxn struct {
	ProducerID int64           `json:"producerId"`
	First      topology.Offset `json:"first"`
	Last       topology.Offset `json:"last"` // the marker
}

// TxnBounds are offsets of a log, with Visible <= Stable <= HighWatermark.
type TxnBounds struct {
	HighWatermark topology.Offset `json:"highWatermark"`
	// Stable is the first offset of the oldest open transaction, or else the high watermark. It is
	// never below the log start.
	Stable topology.Offset `json:"stable"`
	// Visible is Stable without the markers and aborted records at the end of the log.
	Visible topology.Offset `json:"visible"`
	// Transactional is false if the log has no transactional batch below HighWatermark.
	Transactional bool `json:"transactional"`
}

// TxnOutcomes describes the transactions in the offsets [from, End) of a log. That part never changes.
type TxnOutcomes struct {
	TxnBounds
	// End is the lower of Stable and the requested end, or less for a long range. It is above from
	// unless one of those two is not.
	End     topology.Offset `json:"end"`
	Aborted []AbortedTxn    `json:"aborted"` // all that overlap the range, in the order of their markers
}
