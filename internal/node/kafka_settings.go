package node

import (
	"net"

	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/consuming/kafkagroups/groupmachine"
	"github.com/skeinmq/skein/internal/transport/kafka"
)

// kafkaSettings returns the settings that the Kafka listener at addr reports as broker configs.
func kafkaSettings(cfg *conf.Settings, addr net.Addr) kafka.Settings {
	s := kafka.Settings{
		ListenAddr: addr.String(), DataDir: cfg.DataDir, GroupRetention: cfg.GroupRetention,
		MinSessionTimeout: groupmachine.MinSessionTimeout, MaxSessionTimeout: groupmachine.MaxSessionTimeout, MaxOffsetMetadataBytes: groupmachine.MaxMetadataBytes,
		MaxTransactionTimeout: cfg.TransactionMaxTimeout, TransactionalIDRetention: cfg.TransactionalIDRetention,
	}
	if !cfg.FlushAlways {
		s.FlushInterval = cfg.FlushInterval
	}
	return s
}
