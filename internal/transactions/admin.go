package transactions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/transactions/txnmachine"
)

type pageRequest struct {
	Shard      topology.Partition `json:"shard"`
	After      string             `json:"after,omitempty"`
	Unfinished bool               `json:"unfinished,omitempty"`
}

// List implements core.Transactions.
func (co *Coordinator) List(ctx context.Context, _ core.Caller, f core.TxnFilter) (all []core.Transaction, _ error) {
	for p, s := range co.logs.Shards() {
		if f.Local {
			if _, err := s.Leader(); err != nil { // no other broker would list this shard either
				return nil, fmt.Errorf("%w: %v", topology.ErrUnavailable, err)
			} else if !s.IsLeader() {
				continue
			}
		}
		for r := (pageRequest{Shard: topology.Partition(p), Unfinished: f.Unfinished}); ; {
			page, err := co.calls.list.at(ctx, call.Read, s, r)
			if err != nil {
				return nil, err
			}
			if len(page) == 0 {
				break
			}
			all, r.After = append(all, page...), page[len(page)-1].ID
		}
	}
	slices.SortFunc(all, func(a, b core.Transaction) int { return cmp.Compare(a.ID, b.ID) })
	return all, nil
}

func (co *Coordinator) page(ctx context.Context, r pageRequest) ([]core.Transaction, error) {
	if r.Shard < 0 || int64(r.Shard) >= shardCount() {
		return nil, core.Invalid("shard %d", r.Shard)
	}
	page, err := request(ctx, co.shard(r.Shard), time.Time{}, func(m *machine, reply txnmachine.Reply[[]core.Transaction]) {
		m.ListAfter(r.After, r.Unfinished, reply)
	})
	for i := range page {
		page[i].Coordinator = co.cfg.Self
	}
	return page, err
}

// Describe implements core.Transactions.
func (co *Coordinator) Describe(ctx context.Context, _ core.Caller, id string) (core.Transaction, error) {
	return co.callWithID(ctx, co.calls.describe, call.Read, id)
}

// Abort implements core.Transactions. It is not repeated after a lost response: that would report
// that nothing is open, or abort the next transaction.
func (co *Coordinator) Abort(ctx context.Context, _ core.Caller, id string) (core.Transaction, error) {
	return co.callWithID(ctx, co.calls.abort, call.AtMostOnce, id)
}

func (co *Coordinator) callWithID(ctx context.Context, c coordinatorCall[string, core.Transaction], kind call.Kind, id string) (core.Transaction, error) {
	if err := checkID(id); err != nil {
		return core.Transaction{}, err
	}
	return c.at(ctx, kind, co.logs.ShardOf(id), id)
}

func (co *Coordinator) describe(ctx context.Context, id string) (core.Transaction, error) {
	d, err := request(ctx, co.logs.ShardOf(id), time.Time{}, func(m *machine, reply txnmachine.Reply[txnmachine.Description]) {
		m.Describe(id, reply)
	})
	return co.withNames(d), err
}

func (co *Coordinator) abort(ctx context.Context, id string) (core.Transaction, error) {
	return co.abortIn(ctx, co.logs.ShardOf(id), func(m *machine, reply txnmachine.Reply[txnmachine.Description]) {
		m.Abort(time.Now(), id, reply)
	})
}

func (co *Coordinator) abortProducer(ctx context.Context, r producerRequest) (core.Transaction, error) {
	return co.abortIn(ctx, co.shard(partitionOfProducer(r.Producer.ID)), func(m *machine, reply txnmachine.Reply[txnmachine.Description]) {
		m.AbortProducer(time.Now(), r.Producer, r.Participants, reply)
	})
}

func (co *Coordinator) abortIn(ctx context.Context, s *shard, submit func(*machine, txnmachine.Reply[txnmachine.Description])) (core.Transaction, error) {
	d, err := request(ctx, s, time.Time{}, submit)
	if err == nil {
		awaitMarkers(ctx, s, d.ID)
	}
	return co.withNames(d), err
}

// AbortAt implements core.Transactions. Unlike Kafka, it never aborts only a part of a transaction.
// A partition ends a transaction that the coordinator does not know by itself (X8).
func (co *Coordinator) AbortAt(ctx context.Context, _ core.Caller, p core.ProducerEpoch, topic string, partition topology.Partition) error {
	t, err := co.findTopic(ctx, topic)
	if err == nil {
		var lookup core.PartitionLookup
		err = lookup.Resolve(ctx, co.cfg.Topics, &t, partition)
	}
	if err != nil {
		return err
	}
	r := producerRequest{p, txnmachine.Participants{Logs: []topology.LogID{t.Log(partition)}}}
	if _, err = co.calls.abortProducer.at(ctx, call.AtMostOnce, co.shard(partitionOfProducer(p.ID)), r); errors.Is(err, core.ErrNoOpenTransaction) {
		return core.ErrTxnState
	}
	return err
}

// withNames completes a description. It omits deleted topics.
func (co *Coordinator) withNames(d txnmachine.Description) core.Transaction {
	t := d.Transaction
	t.Coordinator = co.cfg.Self
	for _, log := range d.Logs {
		if topic, ok := co.cfg.Topics.ByID(log.Topic); ok {
			t.Partitions = append(t.Partitions, core.TxnPartition{Topic: topic.Name, Partition: log.Partition})
		}
	}
	slices.SortStableFunc(t.Partitions, func(a, b core.TxnPartition) int { return cmp.Compare(a.Topic, b.Topic) })
	return t
}

// TopicsInUse returns the topics that this broker may still send markers to. A marker for a deleted
// topic counts as written only while the catalog has its tombstone (T6).
func (co *Coordinator) TopicsInUse(ctx context.Context) (all []uuid.UUID, _ error) {
	for _, s := range co.logs.Shards() {
		topics, err := request(ctx, s, time.Time{}, func(m *machine, reply txnmachine.Reply[[]uuid.UUID]) { m.Topics(time.Now(), reply) })
		if err != nil && !errors.Is(err, topology.ErrNotLeader) {
			return nil, err
		}
		all = append(all, topics...)
	}
	return all, nil
}
