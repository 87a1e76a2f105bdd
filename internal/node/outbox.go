package node

import (
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/transactions/outbox"
)

func (n *node) makeOutbox() error {
	shared := n.statelogConfig("outbox")
	shared.Logs = n.logs.Searched()
	n.outbox = outbox.New(outbox.Config{
		Config: shared,
		Topics: n.catalogue, Producer: n.producer.Sealer(n.catalogue.DefaultPartitions), Holder: n.consumers.Holder, Queues: n.queues.Holder(), AdmitWrite: n.admitTransaction,
		Window: n.cfg.IdempotencyWindow, LeaderTimeout: n.cfg.ProduceTimeout, MemoryBytes: n.cfg.MemoryBudget / 2,
		Registerer: n.registry,
	})
	n.handleCalls(n.outbox.Calls())
	return nil
}

func (n *node) admitTransaction(start token.Token, bytes int64, finishing bool) error {
	route, _ := n.owner.Route(start) // without one, only the local disk is checked
	return n.replica.AdmitTransaction(route.Generation.ID(), bytes, finishing)
}
