package transactions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/statelog"
	"github.com/skeinmq/skein/internal/transactions/txnmachine"
)

// checkID accepts the ids that Kafka can store, and that JSON keeps unchanged.
func checkID(id string) error {
	if id == "" || len(id) > math.MaxInt16 || !utf8.ValidString(id) {
		return core.Invalid("transactional id: must be 1 to %d bytes of UTF-8", math.MaxInt16)
	}
	return nil
}

// FindCoordinator implements core.Transactions.
func (co *Coordinator) FindCoordinator(_ context.Context, _ core.Caller, id string) (topology.Ordinal, error) {
	return co.logs.ShardOf(id).Leader()
}

// InitProducer implements core.Transactions.
func (co *Coordinator) InitProducer(ctx context.Context, c core.Caller, r core.TxnInit) (core.ProducerEpoch, error) {
	id := r.TransactionalID
	if err := checkID(id); err != nil {
		return core.NoProducer, err
	}
	owner := cmp.Or(c.Principal, "anonymous at "+r.ClientHost)
	return requestAfterMarkers(ctx, co.logs.ShardOf(id), id, c.Received, func(m *machine, reply txnmachine.Reply[core.ProducerEpoch]) {
		m.Init(time.Now(), owner, r, reply)
	})
}

// findTopic returns topology.ErrUnknownTopic or topology.ErrUnavailable if it fails.
func (co *Coordinator) findTopic(ctx context.Context, name string) (topology.Topic, error) {
	if topology.CheckTopicName(name, false) != nil {
		return topology.Topic{}, topology.ErrUnknownTopic
	}
	t, err := co.cfg.Topics.Find(ctx, name)
	if err != nil && !errors.Is(err, topology.ErrUnknownTopic) {
		err = fmt.Errorf("%w: %v", topology.ErrUnavailable, err)
	}
	return t, err
}

// AddPartitions implements core.Transactions.
func (co *Coordinator) AddPartitions(ctx context.Context, c core.Caller, p core.TxnProducer, partitions []core.TxnPartition, verifyOnly bool) error {
	var logs []topology.LogID
	var t topology.Topic
	var lookup core.PartitionLookup
	for i := range partitions {
		part := &partitions[i]
		if part.Err != nil {
			continue
		}
		if t.Name != part.Topic {
			var err error
			if t, err = co.findTopic(ctx, part.Topic); errors.Is(err, topology.ErrUnavailable) {
				return err
			}
			t.Name = part.Topic // an unknown topic has no partitions
		}
		err := lookup.Resolve(ctx, co.cfg.Topics, &t, part.Partition)
		if errors.Is(err, topology.ErrUnavailable) {
			return err
		}
		if err != nil {
			part.Err = topology.ErrUnknownTopic
		} else if part.Err = t.CheckOpen(); part.Err == nil { // a marker would take an offset of the import (M3)
			logs = append(logs, t.Log(part.Partition))
		}
	}
	if len(logs) < len(partitions) {
		return core.ErrNotAttempted
	}
	return co.add(ctx, c, joinRequest{p, txnmachine.Participants{Logs: logs}, !verifyOnly})
}

// AddGroup implements core.Transactions.
func (co *Coordinator) AddGroup(ctx context.Context, c core.Caller, p core.TxnProducer, group string) error {
	if err := core.CheckKafkaGroupID(group); err != nil {
		return err
	}
	return co.add(ctx, c, joinRequest{p, txnmachine.Participants{Groups: []string{group}}, true})
}

func (co *Coordinator) add(ctx context.Context, c core.Caller, r joinRequest) error {
	if err := checkID(r.Producer.TransactionalID); err != nil {
		return err
	}
	_, err := co.join(ctx, c.Received, r)
	return err
}

// CommitOffsets implements core.Transactions.
func (co *Coordinator) CommitOffsets(ctx context.Context, c core.Caller, p core.TxnProducer, addGroup bool, s core.KafkaSession, offsets []core.KafkaOffset) error {
	if err := core.CheckKafkaGroupID(s.Group); err != nil {
		return err
	}
	number, err := co.register(ctx, joinRequest{p, txnmachine.Participants{Groups: []string{s.Group}}, addGroup})
	if err != nil {
		return err
	}
	txn := core.KafkaTxn{TransactionalID: p.TransactionalID, ProducerID: p.ProducerID, Number: number}
	return co.cfg.Groups.CommitTxnOffsets(ctx, c, s, txn, offsets)
}

// End implements core.Transactions. It waits briefly for the markers, so that the producer normally
// finds its records readable and its offsets committed.
func (co *Coordinator) End(ctx context.Context, c core.Caller, r core.TxnEnd) (next core.ProducerEpoch, err error) {
	id := r.TransactionalID
	if err := checkID(id); err != nil {
		return core.NoProducer, err
	}
	s := co.logs.ShardOf(id)
	end := func(m *machine, reply txnmachine.Reply[core.ProducerEpoch]) {
		// Without a new epoch, only its age shows that a request is meant for an earlier transaction (X4).
		// If its client is still waiting, it repeats the request.
		if !r.NewEpoch && !c.Received.IsZero() && m.BeganAfter(id, c.Received) {
			reply(core.NoProducer, core.ErrTxnConcurrent)
			return
		}
		m.End(time.Now(), r, reply)
	}
	if r.Commit { // which no earlier transaction's markers can delay
		deciding, cancel := context.WithTimeout(ctx, writeTimeout)
		defer cancel()
		next, err = statelog.Decide(deciding, s, c.Received, end)
	} else {
		next, err = requestAfterMarkers(ctx, s, id, c.Received, end)
	}
	if err == nil {
		awaitMarkers(ctx, s, id)
	}
	return next, err
}
