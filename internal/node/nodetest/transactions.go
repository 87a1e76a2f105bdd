package nodetest

import (
	"time"

	"github.com/skeinmq/skein/internal/core"
)

// Begin opens a Kafka transaction that includes partition 0 of a topic, and writes nothing.
func (b *Broker) Begin(id, topic string) {
	ctx, caller := b.t.Context(), core.Caller{}
	p, err := b.Core.Transactions.InitProducer(ctx, caller, core.TxnInit{
		TxnProducer: core.TxnProducer{TransactionalID: id, ProducerID: -1, Epoch: -1}, Timeout: 10 * time.Minute,
	})
	b.must(err)
	b.must(b.Core.Transactions.AddPartitions(ctx, caller, core.TxnProducer{TransactionalID: id, ProducerID: p.ID, Epoch: p.Epoch}, []core.TxnPartition{{Topic: topic}}, false))
}
