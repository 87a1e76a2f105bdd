package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/ingest"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var (
	errMessageSets = errors.New("message formats before Kafka 0.11 are not supported; use Produce version 3 or later")
	errAcks        = errors.New("acks must be 0, 1 or all")
)

var produceErrors = errorMap{
	{errMessageSets, kerr.UnsupportedVersion},
	{errAcks, kerr.InvalidRequiredAcks},
	{core.ErrTxnForbidden, kerr.TransactionalIDAuthorizationFailed},
	{core.ErrTxnState, kerr.InvalidTxnState},
	{core.ErrTxnProducerID, kerr.InvalidProducerIDMapping},
	{core.ErrTxnSequence, kerr.InvalidProducerIDMapping}, // librdkafka can abort; a sequence error would be fatal
	{core.ErrTxnConcurrent, kerr.NotEnoughReplicas},      // as in Kafka: every client retries it
	{core.ErrTxnCoordinator, kerr.NotEnoughReplicas},
	{topology.ErrNotEnoughReplicas, kerr.NotEnoughReplicas},
	{topology.ErrNotEnoughCopies, kerr.NotEnoughReplicasAfterAppend},
	{core.ErrStaleEpoch, kerr.InvalidProducerEpoch},
	{core.ErrStaleSequence, kerr.OutOfOrderSequenceNumber},
	{core.ErrSequenceGap, kerr.OutOfOrderSequenceNumber},
	{recordbatch.ErrChecksum, kerr.CorruptMessage},
	{recordbatch.ErrTimestamp, kerr.InvalidTimestamp},
	{recordbatch.ErrCorrupt, kerr.InvalidRecord},
	{recordbatch.ErrNotAllowed, kerr.InvalidRecord},
	{recordbatch.ErrShort, kerr.InvalidRecord},
	{recordbatch.ErrNullKey, kerr.InvalidRecord},
	{topology.ErrInvalid, kerr.InvalidTopicException},
}

// produce queues the batches in socket order. Every write goes to a quorum, whatever acks says.
// Only acks=all is subject to min.insync.replicas.
func produce(ctx context.Context, c *call, req *kmsg.ProduceRequest) finisher {
	r := &core.BatchesRequest{Batches: producedBatches(req), Buffer: c.body, Reserved: c.reserved, Continued: c.continued, QuorumOnly: req.Acks != -1}
	if req.TransactionID != nil {
		r.TransactionalID, r.AddToTransaction = *req.TransactionID, req.Version >= 12
	}
	pending, err := c.cfg.Core.Appender.AppendBatches(ctx, c.caller, r)
	c.reserved = r.Reserved
	if err != nil {
		c.cfg.Metrics.produced[ingest.OutcomeOf(err)].Inc()
		c.login.disconnect(err) // the next request must not overtake this one
		return func() (kmsg.Response, error) { return nil, err }
	}
	return func() (kmsg.Response, error) {
		pending.Wait(ctx)
		outcome, err := produceOutcome(r.Batches)
		c.cfg.Metrics.produced[outcome].Inc()
		switch {
		case req.Acks != 0:
			return produceResponse(req, r), nil
		case err != nil: // a disconnect makes the client refresh its metadata
			return nil, fmt.Errorf("produce with acks=0: %w", err)
		}
		return nil, nil
	}
}

// producedBatches flattens req. If req is unsupported, every batch has the error.
func producedBatches(req *kmsg.ProduceRequest) []core.PartitionBatch {
	var err error
	switch {
	case req.Version < 3:
		err = errMessageSets
	case req.Acks < -1 || req.Acks > 1:
		err = errAcks
	}
	n := 0
	for _, t := range req.Topics {
		n += len(t.Partitions)
	}
	batches := make([]core.PartitionBatch, 0, n)
	for _, t := range req.Topics {
		err := err
		if err == nil { // as in Kafka, only Metadata reports a name as invalid
			err = withCode(kerr.UnknownTopicOrPartition, topology.CheckTopicName(t.Topic, true))
		}
		for _, p := range t.Partitions {
			batches = append(batches, core.PartitionBatch{Topic: t.Topic, Partition: topology.Partition(p.Partition), Bytes: p.Records, Err: err})
		}
	}
	return batches
}

// produceOutcome classifies a request by its first error, which it also returns.
func produceOutcome(batches []core.PartitionBatch) (_ ingest.Outcome, err error) {
	duplicate := len(batches) > 0
	for i := range batches {
		err, duplicate = cmp.Or(err, batches[i].Err), duplicate && batches[i].Duplicate
	}
	outcome := ingest.OutcomeOf(err)
	switch {
	case duplicate:
		outcome = ingest.Duplicate
	case errors.Is(err, recordbatch.ErrUnknownCodec), // for which Kafka has no code
		outcome == ingest.Failed && produceErrors.code(err) != kerr.UnknownServerError.Code:
		outcome = ingest.Invalid
	}
	return outcome, err
}

