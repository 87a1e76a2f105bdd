package node

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/google/uuid"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker"
	"github.com/skeinmq/skein/internal/localdb"
)

// An upgrade raises the feature level in three passes over all brokers:
//
//  1. Check that every broker supports the level. Nothing changes if one does not.
//  2. Every broker persists the level as required. From then on an older release can neither open
//     that broker's data directory nor connect to it.
//  3. Every broker persists the level as active and starts to use its features.
//
// Invariant: a level is active on a broker only after all members have required it. A broker can
// therefore adopt the levels of any peer. Hellos and digests carry them, so a broker with an empty
// disk locks out older releases before it receives its first record. Levels only grow, so an
// interrupted upgrade can be repeated through any broker.
//
// A record in the topic log would not be enough, because a broker replicates data before it has
// read that log.

// levelCall names the peer call that raises a broker's levels.
const levelCall = "cluster/level"

// featureLevels stores and raises this broker's feature levels.
type featureLevels struct {
	db             *localdb.DB
	gossip         interbroker.Gossiper
	members        *membership
	live, replicas func() []topology.Ordinal // see cluster.Live and cluster.Replicas
	log            zerolog.Logger
}

func (l *featureLevels) stored() topology.FeatureLevels { return l.db.Identity().Levels() }

// raise persists the maximum of the stored levels and to, and disconnects peers that lack support.
func (l *featureLevels) raise(to topology.FeatureLevels) error {
	raised, err := l.db.RaiseLevels(to)
	if !raised {
		return err
	}
	now := l.stored()
	l.log.Info().Int("active", int(now.Active)).Int("required", int(now.Required)).Msg("feature level raised")
	for _, o := range l.live() {
		if peer, _ := l.gossip.Peer(o); peer.Levels.Supported < now.Required {
			l.gossip.Refuse(o, fmt.Errorf("its release does not support feature level %d", now.Required))
		}
	}
	return nil
}

// upgrade raises the cluster to the latest feature level. All brokers must be up, including those
// being decommissioned.
func (l *featureLevels) upgrade(ctx context.Context) error {
	const latest = topology.LatestLevel
	peers := append(l.replicas(), l.live()...)
	for o := range topology.Ordinal(l.members.size()) {
		peers = append(peers, o)
	}
	slices.Sort(peers)
	peers = slices.DeleteFunc(slices.Compact(peers), func(o topology.Ordinal) bool { return o == l.members.Self() })

	for _, o := range peers {
		switch peer, up := l.gossip.Peer(o); {
		case !up:
			return fmt.Errorf("%w: broker %d is down; an upgrade needs all brokers", topology.ErrConflict, o)
		case peer.Levels.Supported < latest:
			return fmt.Errorf("%w: broker %d runs a release (%s) that does not support feature level %d; update it first",
				topology.ErrConflict, o, peer.Version, latest)
		}
	}
	for _, pass := range []topology.FeatureLevels{{Required: latest}, {Required: latest, Active: latest}} {
		body, err := json.Marshal(pass)
		if err != nil {
			return err
		}
		for _, o := range peers {
			if _, err := l.gossip.Call(ctx, o, levelCall, body); err != nil {
				return fmt.Errorf("%w: upgrade interrupted at broker %d; repeat it: %v", topology.ErrUnavailable, o, err)
			}
		}
		if err := l.raise(pass); err != nil {
			return err
		}
	}
	return nil
}

// adopt takes over a peer's levels. A peer that belongs to no cluster cannot raise the levels of a
// broker that does.
func (l *featureLevels) adopt(peer topology.BrokerInfo, cluster uuid.UUID) error {
	if peer.Cluster == uuid.Nil && cluster != uuid.Nil {
		return nil
	}
	return l.raise(peer.Levels)
}

// levelPeers adds the levels to outgoing digests.
type levelPeers struct {
	interbroker.Gossiper
	levels *featureLevels
}

// Digest also sets the level of a new cluster. Broker 0 proposes genesis only after every
// broker has accepted its digest (O11), so all of them have the level before the first write.
func (p levelPeers) Digest(ctx context.Context, to topology.Ordinal, d topology.Digest) (topology.Digest, error) {
	if d.Broker.Ordinal == 0 && d.Broker.New && p.levels.members.size() > 1 {
		if err := p.levels.activateNewCluster(); err != nil {
			return topology.Digest{}, err
		}
	}
	d.Broker.Levels = p.levels.stored()
	return p.Gossiper.Digest(ctx, to, d)
}

// activateNewCluster activates the highest level that all brokers support, if all others are new. The
// caller must be new too.
func (l *featureLevels) activateNewCluster() error {
	level := topology.LatestLevel
	for o := topology.Ordinal(1); int(o) < max(l.members.size(), l.members.Cluster().Known()); o++ {
		peer, up := l.gossip.Peer(o)
		if !up && int(o) >= l.members.size() {
			continue
		}
		if !peer.New {
			return nil
		}
		level = min(level, peer.Levels.Supported)
	}
	return l.raise(topology.FeatureLevels{Active: level, Required: level})
}

// featureLevel returns the active feature level. It does not block.
func (n *node) featureLevel() topology.FeatureLevel {
	level := n.levels.stored().Active
	if level < topology.LatestLevel && n.owner.ClusterID() == uuid.Nil {
		return topology.LevelUnknown
	}
	return level
}

// connectOwnership registers ownership with the gossiper and adds the levels to what they exchange.
func (n *node) connectOwnership() {
	n.gossip.SetSelf(func() topology.BrokerInfo {
		self := n.owner.Self()
		self.Levels, self.Kafka = n.levels.stored(), n.listeners.kafka.advertised
		return self
	})
	n.gossip.SetAdmission(func(peer topology.BrokerInfo) error {
		if err := n.owner.Admit(peer); err != nil {
			return err
		}
		return n.levels.adopt(peer, n.owner.ClusterID())
	})
	n.gossip.RegisterGenListener(func(ctx context.Context, from topology.Ordinal, req any) (any, error) {
		if d, ok := req.(topology.Digest); ok {
			if err := n.levels.adopt(d.Broker, n.owner.ClusterID()); err != nil {
				return nil, err
			}
		}
		return n.owner.Handle(ctx, from, req)
	})
	n.gossip.HandleCall(levelCall, func(_ context.Context, _ topology.Ordinal, body []byte) ([]byte, error) {
		var to topology.FeatureLevels
		if err := json.Unmarshal(body, &to); err != nil {
			return nil, err
		}
		return nil, n.levels.raise(to)
	})
}
