package reads

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Leadership checks that this broker's view of a range is current.
type Leadership struct {
	cfg     *Config
	confirm call.Call[[]topology.GenerationID, null]
}

// NewLeadership adds its call to cfg.Calls, as the other constructors do.
func NewLeadership(cfg *Config) *Leadership {
	l := &Leadership{cfg: cfg}
	l.confirm = call.New(cfg.Calls, "cluster/confirm", func(ctx context.Context, ids []topology.GenerationID) (null, error) {
		return nil, l.ConfirmLed(ctx, ids)
	})
	return l
}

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

// ConfirmAll returns nil if every range has a confirmed leader (P12) that can read its internal logs.
// It skips leaders whose release lacks the call.
func (l *Leadership) ConfirmAll(ctx context.Context) error {
	byLeader := map[topology.Ordinal][]topology.GenerationID{}
	for _, r := range l.cfg.Ownership.Routes() {
		byLeader[r.Generation.Leader] = append(byLeader[r.Generation.Leader], r.Generation.ID())
	}
	if len(byLeader) == 0 {
		return errors.New("no leader has been elected yet")
	}
	for _, r := range call.Each(slices.Collect(maps.Keys(byLeader)), func(leader topology.Ordinal) (null, error) {
		if peer, up := l.cfg.Peers.Peer(leader); up && peer.Levels.Supported < topology.Level4 {
			return nil, nil
		}
		return l.confirm.At(ctx, leader, byLeader[leader])
	}) {
		if r.Err != nil {
			return r.Err
		}
	}
	return nil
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
