package node

import (
	"context"

	"github.com/skeinmq/skein/internal/base/ageclock"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// clockKey holds the state of the age clock in the local database.
const clockKey = "w/timelines"

func (n *cluster) makeAgeClock() error {
	saved, err := n.db.Get([]byte(clockKey))
	if err != nil {
		return err
	}
	n.readClock = call.New(n.calls, "clock/read", func(context.Context, call.None) (ageclock.Reading, error) {
		return n.ages.Read(), nil
	})
	n.ages, err = ageclock.New(ageclock.Config{
		Wall: n.options.WallClock, Uptime: n.now, Saved: saved, Peers: n.clockPeers, Logger: n.component("clock"),
		Save: func(state []byte) error {
			return n.db.Update(true, func(put func(key, value []byte), _ func(key []byte)) { put([]byte(clockKey), state) })
		},
		Ask: func(ctx context.Context, peer int) (ageclock.Reading, error) {
			return n.readClock.At(ctx, topology.Ordinal(peer), call.None{})
		},
	})
	return err
}

func (n *cluster) clockPeers() (peers []int) {
	for _, peer := range n.Live() {
		peers = append(peers, int(peer))
	}
	return peers
}
