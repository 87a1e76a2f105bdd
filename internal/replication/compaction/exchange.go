package compaction

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

const callTimeout = 2 * time.Second

// errPeer means that a peer did not respond to an exchange.
var errPeer = fmt.Errorf("%w: no compaction status from a peer", topology.ErrUnavailable)

// status is the request and the response of an exchange. Each broker adopts the higher target and
// horizon, so exchanges may be repeated or reordered.
type status struct {
	Log     topology.LogID  `json:"log"`
	Target  topology.Offset `json:"target"`
	Horizon topology.Offset `json:"horizon"`
	Expired topology.Offset `json:"expired"` // the highest horizon that the sender allows
}

func (c *Cleaner) status(log topology.LogID) status {
	own := c.cfg.Store.Compaction(log)
	return status{Log: log, Target: own.Target, Horizon: own.Horizon, Expired: c.cfg.Store.ExpiredTombstones(log)}
}

// adopt takes over a peer's target and horizon.
func (c *Cleaner) adopt(peer status) error {
	p, known := c.cfg.Cluster.Placement(peer.Log)
	if !known && peer.Target > 0 {
		return topology.ErrUnknownTopic // a message never creates the log of an unknown topic (T3)
	}
	if !p.Replica && c.cfg.Store.Info(peer.Log).End == 0 {
		return nil // this broker has no copy
	}
	return c.cfg.Store.AdvanceCompaction(peer.Log, peer.Target, peer.Horizon)
}

func (c *Cleaner) handleExchange(_ context.Context, peer status) (status, error) {
	err := c.adopt(peer)
	own := c.status(peer.Log)
	own.Target, own.Horizon = max(own.Target, peer.Target), max(own.Horizon, peer.Horizon)
	return own, err
}

func (c *Cleaner) exchange(ctx context.Context, log topology.LogID, to topology.Ordinal) (status, error) {
	peer, err := c.exchangeCall.At(ctx, to, c.status(log))
	if err != nil {
		return peer, fmt.Errorf("%w: %w", errPeer, err)
	}
	return peer, c.adopt(peer)
}

// CheckCopy must succeed before consumers read the local copy of a compacted log (C5). Once per
// generation it asks the other holders for the horizon, which may have passed this copy while this
// broker was not a replica. It is safe for concurrent use.
func (c *Cleaner) CheckCopy(ctx context.Context, log topology.LogID) error {
	p, known := c.cfg.Cluster.Placement(log)
	if !known {
		return fmt.Errorf("%w: the replicas of %s are unknown", topology.ErrUnavailable, log)
	}
	if v, _ := c.checked.Load(log); v == p.Version {
		return nil
	}
	replicas, responded := len(p.Replicas), 0
	if p.Replica {
		replicas, responded = replicas+1, 1
	}
	for _, o := range p.Holders {
		switch _, err := c.exchange(ctx, log, o); {
		case errors.Is(err, errPeer):
		case err != nil:
			return err
		case slices.Contains(p.Replicas, o):
			responded++
		}
	}
	if responded <= replicas/2 {
		return errPeer
	}
	if p.Replica { // the horizon can pass a former replica at any time
		c.checked.Store(log, p.Version)
	}
	return nil
}
