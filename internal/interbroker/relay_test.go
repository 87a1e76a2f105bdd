package interbroker

import (
	"bytes"
	"context"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/certs/certstest"
	"github.com/skeinmq/skein/internal/core/topology"
)

// echoAll makes a broker return forwarded frames and the bytes of tunnels.
func echoAll(g *gossiper) {
	g.RegisterReroutedMessageListener(1<<20, func(_ topology.Ordinal, request []byte, reply Reply) {
		reply([][]byte{bytes.Clone(request)}, nil)
	})
	g.HandleTunnel(func(nc net.Conn) {
		all, _ := io.ReadAll(nc)
		_, _ = nc.Write(all)
	})
}

func (n *node) forwardsLargeFrame(to topology.Ordinal) bool {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	frame := make([]byte, 100<<10)
	reply, err := n.SendToLeader(ctx, to, [][]byte{frame}, nil)
	return err == nil && bytes.Equal(reply, frame)
}

func TestO23CutLinkIsRelayed(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newBubbleWorld(t, 3)
		a := w.startAll(setup{before: echoAll})[0]
		w.faults.memory.Cut(w.hosts[0], w.hosts[1])
		time.Sleep(5 * w.cfg.FailureTimeout)
		a.expectRelayed(t)

		w.faults.memory.Heal()
		time.Sleep(10 * w.cfg.FailureTimeout)
		if faults := a.PathFaults(); len(faults) > 0 || !a.forwardsLargeFrame(1) {
			t.Errorf("the healed link is not in use: %+v", faults)
		}
	})
}

func TestO23WithdrawnBrokerKeepsRelaying(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newBubbleWorld(t, 3)
		nodes := w.startAll(setup{before: echoAll})
		a, relay := nodes[0], nodes[2]
		w.faults.memory.Cut(w.hosts[0], w.hosts[1])
		time.Sleep(5 * w.cfg.FailureTimeout)
		before := a.peers.sessionOf(1)

		relay.Withdraw("its disk hangs")
		time.Sleep(5 * w.cfg.FailureTimeout)
		a.expectRelayed(t)
		if a.IsHostUp(2) || a.peers.sessionOf(1) != before {
			t.Error("the relay is still up, or the relayed session was interrupted")
		}

		a.stop()
		restarted := w.start(0, setup{before: echoAll})
		time.Sleep(5 * w.cfg.FailureTimeout)
		restarted.expectRelayed(t)
	})
}

func TestO23RelayWithTLS(t *testing.T) {
	w := newWorld(t, 3)
	nodes := w.startAll(setup{before: echoAll, options: Options{TLS: certstest.Endpoint(t)}})
	peers := nodes[0].peers
	relayed := route{to: 1, host: w.hosts[1], via: peers.remote(2)}
	s, err := peers.remote(1).connect(t.Context(), relayed, patience)
	if err != nil {
		t.Fatal(err)
	}
	s.close()

	h := peers.hello.greet(1)
	h.Purpose = tunnelPurpose
	tunnel, _, _, err := peers.exchangeDataHellos(t.Context(), relayed, s.info, h)
	if err != nil {
		t.Fatal(err)
	}
	defer tunnel.Close()
	sent := make([]byte, 100<<10)
	if _, err := newSocketWriter(tunnel).write(&net.Buffers{sent}, false); err != nil {
		t.Fatal(err)
	}
	_ = relayedConn{Conn: tunnel}.CloseWrite()
	if got, err := io.ReadAll(tunnel); !bytes.Equal(got, sent) {
		t.Errorf("%d of %d bytes came back: %v", len(got), len(sent), err)
	}
}

func (n *node) expectRelayed(t *testing.T) {
	t.Helper()
	if faults := n.PathFaults(); !slices.Equal(faults, []PathFault{{Peer: 1, Relayed: true, Via: 2}}) {
		t.Fatalf("the faults are %+v", faults)
	}
	if !n.forwardsLargeFrame(1) {
		t.Error("the relay carries no frame")
	}
}

func TestO23RelayConnectsOnlyToPeerPorts(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newBubbleWorld(t, 3)
		a := w.startAll(setup{})[0]
		other, err := w.faults.memory.Listen(w.hosts[1] + ":80")
		if err != nil {
			t.Fatal(err)
		}
		defer other.Close()
		for _, target := range []relayTarget{{To: 1, Port: 80}, {To: 7, Port: w.cfg.DataPort}} {
			if _, err := a.peers.remote(2).dialThrough(t.Context(), target); err == nil {
				t.Errorf("%+v was relayed", target)
			}
		}
	})
}

func TestO23PathIsGivenUpOnlyIfAnotherWorks(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newBubbleWorld(t, 3)
		a := w.startAll(setup{before: echoAll})[0]
		w.faults.memory.LimitPackets(w.hosts[0], w.hosts[1], 8950)
		w.faults.memory.LimitPackets(w.hosts[0], w.hosts[2], 8950)
		a.forwardsLargeFrame(1)
		if faults := a.PathFaults(); len(faults) > 0 || !a.IsHostUp(1) {
			t.Fatalf("with no better path, the faults are %+v", faults)
		}

		w.faults.memory.LimitPackets(w.hosts[0], w.hosts[2], 0)
		a.forwardsLargeFrame(1)
		time.Sleep(5 * w.cfg.FailureTimeout)
		a.expectRelayed(t)
	})
}
