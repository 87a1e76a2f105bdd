package reads

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/consuming/read"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Leases grants read leases on a leader and holds them on a follower. It implements read.Replicas.
type Leases struct {
	cfg    *Config
	isr    *ISR
	copies func(start token.Token) bool
	lease  call.Call[null, readLease]
	grants readGrants
	held   sync.Map // *heldLease by the leader's ordinal
}

// NewLeases takes a function that reports whether this broker's disk is a replica of a range.
func NewLeases(cfg *Config, isr *ISR, copies func(start token.Token) bool) *Leases {
	l := &Leases{cfg: cfg, isr: isr, copies: copies}
	l.lease = call.NewFrom(cfg.Calls, "logs/read-lease", l.grant)
	return l
}

func (l *Leases) grant(_ context.Context, follower topology.Ordinal, _ null) (readLease, error) {
	l.cfg.Replication.ServesReads(follower)
	l.grants.retain(l.cfg.leads)
	return l.grants.grant(follower, keptUpIn(replicaReports(l.cfg.Replication.Status()), follower), l.cfg.Now()), nil
}

// TopicDeleted includes the deletion of a topic in future leases.
func (l *Leases) TopicDeleted(topic uuid.UUID) { l.grants.addDeletion(topic, l.cfg.Now()) }

// request returns an empty lease if the leader does not respond. It takes no context, because
// fetches share the result.
func (l *Leases) request(leader topology.Ordinal) readLease {
	if _, up := l.cfg.Peers.Peer(leader); !up {
		return readLease{}
	}
	ctx, cancel := context.WithTimeout(context.Background(), isrTimeout)
	defer cancel()
	lease, err := l.lease.At(ctx, leader, nil)
	if err != nil {
		return readLease{}
	}
	return lease
}

// View returns the view for one pass over the partitions of a fetch.
func (l *Leases) View() read.ReplicaView { return &replicaView{Leases: l, since: l.cfg.Now()} }

type replicaView struct {
	*Leases
	since  time.Time
	inSync map[topology.GenerationID][]topology.Ordinal // nil until needed
}

var errNoReadLease = fmt.Errorf("%w: the leader has not confirmed that this follower is in sync", topology.ErrUnavailable)

func (v *replicaView) Follow(t *topology.Topic, p topology.Partition) (read.Followed, error) {
	log, at := t.Log(p), t.PartitionToken(p)
	if !v.copies(at) {
		return read.Followed{}, topology.ErrNotLeader
	}
	route, _ := v.cfg.Ownership.Route(at)
	id, decided, ok := v.cfg.Replication.Followed(log, t.Layout())
	if !ok || id != route.Generation.ID() {
		return read.Followed{}, errNoReadLease
	}
	leader := route.Generation.Leader
	held, ok := v.held.Load(leader)
	if !ok {
		held, _ = v.held.LoadOrStore(leader, new(heldLease))
	}
	start, ok := held.(*heldLease).check(id, log, v.since, v.cfg.Now, func() readLease { return v.request(leader) })
	if !ok {
		return read.Followed{}, errNoReadLease
	}
	return read.Followed{Version: id.Version, Start: max(start, decided.Start), Begin: decided.End}, nil
}

func (v *replicaView) InZone(start token.Token, zone string) (topology.Ordinal, bool) {
	self, _ := v.cfg.Peers.Peer(v.cfg.Self)
	if self.Zone == zone {
		return 0, false
	}
	route, _ := v.cfg.Ownership.Route(start)
	for _, r := range route.Generation.Replicas {
		if peer, up := v.cfg.Peers.Peer(r.Ordinal); !up || peer.Zone != zone || !servesFetchesOf(&peer, &self) {
			continue
		}
		if v.inSync == nil {
			v.inSync = v.isr.InSync()
		}
		if slices.Contains(v.inSync[route.Generation.ID()], r.Ordinal) {
			return r.Ordinal, true
		}
	}
	return 0, false
}

// servesFetchesOf reports whether every Kafka client of a leader can fetch from a follower.
func servesFetchesOf(follower, leader *topology.BrokerInfo) bool {
	for i, address := range leader.Kafka {
		if address != "" && follower.Kafka[i] == "" {
			return false
		}
	}
	return true
}
