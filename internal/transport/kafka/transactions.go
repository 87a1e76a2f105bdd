package kafka

import (
	"cmp"
	"context"
	"errors"
	"net"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var transactionErrors = append(errorMap{
	{core.ErrTxnForbidden, kerr.TransactionalIDAuthorizationFailed},
	{core.ErrTxnTimeout, kerr.InvalidTransactionTimeout},
	{core.ErrStaleEpoch, kerr.ProducerFenced},
	{core.ErrTxnProducerID, kerr.InvalidProducerIDMapping},
	{core.ErrTxnState, kerr.InvalidTxnState},
	{core.ErrTxnConcurrent, kerr.ConcurrentTransactions},
	{core.ErrTxnCoordinator, kerr.CoordinatorNotAvailable},
	{core.ErrNotAttempted, kerr.OperationNotAttempted},
	{core.ErrUnknownTransaction, kerr.TransactionalIDNotFound},
	{topology.ErrTooLarge, kerr.PolicyViolation}, // Kafka has no limits, and so no code for them
}, groupErrors...)

// transactionCode translates the error of a producer's request. Versions from before PRODUCER_FENCED
// use INVALID_PRODUCER_EPOCH.
func transactionCode(err error, knowsFenced bool) int16 {
	if !knowsFenced && errors.Is(err, core.ErrStaleEpoch) {
		return kerr.InvalidProducerEpoch.Code
	}
	return transactionErrors.code(err)
}

func txnProducer(id string, producerID int64, epoch int16) core.TxnProducer {
	return core.TxnProducer{TransactionalID: id, ProducerID: producerID, Epoch: epoch}
}

func (c *call) clientHost() string {
	host, _, _ := net.SplitHostPort(c.remoteAddr.String())
	return "/" + host
}

// initTxnProducer serves InitProducerId with a transactional id.
func initTxnProducer(ctx context.Context, c *call, req *kmsg.InitProducerIDRequest) kmsg.Response {
	var next core.ProducerEpoch
	var err error
	switch {
	case *req.TransactionalID == "", (req.ProducerID == -1) != (req.ProducerEpoch == -1):
		err = kerr.InvalidRequest
	default:
		next, err = c.cfg.Core.Transactions.InitProducer(ctx, c.caller, core.TxnInit{
			TxnProducer: txnProducer(*req.TransactionalID, req.ProducerID, req.ProducerEpoch),
			Timeout:     time.Duration(req.TransactionTimeoutMillis) * time.Millisecond, ClientHost: c.clientHost(),
		})
	}
	if err != nil {
		next = core.NoProducer
	}
	return &kmsg.InitProducerIDResponse{ErrorCode: transactionCode(err, req.Version >= 4), ProducerID: next.ID, ProducerEpoch: next.Epoch}
}

func addPartitionsToTxn(ctx context.Context, c *call, req *kmsg.AddPartitionsToTxnRequest) kmsg.Response {
	resp := kmsg.NewPtrAddPartitionsToTxnResponse()
	if req.Version >= 4 {
		for _, txn := range req.Transactions {
			resp.Transactions = append(resp.Transactions, addPartitionsTo(ctx, c, req.Version, txn))
		}
		return resp
	}
	// Earlier versions hold one transaction, in different types.
	txn := kmsg.AddPartitionsToTxnRequestTransaction{TransactionalID: req.TransactionalID, ProducerID: req.ProducerID, ProducerEpoch: req.ProducerEpoch}
	for _, t := range req.Topics {
		txn.Topics = append(txn.Topics, kmsg.AddPartitionsToTxnRequestTransactionTopic(t))
	}
	for _, t := range addPartitionsTo(ctx, c, req.Version, txn).Topics {
		out := kmsg.AddPartitionsToTxnResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			out.Partitions = append(out.Partitions, kmsg.AddPartitionsToTxnResponseTopicPartition(p))
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp
}

func addPartitionsTo(ctx context.Context, c *call, version int16, req kmsg.AddPartitionsToTxnRequestTransaction) kmsg.AddPartitionsToTxnResponseTransaction {
	var partitions []core.TxnPartition
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			partitions = append(partitions, core.TxnPartition{Topic: t.Topic, Partition: topology.Partition(p)})
		}
	}
	from := txnProducer(req.TransactionalID, req.ProducerID, req.ProducerEpoch)
	err := c.cfg.Core.Transactions.AddPartitions(ctx, c.caller, from, partitions, req.VerifyOnly)
	resp := kmsg.AddPartitionsToTxnResponseTransaction{TransactionalID: req.TransactionalID}
	for _, t := range req.Topics {
		out := kmsg.AddPartitionsToTxnResponseTransactionTopic{Topic: t.Topic}
		for i, p := range partitions[:len(t.Partitions)] {
			code := cmp.Or(commonErrors.code(p.Err), transactionCode(err, version >= 2))
			if req.VerifyOnly && errors.Is(err, core.ErrTxnState) { // each partition has its own result
				own := c.cfg.Core.Transactions.AddPartitions(ctx, c.caller, from, partitions[i:i+1], true)
				if code = transactionCode(own, true); errors.Is(own, core.ErrTxnState) {
					code = kerr.TransactionAbortable.Code
				}
			}
			out.Partitions = append(out.Partitions, kmsg.AddPartitionsToTxnResponseTransactionTopicPartition{Partition: int32(p.Partition), ErrorCode: code})
		}
		resp.Topics, partitions = append(resp.Topics, out), partitions[len(t.Partitions):]
	}
	return resp
}

