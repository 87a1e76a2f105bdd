package node

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/consuming"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/consumehttp"
)

func (n *node) makeConsumers() (err error) {
	c := cluster{n}
	view := consuming.Cluster{
		Self: n.members.Self(), Lease: c, Quorum: c, Leaders: c, Generations: c, Peers: c, Remote: c,
		Gossiper: n.gossip, Forwarder: consumehttp.PeerClient{Transport: c},
	}
	if n.members.isSingleNode() {
		view.Standalone, view.Lease, view.Quorum, view.Generations = true, soleLeader{c}, soleLeader{c}, soleLeader{c}
	}
	n.consumers, err = consuming.New(consuming.Config{
		Topics: n.catalogue, Logs: n.clientLogs(), Archive: evictedLogs{n}, Transactions: n.txnLogs, Appender: n.coalescer, KV: n.db, Leadership: n.owner,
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

// soleLeader is the leadership of a static single node. No other broker can hold a lease or have
// written a log, so it serves groups as soon as it leads.
type soleLeader struct{ cluster }

func (l soleLeader) Serve(start token.Token) (topology.Version, error) { return l.Lead(start) }

func (soleLeader) Confirm(context.Context, token.Token, time.Time) error { return nil }

func (soleLeader) LogStart(context.Context, topology.LogID, token.Token) (topology.Offset, error) {
	return 0, nil
}

func (soleLeader) Begin(topology.LogID, token.Token) (topology.Offset, bool) { return 0, true }
