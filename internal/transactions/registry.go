package transactions

import (
	"context"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/transactions/txnmachine"
)

// Join implements core.TxnRegistry.
func (co *Coordinator) Join(ctx context.Context, p core.TxnProducer, logs []topology.LogID, add bool) (core.TxnNumber, error) {
	return co.register(ctx, joinRequest{p, txnmachine.Participants{Logs: logs}, add})
}

// Unfinished implements core.TxnRegistry.
func (co *Coordinator) Unfinished(ctx context.Context, producerID int64, log topology.LogID) (core.TxnNumber, error) {
	r := producerRequest{core.ProducerEpoch{ID: producerID}, txnmachine.Participants{Logs: []topology.LogID{log}}}
	return co.calls.unfinished.at(ctx, call.Read, co.shard(partitionOfProducer(producerID)), r)
}

// IsUnfinished reports whether a transaction is open or still writing its markers.
func (co *Coordinator) IsUnfinished(ctx context.Context, txn core.KafkaTxn) (bool, error) {
	r := producerRequest{Producer: core.ProducerEpoch{ID: txn.ProducerID}}
	number, err := co.calls.unfinished.at(ctx, call.Read, co.shard(partitionOfProducer(txn.ProducerID)), r)
	return number == txn.Number, err
}

type joinRequest struct {
	Producer core.TxnProducer `json:"producer"`
	txnmachine.Participants
	Add bool `json:"add,omitempty"`
}

// register runs join at the coordinator.
func (co *Coordinator) register(ctx context.Context, r joinRequest) (core.TxnNumber, error) {
	if checkID(r.Producer.TransactionalID) != nil {
		return 0, core.ErrTxnProducerID
	}
	// The caller writes nothing unless the join succeeds, so a lost response leaves no write in doubt.
	return co.calls.join.at(ctx, call.Read, co.logs.ShardOf(r.Producer.TransactionalID), r)
}

func (co *Coordinator) join(ctx context.Context, received time.Time, r joinRequest) (core.TxnNumber, error) {
	id, start := r.Producer.TransactionalID, time.Now()
	joined, err := requestAfterMarkers(ctx, co.logs.ShardOf(id), id, received, func(m *machine, reply txnmachine.Reply[txnmachine.Joined]) {
		m.Join(time.Now(), r.Producer, r.Participants, r.Add, reply)
	})
	if err == nil && !joined.Stored {
		err = co.confirm(ctx, partitionOf(id), start)
	}
	return joined.Number, err
}

type producerRequest struct {
	Producer core.ProducerEpoch `json:"producer"`
	txnmachine.Participants
}

func (co *Coordinator) unfinished(ctx context.Context, r producerRequest) (core.TxnNumber, error) {
	p, start := partitionOfProducer(r.Producer.ID), time.Now()
	number, err := request(ctx, co.shard(p), time.Time{}, func(m *machine, reply txnmachine.Reply[core.TxnNumber]) {
		m.Unfinished(r.Producer.ID, r.Participants, reply)
	})
	if err == nil {
		err = co.confirm(ctx, p, start)
	}
	return number, err
}

// confirm makes a read that began at since linearizable without relying on the lease, which a paused
// broker could overstay (X2). It fails unless one generation spans the read and a quorum's response.
func (co *Coordinator) confirm(ctx context.Context, p topology.Partition, since time.Time) error {
	if err := co.cfg.Confirm(ctx, topology.TransactionStateTopic.PartitionToken(p), since); err != nil {
		return fmt.Errorf("%w: %v", topology.ErrUnavailable, err)
	}
	_, err := request(ctx, co.shard(p), since, func(_ *machine, reply txnmachine.Reply[struct{}]) { reply(struct{}{}, nil) })
	return err
}