func addOffsetsToTxn(ctx context.Context, c *call, req *kmsg.AddOffsetsToTxnRequest) kmsg.Response {
	err := c.cfg.Core.Transactions.AddGroup(ctx, c.caller, txnProducer(req.TransactionalID, req.ProducerID, req.ProducerEpoch), req.Group)
	return &kmsg.AddOffsetsToTxnResponse{ErrorCode: transactionCode(err, req.Version >= 2)}
}

func commitTxnOffsets(ctx context.Context, c *call, req *kmsg.TxnOffsetCommitRequest) kmsg.Response {
	var offsets []core.KafkaOffset
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			offsets = append(offsets, core.KafkaOffset{
				Topic: t.Topic, Partition: topology.Partition(p.Partition),
				Offset: topology.Offset(p.Offset), LeaderEpoch: p.LeaderEpoch, Metadata: emptyIfNull(p.Metadata),
			})
		}
	}
	s := groupSession(req.Group, req.Generation, req.MemberID, req.InstanceID)
	s.ClientID, s.ClientHost = c.clientID, c.clientHost()
	from := txnProducer(req.TransactionalID, req.ProducerID, req.ProducerEpoch)
	err := c.cfg.Core.Transactions.CommitOffsets(ctx, c.caller, from, req.Version >= 5, s, offsets)
	switch notOpen := errors.Is(err, core.ErrTxnState) || errors.Is(err, core.ErrTxnEnded); {
	case notOpen && req.Version >= 4:
		err = kerr.TransactionAbortable
	case notOpen:
		err = kerr.InvalidTxnState
	case errors.Is(err, core.ErrTxnConcurrent): // which older clients do not expect here
		err = kerr.CoordinatorLoadInProgress
	}
	resp := kmsg.NewPtrTxnOffsetCommitResponse()
	for _, t := range req.Topics {
		out := kmsg.TxnOffsetCommitResponseTopic{Topic: t.Topic}
		for _, o := range offsets[:len(t.Partitions)] {
			code := cmp.Or(groupOffsetErrors.code(o.Err), transactionCode(err, false))
			out.Partitions = append(out.Partitions, kmsg.TxnOffsetCommitResponseTopicPartition{Partition: int32(o.Partition), ErrorCode: code})
		}
		resp.Topics, offsets = append(resp.Topics, out), offsets[len(t.Partitions):]
	}
	return resp
}

func endTxn(ctx context.Context, c *call, req *kmsg.EndTxnRequest) kmsg.Response {
	next, err := c.cfg.Core.Transactions.End(ctx, c.caller, core.TxnEnd{
		TxnProducer: txnProducer(req.TransactionalID, req.ProducerID, req.ProducerEpoch), Commit: req.Commit, NewEpoch: req.Version >= 5,
	})
	if err != nil {
		next = core.NoProducer
	}
	return &kmsg.EndTxnResponse{ErrorCode: transactionCode(err, req.Version >= 2), ProducerID: next.ID, ProducerEpoch: next.Epoch}
}
