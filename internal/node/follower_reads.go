package node

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/consuming"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// followerReads implements consuming.Replicas.
type followerReads struct {
	cluster
	leases sync.Map // *heldLease by the leader's ordinal
}

func (f *followerReads) View() consuming.ReplicaView {
	return &replicaView{followerReads: f, since: f.n.now()}
}

type replicaView struct {
	*followerReads
	since  time.Time
	inSync map[topology.GenerationID][]topology.Ordinal // nil until needed
}

var errNoReadLease = fmt.Errorf("%w: the leader has not confirmed that this follower is in sync", topology.ErrUnavailable)

func (v *replicaView) Follow(t *topology.Topic, p topology.Partition) (consuming.Followed, error) {
	log, at := t.Log(p), t.PartitionToken(p)
	if !v.Copies(at) {
		return consuming.Followed{}, topology.ErrNotLeader
	}
	route, _ := v.Route(at)
	id, decided, ok := v.n.replica.Followed(log, t.Layout())
	if !ok || id != route.Generation.ID() {
		return consuming.Followed{}, errNoReadLease
	}
	leader := route.Generation.Leader
	held, ok := v.leases.Load(leader)
	if !ok {
		held, _ = v.leases.LoadOrStore(leader, new(heldLease))
	}
	start, ok := held.(*heldLease).check(id, log, v.since, v.n.now, func() readLease { return v.requestReadLease(leader) })
	if !ok {
		return consuming.Followed{}, errNoReadLease
	}
	return consuming.Followed{Version: id.Version, Start: max(start, decided.Start), Begin: decided.End}, nil
}

func (v *replicaView) InZone(start token.Token, zone string) (topology.Ordinal, bool) {
	self, _ := v.n.gossip.Peer(v.n.members.Self())
	if self.Zone == zone {
		return 0, false
	}
	route, _ := v.Route(start)
	for _, r := range route.Generation.Replicas {
		if peer, up := v.n.gossip.Peer(r.Ordinal); !up || peer.Zone != zone || !servesFetchesOf(&peer, &self) {
			continue
		}
		if v.inSync == nil {
			v.inSync = v.InSync()
		}
		if slices.Contains(v.inSync[route.Generation.ID()], r.Ordinal) {
			return r.Ordinal, true
		}
	}
	return 0, false
}

// servesFetchesOf reports whether every Kafka client of a leader can fetch from a follower. Earlier
// releases reject fetches on followers.
func servesFetchesOf(follower, leader *topology.BrokerInfo) bool {
	for i, address := range leader.Kafka {
		if address != "" && follower.Kafka[i] == "" {
			return false
		}
	}
	return follower.Levels.Supported >= topology.Level4
}
