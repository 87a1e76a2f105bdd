package reads

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Leadership checks that this broker's view of a range is current.
type Leadership struct {
	cfg *Config
}

// NewLeadership returns the rule for the broker that cfg describes.
func NewLeadership(cfg *Config) *Leadership { return &Leadership{cfg: cfg} }

// Serve returns the version under which this broker leads the range that contains start, and an
// error unless it holds the lease (P8).
func (l *Leadership) Serve(start token.Token) (topology.Version, error) {
	v, err := l.cfg.Ownership.Lead(start)
	if err == nil && !l.cfg.Replication.Lease(start) && !l.renewOwnLease(start) {
		if l.cfg.Replication.LeaseRenewable(start) {
			return v, clusterview.ErrLeaseRenewing
		}
		err = fmt.Errorf("%w: no recent response from a quorum, or the previous leader's lease has not expired", topology.ErrUnavailable)
	}
	return v, err
}

// renewOwnLease renews the lease of a generation without followers, which needs no round trip. A
// single broker thus serves at once after a pause of its process.
func (l *Leadership) renewOwnLease(start token.Token) bool {
	route, _ := l.cfg.Ownership.Route(start)
	return len(route.Generation.Replicas) == 1 &&
		l.cfg.Replication.Confirm(context.Background(), start, time.Now()) == nil && l.cfg.Replication.Lease(start)
}

// Leaders implements call.Ring. A part of the ring without a known generation has no leader.
func (l *Leadership) Leaders() []call.Leader {
	routes := l.cfg.Ownership.Routes()
	if len(routes) == 0 {
		return []call.Leader{{Broker: call.NoLeader}} // the zero Range is the whole ring
	}
	leaders := make([]call.Leader, 0, len(routes))
	for i, r := range routes {
		leader := call.Leader{Range: r.Generation.Range, Broker: r.Generation.Leader}
		_, isUp := l.cfg.Peers.Peer(leader.Broker)
		if r.Sealed || !isUp {
			leader.Broker = call.NoLeader
		}
		leaders = append(leaders, leader)

		next := routes[(i+1)%len(routes)].Generation.Start
		if r.Generation.End != next {
			leaders = append(leaders, call.Leader{Range: token.Range{Start: r.Generation.End, End: next}, Broker: call.NoLeader})
		}
	}
	return leaders
}

// renewalWait is how long a query waits for a lease that is being renewed.
const renewalWait = 200 * time.Millisecond

var errNotReady = fmt.Errorf("%w: this broker cannot serve the range", topology.ErrUnavailable)

// Serving implements call.Ring.
func (l *Leadership) Serving(ctx context.Context, r token.Range, needs call.Needs) (topology.Version, error) {
	version, err := l.Serve(r.Start)
	if errors.Is(err, clusterview.ErrLeaseRenewing) {
		ctx, cancel := context.WithTimeout(ctx, renewalWait)
		defer cancel()
		_ = l.cfg.Replication.Confirm(ctx, r.Start, time.Now()) // Serve reports the outcome
		version, err = l.Serve(r.Start)
	}
	if err != nil {
		return 0, err
	}
	if needs == call.InternalLogs && !l.cfg.Replication.HasInternalLogs(r.Start) {
		return 0, errNotReady
	}
	route, _ := l.cfg.Ownership.Route(r.Start)
	if route.Generation.Range != r || route.Generation.Version != version {
		return 0, errNotReady
	}
	return version, nil
}

// Confirm implements call.Ring.
func (l *Leadership) Confirm(ctx context.Context, r token.Range) error {
	return l.cfg.Replication.Confirm(ctx, r.Start, time.Now())
}

// ConfirmLed returns nil if this broker can serve the generations, and a quorum of each confirms it.
func (l *Leadership) ConfirmLed(ctx context.Context, ids []topology.GenerationID) error {
	received := time.Now()
	for _, id := range ids {
		v, err := l.Serve(id.Start)
		if err != nil || v != id.Version || !l.cfg.Replication.HasInternalLogs(id.Start) ||
			l.cfg.Replication.Confirm(ctx, id.Start, received) != nil ||
			!l.cfg.leads(id) { // or a later generation may have confirmed
			return fmt.Errorf("%w: broker %d cannot serve all of its ranges", topology.ErrUnavailable, l.cfg.Self)
		}
	}
	return nil
}
