package node

import (
	"github.com/skeinmq/skein/internal/consuming"
	"github.com/skeinmq/skein/internal/transport/consumehttp"
)

func (n *node) makeConsumers() (err error) {
	c := cluster{n}
	view := consuming.Cluster{
		Self: n.members.Self(), Lease: c, Quorum: c, Leaders: c, Generations: c, Peers: c, Remote: n.logs.Remote(),
		Gossiper: n.gossip, Forwarder: consumehttp.PeerClient{Transport: c}, Standalone: n.members.IsSingleNode(),
	}
	n.consumers, err = consuming.New(consuming.Config{
		Topics: n.catalogue, Logs: n.logs.Client(), Archive: n.logs.Evicted(), Transactions: n.txnLogs, Appender: n.coalescer, KV: n.db, Leadership: n.owner,
		Cluster:     view,
		IdleTimeout: n.cfg.ConsumerIdleTimeout, RejoinGrace: n.cfg.RejoinGrace, MaxWait: n.cfg.MaxPollWait, MaxBytes: n.cfg.MaxPollBytes,
		ResponseMemory: n.cfg.ReadMemoryBudget, MaxRecordBytes: n.cfg.MaxRecordBytes,
		RetryTimeout: n.cfg.ProduceTimeout, CommitInterval: n.cfg.CommitInterval,
		Streams: consuming.StreamConfig{
			Max: n.cfg.MaxStreams, Partitions: n.cfg.StreamPartitions, Heartbeat: n.cfg.StreamHeartbeat,
		},
		MaxRetries: n.cfg.MaxRetries, MaxOffsets: n.cfg.MaxGroupOffsets, DeadLetters: deadLetterWriter{n},
		GroupRetention: n.cfg.GroupRetention, FeatureLevel: n.featureLevel, CheckGroupName: n.checkNativeGroupName,
		Logger: n.component("consuming"), Registerer: n.registry,
	})
	return err
}

func (n *node) consumerAPI() *consumehttp.API {
	return consumehttp.New(consumehttp.Config{
		Groups: n.core.Groups, Offsets: n.core.Offsets, Fetcher: n.core.Fetcher, Streams: n.core.Streams,
		NewDecoder: n.decoder.ForResponse, FeatureLevel: n.featureLevel,
		Compress: n.cfg.PollCompression == "zstd", MaxIdleTimeout: n.cfg.ConsumerIdleTimeout,
	})
}
