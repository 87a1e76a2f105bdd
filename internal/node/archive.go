package node

import (
	"github.com/skeinmq/skein/internal/archive"
	"github.com/skeinmq/skein/internal/archive/claim"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/views/archiveview"
)

// archiving holds what the archiver and the backups share.
type archiving struct {
	logs    *archiveview.Logs
	cluster *archiveview.Cluster
	claim   *claim.Store
}

func (n *node) makeArchiver() (err error) {
	a := &n.archiving
	a.logs = archiveview.New(archiveview.Config{
		Views: n.logs, Topics: n.catalogue, Owner: n.owner, Writer: n.coalescer, Transactions: n.txnLogs, Calls: n.calls,
		Live: cluster{n}.Live, Replicas: cluster{n}.Replicas, Peer: n.gossip.Peer,
		ConfirmLed: n.leadership.ConfirmLed, AdvanceStart: n.starts.Advance, IdempotencyWindow: n.cfg.IdempotencyWindow,
		Incomplete: n.replica.IncompleteLogs, BeforeRetain: n.retention.RetentionLimit, KeepSharedKeys: n.keepSharedKeys,
	})
	a.cluster = a.logs.Cluster()
	a.claim, err = claim.New(claim.Config{
		Store: n.objects, Self: n.members.Self(), Cluster: a.cluster, Calls: n.calls, DB: n.db,
		Place: claim.PlaceOf(databaseDir(n.cfg.DataDir)), Logger: n.storeLogger(), Registerer: n.registry,
	})
	var store objectstore.Store
	if n.objects != nil {
		store = a.claim
	}
	n.archiver = archive.New(archive.Config{
		Store: store, Claim: a.claim, Logs: a.logs, Cluster: a.cluster, Age: n.ages.Age,
		Arrived:    func(log topology.LogID) { n.consumers.Wake(log); n.reads.Reader.Advanced(log) },
		CacheBytes: max(n.cfg.ReadMemoryBudget/2, 4<<20), MemoryLimit: conf.MemoryLimit(),
		Logger: n.component("archive"), Registerer: n.registry,
	})
	n.logs.Archiver = n.archiver
	return err
}

// withTieringDefaults adds the broker's local limits to the default settings of topics.
func (n *node) withTieringDefaults(c topology.TopicConfig) topology.TopicConfig {
	if n.cfg.LocalRetentionAge > 0 {
		c.RemoteStorage, c.LocalRetentionMS = new(true), milliseconds(n.cfg.LocalRetentionAge)
	}
	if n.cfg.LocalRetentionBytes > 0 {
		c.RemoteStorage, c.LocalRetentionBytes = new(true), &n.cfg.LocalRetentionBytes
	}
	return c
}
