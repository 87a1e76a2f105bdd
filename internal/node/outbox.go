package node

import "github.com/skeinmq/skein/internal/transactions/outbox"

func (n *node) makeOutbox() error {
	shared := n.statelogConfig("outbox")
	shared.Logs = n.logs.Searched()
	n.outbox = outbox.New(outbox.Config{
		Config: shared,
		Topics: n.catalogue, Producer: n.producer.Sealer(n.catalogue.DefaultPartitions), Holder: n.consumers.Holder, Queues: n.queues.Holder(), AdmitWrite: n.store.Admit,
		Window: n.cfg.IdempotencyWindow, LeaderTimeout: n.cfg.ProduceTimeout, MemoryBytes: n.cfg.MemoryBudget / 2,
		Registerer: n.registry,
	})
	n.handleCalls(n.outbox.Calls())
	return nil
}
