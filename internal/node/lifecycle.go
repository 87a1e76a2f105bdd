package node

import (
	"context"
	"fmt"

	"github.com/google/uuid"
	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/discovery"
	"github.com/skeinmq/skein/internal/discovery/kube"
	"github.com/skeinmq/skein/internal/interbroker"
	"github.com/skeinmq/skein/internal/node/lifecycle"
	"github.com/skeinmq/skein/internal/ownership"
)

// sourceOf returns the source of the broker list, or nil if the list is static.
func sourceOf(cfg *conf.Settings, log zerolog.Logger) (discovery.Source, error) {
	switch {
	case cfg.BrokersFile != "":
		return &discovery.File{Path: cfg.BrokersFile, Logger: log}, nil
	case cfg.StatefulSet != "":
		return kube.New(kube.Config{StatefulSet: cfg.StatefulSet, Logger: log})
	}
	return nil, nil
}

// defaultPartitions returns the partition count for a new topic that does not specify one.
func (n *cluster) defaultPartitions() int {
	if n.cfg.DefaultPartitions > 0 {
		return n.cfg.DefaultPartitions
	}
	return topology.DefaultPartitions(n.members.Cluster().Size())
}

// featureLevel returns the active feature level, or LevelUnknown until this broker has joined its cluster.
// A stored level is no sign of that, because two brokers with empty disks store the base level when they
// meet. It does not block.
func (n *cluster) featureLevel() topology.FeatureLevel {
	if n.owner.ClusterID() == uuid.Nil {
		return topology.LevelUnknown
	}
	return n.levels.Stored().Active
}

// checkJoined returns topology.ErrUnavailable while a broker with an empty disk has not joined its cluster.
func (n *cluster) checkJoined() error {
	if n.featureLevel() == topology.LevelUnknown {
		return fmt.Errorf("%w: this broker has not joined its cluster yet", topology.ErrUnavailable)
	}
	return nil
}

// connectOwnership registers ownership with the gossiper and adds the levels to what they exchange.
func (n *cluster) connectOwnership() {
	n.gossip.SetSelf(func() topology.BrokerInfo {
		self := n.owner.Self()
		self.Levels, self.Kafka, self.KafkaInterim = n.levels.Stored(), n.kafkaAddrs, n.kafkaInterim
		return self
	})
	n.gossip.SetAdmission(func(peer topology.BrokerInfo) error {
		if err := n.owner.Admit(peer); err != nil {
			return err
		}
		if n.members.Dynamic != nil {
			n.members.Dynamic.Learn(peer.Ordinal, peer.Host)
		}
		return n.levels.Adopt(peer, n.owner.ClusterID())
	})
	n.gossip.RegisterGenListener(levelListener{n.owner, n.levels})
}

// levelListener adopts the levels of incoming digests.
type levelListener struct {
	*ownership.Runner
	levels *lifecycle.Levels
}

func (l levelListener) OnRemoteDigest(ctx context.Context, from topology.Ordinal, d topology.Digest) (topology.Digest, error) {
	err := l.levels.Adopt(d.Broker, l.ClusterID())
	if err != nil {
		return topology.Digest{}, err
	}
	return l.Runner.OnRemoteDigest(ctx, from, d)
}

// levelPeers adds the levels to outgoing digests.
type levelPeers struct {
	interbroker.Gossiper
	levels *lifecycle.Levels
}

func (p levelPeers) Digest(ctx context.Context, to topology.Ordinal, d topology.Digest) (topology.Digest, error) {
	if err := p.levels.AddTo(&d); err != nil {
		return topology.Digest{}, err
	}
	return p.Gossiper.Digest(ctx, to, d)
}

func (n *services) makeLifecycle() error {
	n.decommissioner = &lifecycle.Decommissioner{
		Settings: &n.cfg, Logger: n.log, Members: n.members, Disk: n.db.Identity().Disk, PeerStatuses: n.peerStatuses, Abort: n.broken,
		HasRecords: func() bool { return n.store.HighestVersion() > 0 },
		IsUp:       n.gossip.IsHostUp,
		Deadline:   lifecycle.NewStopDeadline(&n.cfg),
	}
	n.rollout = &lifecycle.Rollout{
		Members: n.members, Started: n.started, StopTimeout: n.cfg.ShutdownQuorumTimeout, Stopping: &n.stopping, Abort: n.broken, Logger: n.log,
		Statuses: func(ctx context.Context) []topology.BrokerStatus {
			return append(n.peerStatuses(ctx), n.admin.Status())
		},
		IsUp: n.gossip.IsHostUp,
	}
	n.formerReplicas = &lifecycle.FormerReplicas{
		Store: n.store, Topics: n.catalogue.List, Ends: n.consumers.Admin.Ends, Logger: n.log,
		Moved: func(start token.Token) bool {
			_, err := n.Leader(start)
			return err == nil && !n.Copies(start)
		},
		MayDrop: func() bool { return !n.members.IsRemoved() },
		Surplus: &lifecycle.SurplusCopies{
			Self: n.members.Self(), Store: n.store, Open: history{n.owner}.Leader, Logger: n.log,
			UnlessReplica: n.replica.UnlessReplica, Complete: n.replica.Complete,
		},
		ReturnDelay: n.cfg.ReturnDelay,
	}
	n.formerReplicas.Surplus.Register(n.calls)
	return nil
}
