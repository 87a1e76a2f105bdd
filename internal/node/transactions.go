package node

import (
	"github.com/skeinmq/skein/internal/transactions"
)

// makeTransactions also runs without a Kafka listener, because peers that have one call this broker.
func (n *node) makeTransactions() error {
	cfg := transactions.Config{
		Config: n.statelogConfig("transactions"),
		Topics: n.catalogue, Groups: n.kafkaGroups, Markers: n.txnLogs, Confirm: cluster{n}.Confirm,
		ExpiryTime: n.expiryTime(n.cfg.TransactionalIDRetention),
		MaxTimeout: n.cfg.TransactionMaxTimeout, Retention: n.cfg.TransactionalIDRetention,
		MemoryBytes: n.cfg.TransactionMemory, Registerer: n.registry,
	}
	n.transactions = transactions.New(cfg)
	n.handleCalls(n.transactions.Calls())
	return nil
}
