package node

import (
	"context"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/metadata/topics"
	"github.com/skeinmq/skein/internal/ownership"
	"github.com/skeinmq/skein/internal/replication"
)

func (n *cluster) makeReplication() (err error) {
	sizes := call.New(n.calls, "repair/sizes", func(ctx context.Context, queries []replication.SizeQuery) ([]replication.Size, error) {
		return n.replica.LocalSizes(ctx, queries)
	})
	n.replica, err = replication.New(replication.Config{
		Self: n.members.Self(), Disk: n.db.Identity().Disk, Incarnation: n.run,
		Store: n.store, Ledger: n.db, Owner: &n.events, Topics: knownTopics{n.later.topics}, Streams: streams{n.gossip, sizes},
		Holders:  func(of token.Range) []topology.Ordinal { return n.owner.Holders(of) },
		GivenUp:  func(o topology.Ordinal) bool { return n.owner.AllDisksLost(o) },
		Departed: func(o topology.Ordinal) bool { return int(o) >= n.members.Size() && !n.gossip.IsHostUp(o) },
		Window:   n.cfg.ReplicationWindow, Lease: n.cfg.Lease, Heartbeat: n.cfg.HeartbeatInterval,
		FailureTimeout: n.cfg.FailureTimeout, RepairRate: n.cfg.RepairRate, FlushOnSeal: !n.cfg.FlushAlways, Now: n.now,
		DrainRate: n.drainRate,
		Skipped:   n.skipped.Add,
		Margins: func(log topology.LogID) topology.Margins {
			t, _ := n.later.topics().ByID(log.Topic)
			return t.MarginsOf(log.Partition)
		},
		Release: n.later.release, OnAppended: n.later.appended, OnTruncated: n.later.truncated,
		Logger: n.log, Registerer: n.registry,
	})
	n.gossip.HandleData(interbroker.Replication, 2*n.cfg.ReplicationWindow+replicationSlack, frames{n.replica})
	return err
}

// drainRate returns drain-rate while a decommissioning peer is running, and 0 otherwise.
func (n *cluster) drainRate() int64 {
	for o := n.members.Size(); o < n.members.Cluster().Known(); o++ {
		if n.gossip.IsHostUp(topology.Ordinal(o)) {
			return n.cfg.DrainRate
		}
	}
	return 0
}

// knownTopics adapts the catalogue for replication. It includes internal topics.
type knownTopics struct{ catalogue func() *topics.Catalogue }

func (k knownTopics) Known(topic uuid.UUID) replication.TopicState {
	switch k.catalogue().Known(topic) {
	case topics.Known:
		return replication.TopicKnown
	case topics.Deleted:
		return replication.TopicDeleted
	}
	return replication.TopicUnknown
}

func (k knownTopics) Deleted(topic uuid.UUID) bool { return k.catalogue().IsDeleted(topic) }

func (k knownTopics) Layout(topic uuid.UUID) topology.Layout { return k.catalogue().Layout(topic) }

func (k knownTopics) Learn(topic uuid.UUID) { k.catalogue().Learn(topic) }

// owner passes replication events to ownership, which is constructed after replication.
type owner struct{ *ownership.Runner }

func (o owner) Sealed(s replication.Sealed) { o.Runner.Sealed(ownership.Sealed(s)) }

// streams reads logs of other brokers for replication.
type streams struct {
	g     interbroker.Gossiper
	sizes call.Call[[]replication.SizeQuery, []replication.Size]
}

func (s streams) Sizes(ctx context.Context, peer topology.Ordinal, queries []replication.SizeQuery) ([]replication.Size, error) {
	return s.sizes.At(ctx, peer, queries)
}

func (s streams) Stream(ctx context.Context, peer topology.Ordinal, log topology.TopicDataID, from, to topology.Offset, maxBytes int, buf []byte) (replication.Streamed, []byte, error) {
	res, buf, err := s.g.StreamFile(ctx, []topology.Ordinal{peer}, &log, from, to, maxBytes, buf)
	return replication.Streamed{
		Batches: res.Batches, Next: res.Next, Start: res.Start, Ended: err == nil && res.End <= from,
		Damaged: res.Damaged, Compaction: res.Compaction,
	}, buf, err
}

// frames passes peer data connections to replication.
type frames struct{ r *replication.Runner }

func (f frames) Connected(c interbroker.Conn) { f.r.Connected(c) }

func (f frames) Disconnected(c interbroker.Conn) { f.r.Disconnected(c) }

func (f frames) Frame(c interbroker.Conn, kind byte, payload []byte) {
	f.r.Frame(c, kind, payload)
}
