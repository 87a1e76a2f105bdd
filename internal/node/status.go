package node

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/metadata/admin"
	"github.com/skeinmq/skein/internal/ownership"
	"github.com/skeinmq/skein/internal/replication"
	"github.com/skeinmq/skein/internal/transport/adminhttp"
)

// peerStatuses queries all live peers concurrently and omits those that fail.
func (n *cluster) peerStatuses(ctx context.Context) (list []topology.BrokerStatus) {
	for _, r := range n.status.AtEach(ctx, n.Live(), call.None{}) {
		if r.Err == nil && r.Value.Ordinal == r.Broker {
			list = append(list, r.Value)
		}
	}
	return list
}

// ranges returns the status of every range. It lists all replicas of a range led here, and only
// this broker for a range followed here.
func (n *cluster) ranges() []topology.RangeStatus {
	now := time.Now()
	replicated := map[topology.GenerationID]replication.RangeStatus{}
	for _, s := range n.replica.Status() {
		replicated[s.Generation.ID()] = s
	}
	var list []topology.RangeStatus
	for _, r := range n.owner.Ranges() {
		g := r.Generation
		out := topology.RangeStatus{Generation: g, State: topology.RangeOpen, Waits: r.Waits, PowerLoss: n.owner.PowerLoss(g.Range)}
		switch {
		case r.Waits != "":
			out.State = topology.RangeWaiting
		case r.Sealed:
			out.State = topology.RangeBetween
		}
		switch s := replicated[g.ID()]; s.Role {
		case "leader":
			out.Replicas = replicaStatus(&g, &s, now)
		case "follower":
			self, _ := g.Replica(n.members.Self())
			out.Replicas = []topology.ReplicaStatus{{Ordinal: self.Ordinal, Disk: self.Disk, Role: "follower", Missing: s.Missing}}
		}
		list = append(list, out)
	}
	return list
}

// replicaStatus returns the leader's view of the replicas of g.
func replicaStatus(g *topology.Generation, s *replication.RangeStatus, now time.Time) []topology.ReplicaStatus {
	list := make([]topology.ReplicaStatus, 0, len(g.Replicas))
	for _, r := range g.Replicas {
		out := topology.ReplicaStatus{Ordinal: r.Ordinal, Disk: r.Disk, Role: "follower", Missing: -1} // reported by the follower itself
		if r.Ordinal == g.Leader {
			out.Role, out.Connected, out.InStep, out.Missing = "leader", true, true, s.Missing
		}
		for _, f := range s.Followers {
			if f.Ordinal != r.Ordinal {
				continue
			}
			out.Connected = f.Connected
			out.InStep = f.InSync && f.KeepsUp // InSync alone ignores unacknowledged frames
			out.LagRecords, out.LagBytes = f.Lag, f.LagBytes
			out.Fault = f.Fault
			if f.Heard >= 0 {
				out.LastHeard = now.Add(-f.Heard).UTC()
			}
		}
		list = append(list, out)
	}
	return list
}

// history adapts ownership for the admin API.
type history struct{ *ownership.Runner }

// Leader returns the open generation that contains start.
func (h history) Leader(start token.Token) (topology.Generation, bool) {
	r, ok := h.Route(start)
	return r.Generation, ok && !r.Sealed
}

// reachableHistory names no leader that is down, or whose followers are. Its generation accepts no
// writes, and may have ended without this broker.
type reachableHistory struct {
	history
	quorum *quorumWatch
}

func (h reachableHistory) Leader(start token.Token) (topology.Generation, bool) {
	g, isOpen := h.history.Leader(start)
	return g, isOpen && h.quorum.reachesLeader(g)
}

func (n *services) makeAdmin() (*admin.Admin, error) {
	return admin.New(admin.Config{
		Topics: growingCatalog{n.catalogue, n.growth}, Logs: n.views.Led(), Archive: n.views.Evicted(), Groups: &n.groups, Members: n.members,
		Ownership: reachableHistory{history{n.owner}, &n.quorum},
		Broker: admin.Broker{
			Version: n.options.Version, Disk: n.db.Identity().Disk, FormerDisks: n.owner.Digest().Former, Run: n.run, Started: n.started,
			Ports: func() map[string]int {
				ports := map[string]int{
					"client": n.cfg.ClientPort, "producer": n.cfg.ProducerPort, "consumer": n.cfg.ConsumerPort,
					"metrics": n.cfg.MetricsPort, "producerBinary": n.cfg.ProducerBinaryPort,
				}
				if l := n.cfg.Kafka; l.Enabled {
					ports["kafka"] = l.Port
				}
				if l := n.cfg.KafkaExternal; l.Enabled {
					ports["kafkaExternal"] = l.Port
				}
				return ports
			},
			Dir: n.cfg.DataDir, Flush: flushPolicy(&n.cfg).String(),
			Settings:  func() map[string]string { return n.settingsInEffect().Shared() },
			Kafka:     func() topology.KafkaAddresses { return n.kafkaAddrs },
			DrainRate: max(n.cfg.DrainRate, cmp.Or(n.cfg.RepairRate, replication.BaseRepairRate)), DrainTimeout: n.cfg.DrainTimeout,
		},
		ExpiredBytes: func(t *topology.Topic, p topology.Partition) int64 { return n.reclaimer.ExpiredBytes(t, p) },
		CheckCompactable: func(ctx context.Context, c core.Caller, topic string) error {
			return n.queues.CheckCompactable(ctx, c, topic)
		},
		StreamPartitions: n.cfg.StreamPartitions,
		CheckGrowth: func(ctx context.Context, c core.Caller, t *topology.Topic) error {
			return n.jobs.CheckGrowth(ctx, c, t)
		},

		CaughtUp: n.rollout.CheckCaughtUp, StopRequested: n.rollout.StopRequested,
		Checks: []admin.Check{
			{Name: "disk", Ready: n.health.CheckServing},
			{Name: "topics", Ready: n.topicsReady}, {Name: "accounts", Ready: n.accountsReady},
			{Name: "quorum", Ready: n.quorum.checkReady},
			{Name: "shutdown", Ready: n.rollout.NotStopping}, {Name: "leaving", Ready: n.decommissioner.NotLeaving},
		},
		Repair:      n.replica,
		Produced:    n.coalescer.Produced,
		StoredBytes: n.store.Bytes,
		Zones:       n.owner.Zones,
		Founding:    n.owner.BootstrapStatus,
		Ranges:      n.ranges,
		Decided:     n.replica.Decided,
		DecidedEnd:  n.views.Led().DecidedEnd,
		Others:      n.peerStatuses,
		DialError:   n.gossip.DialError,
		Troubles: func() []topology.Trouble {
			return slices.Concat(n.troubles(), n.diskPressure.Troubles(), n.archiver.Troubles(), n.schemas.Troubles())
		},
		Impairments:     n.impairments,
		Stalling:        n.stalling,
		Ends:            n.consumers.Admin.Ends,
		HoldsAllRecords: ring{n.leadership, &n.cluster}.HoldsAllRecords,
		Peers:           &n.cluster,
		PeerLogs:        adminhttp.Forwarder(n.Forward).Logs,
		Recover:         n.owner.Recover,
		Levels:          n.levels.Stored,
		Upgrade:         n.levels.Upgrade,
		Logger:          n.log,

		LocalOffsetForTime: n.store.OffsetForTime,
	})
}
