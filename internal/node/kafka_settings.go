package node

import (
	"net"

	"github.com/skeinmq/skein/internal/consuming/kafkagroups/groupmachine"
	"github.com/skeinmq/skein/internal/transport/kafka"
)

// kafkaSettings returns the settings that the Kafka listener at addr reports as broker configs.
func (n *node) kafkaSettings(addr net.Addr) kafka.Settings {
	s := kafka.Settings{
		ListenAddr: addr.String(), DataDir: n.cfg.DataDir, GroupRetention: n.cfg.GroupRetention,
		MinSessionTimeout: groupmachine.MinSessionTimeout, MaxSessionTimeout: groupmachine.MaxSessionTimeout, MaxOffsetMetadataBytes: groupmachine.MaxMetadataBytes,
		MaxTransactionTimeout: n.cfg.TransactionMaxTimeout, TransactionalIDRetention: n.cfg.TransactionalIDRetention,
	}
	if !n.cfg.FlushAlways {
		s.FlushInterval = n.cfg.FlushInterval
	}
	return s
}
