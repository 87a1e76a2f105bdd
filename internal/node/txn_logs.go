package node

import (
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/transactions/txnlog"
	"github.com/skeinmq/skein/internal/views/logview"
)

func (n *node) makeTxnLogs() error {
	n.txnLogs = txnlog.New(txnlog.Config{
		Self: n.members.Self(), Cluster: cluster{n}, Appender: n.coalescer, FeatureLevel: n.featureLevel, Logger: n.component("txnlog"),
		Store: &logview.Transactions{Consumed: n.logs.Consumed(), FlushAlways: n.cfg.FlushAlways}, Topics: n.catalogue, Markers: n.coalescer,
		Registry:     func() core.TxnRegistry { return n.transactions },
		LogicalStart: n.logs.Evicted().Start, MaxOpen: n.cfg.MaxProducers, Registerer: n.registry,
	})
	n.handleCalls(n.txnLogs.Calls())
	return nil
}
