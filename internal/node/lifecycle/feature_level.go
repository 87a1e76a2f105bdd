package lifecycle

import (
	"context"
	"fmt"
	"slices"

	"github.com/google/uuid"
	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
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
//
// A broker runs at topology.BaseLevel or higher, whatever its directory stores, so a peer that lacks
// that level is rejected. The broker stores the base level just before it could first write in that
// level's formats: when it admits its first peer, or at its start if it needs no peer. Storing it on
// opening would be simpler, but a broker that was upgraded by mistake among much older ones could
// then not be rolled back.

// Levels stores and raises this broker's feature levels.
type Levels struct {
	DB             LevelStore
	Peers          Peers
	Members        *Membership
	Live, Replicas func() []topology.Ordinal // the peers that are up, and all brokers that replicate a range
	Logger         zerolog.Logger

	raiseAt call.Call[topology.FeatureLevels, call.None]
}

// LevelStore is implemented by *localdb.DB.
type LevelStore interface {
	Identity() localdb.Identity
	RaiseLevels(to topology.FeatureLevels) (raised bool, _ error)
}

// Peers holds the connections to other brokers.
type Peers interface {
	Peer(o topology.Ordinal) (_ topology.BrokerInfo, up bool)
	Refuse(o topology.Ordinal, why error) // disconnects a peer
}

// Register adds the call by which a peer raises this broker's levels.
func (l *Levels) Register(calls *call.Set) {
	l.raiseAt = call.New(calls, "cluster/level", func(_ context.Context, to topology.FeatureLevels) (call.None, error) {
		return call.None{}, l.Raise(to)
	})
}

// Stored returns the levels in the local database, or the base level if they are lower. It does not block.
func (l *Levels) Stored() topology.FeatureLevels { return l.DB.Identity().Levels() }

// Raise persists the maximum of Stored and to, and disconnects peers that lack support.
func (l *Levels) Raise(to topology.FeatureLevels) error {
	raised, err := l.DB.RaiseLevels(to)
	if !raised {
		return err
	}
	now := l.Stored()
	l.Logger.Info().Int("active", int(now.Active)).Int("required", int(now.Required)).Msg("feature level raised")
	for _, o := range l.Live() {
		if peer, _ := l.Peers.Peer(o); peer.Levels.Supported < now.Required {
			l.Peers.Refuse(o, fmt.Errorf("its release does not support feature level %d", now.Required))
		}
	}
	return nil
}

// StoreBase persists the base level, which locks out the releases that do not support it.
func (l *Levels) StoreBase() error {
	return l.Raise(topology.FeatureLevels{Active: topology.BaseLevel, Required: topology.BaseLevel})
}

// Upgrade raises the cluster to the latest feature level. All brokers must be up, including those
// being decommissioned.
func (l *Levels) Upgrade(ctx context.Context) error {
	const latest = topology.LatestLevel
	brokers := topology.Brokers(l.Members.Size(), l.Replicas(), l.Live())
	peers := slices.DeleteFunc(brokers, func(o topology.Ordinal) bool { return o == l.Members.Self() })

	for _, o := range peers {
		switch peer, up := l.Peers.Peer(o); {
		case !up:
			return fmt.Errorf("%w: broker %d is down; an upgrade needs all brokers", topology.ErrConflict, o)
		case peer.Levels.Supported < latest:
			return fmt.Errorf("%w: broker %d runs a release (%s) that does not support feature level %d; update it first",
				topology.ErrConflict, o, peer.Version, latest)
		}
	}
	for _, pass := range []topology.FeatureLevels{{Required: latest}, {Required: latest, Active: latest}} {
		for _, o := range peers {
			if _, err := l.raiseAt.At(ctx, o, pass); err != nil {
				return fmt.Errorf("%w: upgrade interrupted at broker %d; repeat it: %v", topology.ErrUnavailable, o, err)
			}
		}
		if err := l.Raise(pass); err != nil {
			return err
		}
	}
	return nil
}

// Adopt takes over the levels of an admitted peer. A peer that belongs to no cluster cannot raise a
// broker that does above the base level.
func (l *Levels) Adopt(peer topology.BrokerInfo, cluster uuid.UUID) error {
	if peer.Cluster == uuid.Nil && cluster != uuid.Nil {
		return l.StoreBase()
	}
	return l.Raise(peer.Levels)
}

// AddTo adds the levels to an outgoing digest. It also sets the level of a new cluster. Broker 0
// proposes genesis only after every broker has accepted its digest (O11), so all of them have the
// level before the first write.
func (l *Levels) AddTo(d *topology.Digest) (err error) {
	if d.Broker.Ordinal == 0 && d.Broker.New && l.Members.Size() > 1 {
		err = l.ActivateNewCluster()
	}
	d.Broker.Levels = l.Stored()
	return err
}

// ActivateNewCluster activates the highest level that all brokers support, if all others are new. The
// caller must be new too.
func (l *Levels) ActivateNewCluster() error {
	level := topology.LatestLevel
	for o := topology.Ordinal(1); int(o) < max(l.Members.Size(), l.Members.Cluster().Known()); o++ {
		peer, up := l.Peers.Peer(o)
		if !up && int(o) >= l.Members.Size() {
			continue
		}
		if !peer.New {
			return nil
		}
		level = min(level, peer.Levels.Supported)
	}
	return l.Raise(topology.FeatureLevels{Active: level, Required: level})
}
