package node

import (
	"context"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/views/logview"
	"github.com/skeinmq/skein/internal/views/reads"
)

// makeReads connects the rules for readers and the views of the logs. The catalogue, the cleaner and
// the archiver are built on these views, and add themselves to n.logs later.
func (n *node) makeReads() error {
	c := cluster{n}
	n.status = call.New(n.calls, "cluster/status", func(context.Context, call.None) (topology.BrokerStatus, error) {
		return n.admin.Status(), nil
	})
	cfg := &reads.Config{
		Self: n.members.Self(), Ownership: n.owner, Replication: n.replica, Peers: n.gossip, Calls: n.calls,
		Live: c.Live, Now: n.now, Status: n.status,
	}
	n.leadership, n.isr = reads.NewLeadership(cfg), reads.NewISR(cfg)
	n.logs = &logview.Sources{
		Self: n.members.Self(), Store: n.store, Ownership: n.owner, Replication: n.replica, Peers: n.gossip,
		HasArchive: n.objects != nil, FeatureLevel: n.featureLevel, Serve: n.leadership.Serve,
	}
	n.logs.Times = logview.NewTimeIndexes(n.logs, n.calls)
	n.logs.Retention = logview.NewRetention(n.logs, logview.RetentionConfig{
		Calls: n.calls, Incomplete: n.replica.IncompleteLogs, Policy: n.policy, Logger: n.component("retention"),
	})
	n.leases = reads.NewLeases(cfg, n.isr, c.Copies)
	n.starts = reads.NewStarts(cfg, n.leases, n.logs.Evicted())
	return nil
}

// logStarts implements read.LogStarts.
type logStarts struct{ n *node }

// AdvanceStart is advance for clients (M3).
func (s logStarts) AdvanceStart(ctx context.Context, t *topology.Topic, p topology.Partition, start topology.Offset) error {
	if err := t.CheckOpen(); err != nil {
		return err
	}
	return s.advance(ctx, t, p, start)
}

// advance raises the logical start, and then the local one (A3).
func (s logStarts) advance(ctx context.Context, t *topology.Topic, p topology.Partition, start topology.Offset) error {
	generation, err := s.n.owner.Lead(t.PartitionToken(p))
	if err != nil {
		return topology.ErrNotLeader
	}
	if err := topology.RequireLevel(s.n.featureLevel(), topology.Level3, "deleting records"); err != nil {
		return err
	}
	if err := s.n.archiver.DeleteRecords(ctx, t.Log(p), generation, start); err != nil {
		return err
	}
	return s.n.starts.Advance(ctx, t, p, start)
}
