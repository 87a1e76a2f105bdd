package reads

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/ownership"
	"github.com/skeinmq/skein/internal/replication"
)

var (
	testTopic = &topology.Topic{ID: uuid.UUID{1}, Partitions: 1}
	testLog   = testTopic.Log(0)
	testToken = testTopic.PartitionToken(0)
)

// fakeCluster has one range, which broker 0 leads. Tests change it between calls only.
type fakeCluster struct {
	generation topology.Generation
	brokers    []*fakeBroker
}

// fakeBroker implements the dependencies of the rules, and holds the rules that run on them.
type fakeBroker struct {
	cluster *fakeCluster
	self    topology.Ordinal
	calls   *call.Set

	down, stopped bool // the failure detector's verdict
	lagging       bool
	unleased      bool
	onConfirm     func()
	start         atomic.Int64

	hasArchive         bool
	startsEnd, deleted topology.Offset

	leadership *Leadership
	isr        *ISR
	leases     *Leases
	starts     *Starts
}

func newFakeCluster(size int) *fakeCluster {
	c := &fakeCluster{generation: topology.Generation{Range: token.Range{Start: token.Min, End: token.Min}, Version: 1}}
	for o := range topology.Ordinal(size) {
		b := &fakeBroker{cluster: c, self: o, calls: call.NewSet(o, c), onConfirm: func() {}}
		cfg := &Config{Self: o, Ownership: b, Replication: b, Peers: c, Calls: b.calls, Live: b.live, Now: time.Now}
		b.leadership, b.isr = NewLeadership(cfg), NewISR(cfg)
		b.leases = NewLeases(cfg, b.isr, func(token.Token) bool { return true })
		b.starts = NewStarts(cfg, b.leases, b)
		c.brokers = append(c.brokers, b)
		c.generation.Replicas = append(c.generation.Replicas, topology.Replica{Ordinal: o})
	}
	return c
}

func (c *fakeCluster) Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error) {
	if c.brokers[to].down {
		return nil, topology.ErrUnavailable
	}
	return c.brokers[to].calls.Calls()[name](ctx, 2, body) // only broker 2 requests leases
}

func (c *fakeCluster) Peer(o topology.Ordinal) (topology.BrokerInfo, bool) {
	return topology.BrokerInfo{}, !c.brokers[o].down
}

func (c *fakeCluster) IsHostStopped(o topology.Ordinal) bool { return c.brokers[o].stopped }

func (b *fakeBroker) live() (peers []topology.Ordinal) {
	for _, peer := range b.cluster.brokers {
		if peer != b && !peer.down {
			peers = append(peers, peer.self)
		}
	}
	return peers
}

func (b *fakeBroker) Routes() []ownership.Route {
	return []ownership.Route{{Generation: b.cluster.generation, Here: b.self == 0}}
}

func (b *fakeBroker) Lead(token.Token) (topology.Version, error) {
	if b.self != 0 {
		return 0, topology.ErrNotLeader
	}
	return b.cluster.generation.Version, nil
}

func (b *fakeBroker) Route(token.Token) (ownership.Route, bool) { return b.Routes()[0], true }
func (b *fakeBroker) Changed() <-chan struct{}                  { return nil }
func (b *fakeBroker) Lease(token.Token) bool                    { return !b.unleased }
func (b *fakeBroker) LeaseRenewable(token.Token) bool           { return false }
func (b *fakeBroker) HasInternalLogs(token.Token) bool          { return true }
func (b *fakeBroker) ServesReads(topology.Ordinal)              {}

func (b *fakeBroker) Confirm(context.Context, token.Token, time.Time) error {
	b.onConfirm()
	return nil
}

func (b *fakeBroker) Status() []replication.RangeStatus {
	s := replication.RangeStatus{Generation: b.cluster.generation, Role: "follower"}
	if b.self == 0 {
		s.Role = "leader"
		for _, f := range b.cluster.brokers[1:] {
			s.Followers = append(s.Followers, replication.FollowerStatus{Ordinal: f.self, KeepsUp: !f.lagging})
		}
	}
	return []replication.RangeStatus{s}
}

func (b *fakeBroker) Followed(topology.LogID, topology.Layout) (topology.GenerationID, topology.LogEnd, bool) {
	return b.cluster.generation.ID(), topology.LogEnd{}, b.self != 0
}

func (b *fakeBroker) StoreStart(req replication.StartRequest) error {
	b.start.Store(int64(req.Start))
	return nil
}

func (b *fakeBroker) AssumedStart(topology.LogID) topology.Offset {
	return topology.Offset(b.start.Load())
}
func (b *fakeBroker) MayBeEvicted(topology.LogID, topology.Offset) bool   { return b.hasArchive }
func (b *fakeBroker) StoredStartsEnd(topology.LogID) topology.Offset      { return b.startsEnd }
func (b *fakeBroker) MarkDeleted(_ topology.LogID, start topology.Offset) { b.deleted = start }
