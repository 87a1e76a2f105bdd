package access

import (
	"context"
	"errors"
	"fmt"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// transactions applies Kafka's rules: a producer needs write on its transactional id, and the usual
// permissions on the topics and groups of the transaction.
type transactions struct {
	g    *Guard
	next core.Transactions
}

// requireID is require for a transactional id. Kafka has an error code for each type of resource,
// so a denial also matches core.ErrTxnForbidden.
func (g *Guard) requireID(c core.Caller, op core.Operation, id string) (grants, error) {
	gr, err := g.require(c, op, core.ResourceTransactionalID, id)
	if errors.Is(err, topology.ErrForbidden) || errors.Is(err, topology.ErrUnauthenticated) {
		err = fmt.Errorf("%w%.0w", err, core.ErrTxnForbidden)
	}
	return gr, err
}

func (w transactions) FindCoordinator(ctx context.Context, c core.Caller, id string) (topology.Ordinal, error) {
	if _, err := w.g.requireID(c, core.OpDescribe, id); err != nil {
		return 0, err
	}
	return w.next.FindCoordinator(ctx, c, id)
}

func (w transactions) InitProducer(ctx context.Context, c core.Caller, r core.TxnInit) (core.ProducerEpoch, error) {
	if _, err := w.g.requireID(c, core.OpWrite, r.TransactionalID); err != nil {
		return core.NoProducer, err
	}
	return w.next.InitProducer(ctx, c, r)
}

func (w transactions) AddPartitions(ctx context.Context, c core.Caller, p core.TxnProducer, partitions []core.TxnPartition, verifyOnly bool) error {
	gr, err := w.g.requireID(c, core.OpWrite, p.TransactionalID)
	if err != nil {
		return err
	}
	for i := range partitions {
		if topic := partitions[i].Topic; !gr.on(core.ResourceTopic, topic).has(core.OpWrite) {
			partitions[i].Err = w.g.deny(c, core.OpWrite, core.ResourceTopic, topic)
		}
	}
	return w.next.AddPartitions(ctx, c, p, partitions, verifyOnly)
}

func (w transactions) authorizeGroup(c core.Caller, p core.TxnProducer, group string) (grants, error) {
	if _, err := w.g.requireID(c, core.OpWrite, p.TransactionalID); err != nil {
		return grants{}, err
	}
	return w.g.require(c, core.OpRead, core.ResourceGroup, group)
}

func (w transactions) AddGroup(ctx context.Context, c core.Caller, p core.TxnProducer, group string) error {
	if _, err := w.authorizeGroup(c, p, group); err != nil {
		return err
	}
	return w.next.AddGroup(ctx, c, p, group)
}

func (w transactions) CommitOffsets(ctx context.Context, c core.Caller, p core.TxnProducer, addGroup bool, s core.KafkaSession, offsets []core.KafkaOffset) error {
	gr, err := w.authorizeGroup(c, p, s.Group)
	if err != nil {
		return err
	}
	kafkaGroups{g: w.g}.markDenied(c, gr, core.OpRead, offsets)
	return w.next.CommitOffsets(ctx, c, p, addGroup, s, offsets)
}

func (w transactions) End(ctx context.Context, c core.Caller, r core.TxnEnd) (core.ProducerEpoch, error) {
	if _, err := w.g.requireID(c, core.OpWrite, r.TransactionalID); err != nil {
		return core.NoProducer, err
	}
	return w.next.End(ctx, c, r)
}

func (w transactions) List(ctx context.Context, c core.Caller, f core.TxnFilter) ([]core.Transaction, error) {
	gr, err := w.g.requireList(c, core.ResourceTransactionalID)
	if err != nil {
		return nil, err
	}
	list, err := w.next.List(ctx, c, f)
	return without(list, func(t core.Transaction) bool {
		return !gr.on(core.ResourceTransactionalID, t.ID).has(core.OpDescribe)
	}), err
}

func (w transactions) Describe(ctx context.Context, c core.Caller, id string) (core.Transaction, error) {
	gr, err := w.g.requireID(c, core.OpDescribe, id)
	if err != nil {
		return core.Transaction{}, err
	}
	t, err := w.next.Describe(ctx, c, id)
	return gr.visibleParts(t), err
}

// Abort needs write, which also allows fencing the producer with InitProducer.
func (w transactions) Abort(ctx context.Context, c core.Caller, id string) (core.Transaction, error) {
	gr, err := w.g.requireID(c, core.OpWrite, id)
	if err != nil {
		return core.Transaction{}, err
	}
	t, err := w.next.Abort(ctx, c, id)
	w.g.audit.changed(c, "abort-transaction", id, nil, err)
	return gr.visibleParts(t), err
}

func (w transactions) AbortAt(ctx context.Context, c core.Caller, p core.ProducerEpoch, topic string, partition topology.Partition) error {
	return w.g.administer(c, "abort-transaction", fmt.Sprintf("producer %d", p.ID), nil, func() error {
		return w.next.AbortAt(ctx, c, p, topic, partition)
	})
}

// visibleParts removes the topics and groups that the caller may not describe.
func (gr *grants) visibleParts(t core.Transaction) core.Transaction {
	t.Partitions = without(t.Partitions, func(p core.TxnPartition) bool { return gr.hidesTopic(p.Topic) })
	t.Groups = without(t.Groups, func(name string) bool { return !gr.on(core.ResourceGroup, name).has(core.OpDescribe) })
	return t
}
