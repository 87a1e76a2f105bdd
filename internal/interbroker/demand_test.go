package interbroker

import (
	"errors"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
)

// withoutNeighbors configures a broker that shares no range and echoes forwarded frames.
var withoutNeighbors = setup{before: func(g *gossiper) {
	g.SetNeighbors(nil)
	g.HandleData(Replication, 1<<20, newDataRecorder())
	g.RegisterReroutedMessageListener(1<<20, func(_ topology.Ordinal, request []byte, reply Reply) {
		reply([][]byte{[]byte(string(request))}, nil)
	})
}}

func TestDataConnectionsFollowDemand(t *testing.T) {
	cfg := withoutNeighbors
	cfg.options.DataIdleTimeout = 200 * time.Millisecond
	a := newWorld(t, 3).startAll(cfg)[0]
	wantOpen := func(n float64) {
		t.Helper()
		eventually(t, "the expected data connections", func() bool { return sum(t, a.reg, "skein_peer_data_connections") == n })
	}
	for range 2 {
		wantOpen(0)
		if reply, err := a.SendToLeader(t.Context(), 2, [][]byte{[]byte("x")}, nil); err != nil || string(reply) != "x" {
			t.Fatalf("forward without a connection: %q, %v", reply, err)
		}
	}
	a.SetNeighbors([]topology.Ordinal{1})
	wantOpen(purposes)
	a.SetNeighbors(nil)
	wantOpen(0)
}

func TestSilentPeerOutsideTheNeighbors(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	w := newWorld(t, 3)
	w.cfg.FailureTimeout = 400 * time.Millisecond
	cfg := withoutNeighbors
	cfg.options.CallTimeout = 5 * w.cfg.FailureTimeout // ends before the first periodic ping
	nodes := w.startAll(cfg)
	w.faults.setStall(w.hosts[2], true)
	if _, err := nodes[0].ReadBrokerIsUp(t.Context(), 2, 1); !errors.Is(err, ErrPeerDown) {
		t.Errorf("a call to the silent peer returned %v, want ErrPeerDown", err)
	}
	eventually(t, "detection without any call", func() bool { return !nodes[1].IsHostUp(2) })
}
