package node

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/interbroker"
	"github.com/skeinmq/skein/internal/topology"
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

// featureLevel returns the active feature level. It does not block.
func (n *node) featureLevel() topology.FeatureLevel {
	level := n.levels().Active
	if level < topology.LatestLevel && n.owner.ClusterID() == uuid.Nil {
		return topology.LevelUnknown
	}
	return level
}

func (n *node) levels() topology.FeatureLevels { return n.db.Identity().Levels() }

// raiseLevels persists the maximum of this broker's levels and to, and disconnects the peers that
// no longer qualify.
func (n *node) raiseLevels(to topology.FeatureLevels) error {
	raised, err := n.db.RaiseLevels(to)
	if !raised {
		return err
	}
	now := n.levels()
	n.log.Info().Int("active", int(now.Active)).Int("required", int(now.Required)).Msg("feature level raised")
	for _, o := range (cluster{n}).Live() {
		if peer, _ := n.gossip.Peer(o); peer.Levels.Supported < now.Required {
			n.gossip.Refuse(o, fmt.Errorf("its release does not support feature level %d", now.Required))
		}
	}
	return nil
}

// upgrade raises the cluster to the latest feature level. All brokers must be up, including those
// being decommissioned.
func (n *node) upgrade(ctx context.Context) error {
	const latest = topology.LatestLevel
	c := cluster{n}
	peers := append(c.Replicas(), c.Live()...)
	for o := range topology.Ordinal(n.size()) {
		peers = append(peers, o)
	}
	slices.Sort(peers)
	peers = slices.DeleteFunc(slices.Compact(peers), func(o topology.Ordinal) bool { return o == n.members.Self() })

	for _, o := range peers {
		switch peer, up := n.gossip.Peer(o); {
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
			if _, err := c.Call(ctx, o, levelCall, body); err != nil {
				return fmt.Errorf("%w: upgrade interrupted at broker %d; repeat it: %v", topology.ErrUnavailable, o, err)
			}
		}
		if err := n.raiseLevels(pass); err != nil {
			return err
		}
	}
	return nil
}

// selfInfo is what this broker tells its peers about itself.
func (n *node) selfInfo() topology.BrokerInfo {
	self := n.owner.Self()
	self.Levels, self.Kafka = n.levels(), n.listeners.kafka.advertised
	return self
}

// connectOwnership registers ownership with the gossiper and adds the levels to what they exchange.
func (n *node) connectOwnership() {
	n.gossip.SetSelf(n.selfInfo)
	n.gossip.SetAdmission(func(peer topology.BrokerInfo) error {
		if err := n.owner.Admit(peer); err != nil {
			return err
		}
		return n.adoptLevels(peer)
	})
	n.gossip.RegisterGenListener(func(ctx context.Context, from topology.Ordinal, req any) (any, error) {
		if d, ok := req.(topology.Digest); ok {
			if err := n.adoptLevels(d.Broker); err != nil {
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
		return nil, n.raiseLevels(to)
	})
}

// adoptLevels takes over a peer's levels. A peer that belongs to no cluster cannot raise the
// levels of a broker that does.
func (n *node) adoptLevels(peer topology.BrokerInfo) error {
	if peer.Cluster == uuid.Nil && n.owner.ClusterID() != uuid.Nil {
		return nil
	}
	return n.raiseLevels(peer.Levels)
}

// levelPeers adds the levels to outgoing digests.
type levelPeers struct {
	interbroker.Gossiper
	n *node
}

// Digest also sets the level of a new cluster. Broker 0 proposes genesis only after every
// broker has accepted its digest (O11), so all of them have the level before the first write.
func (p levelPeers) Digest(ctx context.Context, to topology.Ordinal, d topology.Digest) (topology.Digest, error) {
	if d.Broker.Ordinal == 0 && d.Broker.New && p.n.size() > 1 {
		if err := p.n.levelNewCluster(); err != nil {
			return topology.Digest{}, err
		}
	}
	d.Broker.Levels = p.n.levels()
	return p.Gossiper.Digest(ctx, to, d)
}

// levelNewCluster activates the highest level that all brokers support, if all others are new. The
// caller must be new too.
func (n *node) levelNewCluster() error {
	level := topology.LatestLevel
	for o := topology.Ordinal(1); int(o) < max(n.size(), n.members.Cluster().Known()); o++ {
		peer, up := n.gossip.Peer(o)
		if !up && int(o) >= n.size() {
			continue
		}
		if !peer.New {
			return nil
		}
		level = min(level, peer.Levels.Supported)
	}
	return n.raiseLevels(topology.FeatureLevels{Active: level, Required: level})
}
