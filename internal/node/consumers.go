package node

import (
	"github.com/skeinmq/skein/internal/consuming"
	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/read"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/consumehttp"
)

func (n *node) makeConsumers() (err error) {
	c := cluster{n}
	logs, peers, log := n.logs.Client(), consumehttp.PeerClient{Transport: c}, n.component("consuming")
	view, err := clusterview.New(clusterview.Config{
		Self: n.members.Self(), Topics: n.catalogue, Logs: logs, Leadership: n.owner, Lease: c, Quorum: c, Leaders: c, Peers: c,
		CanGrow: n.members.Dynamic != nil, FeatureLevel: n.featureLevel, RetryTimeout: n.cfg.ProduceTimeout, Logger: log,
		Impaired: func(peer topology.Ordinal) bool {
			_, impaired := n.health.Assessment().Impaired[peer]
			return impaired
		},
	})
	if err != nil {
		return err
	}
	n.reads, err = read.New(read.Config{
		Cluster: view, Forwarder: peers, Remote: n.logs.Remote(), Archive: n.logs.Evicted(), Transactions: n.txnLogs, Times: n.logs.Times,
		MaxWait: n.cfg.MaxPollWait, MaxBytes: n.cfg.MaxPollBytes, ResponseMemory: n.cfg.ReadMemoryBudget, MaxRecordBytes: n.cfg.MaxRecordBytes,
		Streams: read.StreamConfig{Max: n.cfg.MaxStreams, Partitions: n.cfg.StreamPartitions, Heartbeat: n.cfg.StreamHeartbeat},
		Logger:  log, Registerer: n.registry,
	})
	if err != nil {
		return err
	}
	n.consumers, err = consuming.New(consuming.Config{
		ListedBrokers: func() int { return n.members.Cluster().Size() },

		Cluster: view, Ring: ring{n.leadership, n}, Reads: n.reads, Topics: n.catalogue, Logs: logs, Appender: n.coalescer, Background: n.coalescer.Background(), KV: n.db,
		Generations: c, Forwarder: peers,
		IdleTimeout: n.cfg.ConsumerIdleTimeout, RejoinGrace: n.cfg.RejoinGrace, CommitInterval: n.cfg.CommitInterval,
		MaxRetries: n.cfg.MaxRetries, MaxOffsets: n.cfg.MaxGroupOffsets, DeadLetters: deadLetterWriter{n: n},
		GroupRetention: n.cfg.GroupRetention, CheckGroupName: n.groups.CheckNativeName,
		Logger: log, Registerer: n.registry,
	})
	return err
}

func (n *node) consumerAPI() *consumehttp.API {
	return consumehttp.New(consumehttp.Config{
		Groups: n.core.Groups, Offsets: n.core.Offsets, Fetcher: n.core.Fetcher, Streams: n.core.Streams, Blocked: n.core.Blocked,
		NewDecoder: n.decoder.ForResponse, FeatureLevel: n.featureLevel,
		Compress: n.cfg.PollCompression == "zstd", MaxIdleTimeout: n.cfg.ConsumerIdleTimeout,
	})
}