// maxProduceMessages limits the error messages of a response, which could otherwise be far larger
// than its request.
const maxProduceMessages = 100

func produceResponse(req *kmsg.ProduceRequest, r *core.BatchesRequest) *kmsg.ProduceResponse {
	partitions := make([]kmsg.ProduceResponseTopicPartition, len(r.Batches))
	messages := 0
	for i := range partitions {
		p, b := &partitions[i], &r.Batches[i]
		p.Default()
		p.Partition, p.BaseOffset = int32(b.Partition), -1
		switch {
		case b.Err == nil:
			p.BaseOffset, p.LogAppendTime, p.LogStartOffset = int64(b.Offset), b.AppendTime, int64(b.LogStart)
		case messages < maxProduceMessages:
			p.ErrorCode, p.ErrorMessage = produceErrors.describe(inVersion(req.Version, b.Err))
			messages++
		default:
			p.ErrorCode = produceErrors.code(inVersion(req.Version, b.Err))
		}
		if invalid, ok := errors.AsType[recordbatch.RecordErrors](b.Err); ok {
			p.LogStartOffset = int64(b.LogStart)
			for _, e := range invalid {
				_, message := produceErrors.describe(e.Err)
				p.ErrorRecords = append(p.ErrorRecords, kmsg.ProduceResponseTopicPartitionErrorRecord{RelativeOffset: int32(e.Index), ErrorMessage: message})
			}
		}
	}
	resp := &kmsg.ProduceResponse{ThrottleMillis: int32(r.Throttle.Milliseconds()), Topics: make([]kmsg.ProduceResponseTopic, len(req.Topics))}
	for i, t := range req.Topics {
		resp.Topics[i] = kmsg.ProduceResponseTopic{Topic: t.Topic, Partitions: slices.Clip(partitions[:len(t.Partitions)])}
		partitions = partitions[len(t.Partitions):]
	}
	mergeResults(resp)
	return resp
}

// inVersion gives a transactional error the code that later versions of Produce have for it (KIP-890).
func inVersion(version int16, err error) error {
	switch {
	case version >= 11 && errors.Is(err, core.ErrTxnState):
		return withCode(kerr.TransactionAbortable, err)
	case version >= 12 && errors.Is(err, core.ErrTxnConcurrent):
		return withCode(kerr.ConcurrentTransactions, err)
	}
	return err
}

// mergeResults leaves one entry for each topic and partition. A partition's first error prevails.
func mergeResults(resp *kmsg.ProduceResponse) {
	if len(resp.Topics) > 1 {
		resp.Topics = mergeRepeats(resp.Topics, func(t *kmsg.ProduceResponseTopic) string { return t.Topic }, func(first, t *kmsg.ProduceResponseTopic) {
			first.Partitions = append(first.Partitions, t.Partitions...)
		})
	}
	type partition = kmsg.ProduceResponseTopicPartition
	for i := range resp.Topics {
		t := &resp.Topics[i]
		t.Partitions = mergeRepeats(t.Partitions, func(p *partition) int32 { return p.Partition }, func(first, p *partition) {
			if first.ErrorCode == 0 && p.ErrorCode != 0 {
				*first = *p
			}
		})
	}
}

// mergeRepeats merges each element into the first with the same key, in place. Kafka responds once
// for a topic or partition that a request names twice.
func mergeRepeats[T any, K comparable](list []T, key func(*T) K, merge func(first, repeat *T)) []T {
	seen, out := map[K]int{}, list[:0]
	for i := range list {
		if first, ok := seen[key(&list[i])]; ok {
			merge(&out[first], &list[i])
		} else {
			seen[key(&list[i])], out = len(out), append(out, list[i])
		}
	}
	return out
}

// initProducerID draws a random ID, which needs no coordination: among a million IDs, the chance of
// any collision is 2e-7.
func initProducerID(ctx context.Context, c *call, req *kmsg.InitProducerIDRequest) kmsg.Response {
	if req.TransactionalID != nil {
		return initTxnProducer(ctx, c, req)
	}
	if g := c.cfg.Guard; g != nil && !g.Authorizer.Permits(c.caller, core.OpIdempotentWrite, core.ResourceCluster, "") {
		// Without current ACLs it issues an ID, which grants nothing, because a denial is fatal.
		if writes, err := g.PermitsSomeTopic(c.caller, core.OpWrite); err == nil && !writes {
			return &kmsg.InitProducerIDResponse{ErrorCode: kerr.ClusterAuthorizationFailed.Code, ProducerID: -1, ProducerEpoch: -1}
		}
	}
	return &kmsg.InitProducerIDResponse{ProducerID: 1 + rand.Int64N(core.MaxProducerID)}
}
