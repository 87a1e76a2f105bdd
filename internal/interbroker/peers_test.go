//lint:file-ignore SA1019 pings and connections one by one need golang.org/x/net/http2 (docs/internals/dependencies.md)

package interbroker

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestPeersComeUpAndTellEachOther(t *testing.T) {
	w := newWorld(t, 3)
	nodes := w.startAll(setup{})
	for i, n := range nodes {
		for j, other := range nodes {
			info, up := n.Peer(topology.Ordinal(j))
			if !up || info.Run != other.run || info.Disk != diskOf(j) {
				t.Errorf("broker %d sees %+v, up %v, of broker %d", i, info, up, j)
			}
			if i != j {
				eventually(t, fmt.Sprintf("broker %d told of %d", i, j), func() bool { return n.events.has("up", other) })
			}
		}
	}
	if up, err := nodes[0].ReadBrokerIsUp(t.Context(), 1, 2); !up || err != nil {
		t.Errorf("broker 1 sees broker 2 up: %v, %v", up, err)
	}
	nodes[2].stop()
	eventually(t, "down at both", func() bool { return !nodes[0].IsHostUp(2) && !nodes[1].IsHostUp(2) })
	if up, err := nodes[0].ReadBrokerIsUp(t.Context(), 1, 2); up || err != nil { // O8
		t.Errorf("broker 1 sees broker 2 up: %v, %v", up, err)
	}
	eventually(t, "the callback", func() bool { return nodes[0].events.has("down", nodes[2]) })
	if got := sum(t, nodes[0].reg, "skein_peer_up"); got != 1 {
		t.Errorf("%v peers are up by the metric", got)
	}
}

// O15: a broker that restarts is another peer.
func TestARestartIsAnotherPeer(t *testing.T) {
	w := newWorld(t, 2)
	h := newDataRecorder()
	a := w.start(0, setup{before: func(g *gossiper) { g.HandleData(Replication, 1<<20, h) }})
	data := setup{before: func(g *gossiper) { g.HandleData(Replication, 1<<20, newDataRecorder()) }}
	b := w.start(1, data)
	w.together(a, b)
	eventually(t, "both data connections", func() bool { return h.open(b.run) == 2 })
	b.stop()
	b2 := w.start(1, data)
	eventually(t, "the new run", func() bool { return a.events.has("up", b2) })
	eventually(t, "both data connections", func() bool { return h.open(b2.run) == 2 && h.open(b.run) == 0 })
	want := []string{"up 1 " + b.run.String(), "down 1 " + b.run.String(), "up 1 " + b2.run.String()}
	if got := a.events.all(); !slices.Equal(got, want) {
		t.Errorf("callbacks %v, want %v", got, want)
	}
	h.check(t)
}

// A broker that restarts while its old connections hang is known by its new hello, long before pings would tell.
func TestARestartIsNoticedByItsHello(t *testing.T) {
	w := newWorld(t, 2)
	w.cfg.FailureTimeout = time.Minute
	a, b := w.start(0, setup{}), w.start(1, setup{})
	w.together(a, b)
	w.faults.setStall(w.hosts[0], true) // what a has dialed hangs from now on
	b.stop()
	w.faults.mu.Lock()
	w.faults.stall = nil // new connections pass
	w.faults.mu.Unlock()
	b2 := w.start(1, setup{})
	eventually(t, "the new run", func() bool { return a.events.has("up", b2) })
	if !a.events.has("down", b) {
		t.Errorf("callbacks %v", a.events.all())
	}
	if sum(t, a.reg, "skein_peer_downs_total", "restarted") != 1 {
		t.Error("the reason is not counted")
	}
}

// O14: a peer that hangs is a peer that is down; and it holds up nobody else.
func TestAPeerThatHangsIsDown(t *testing.T) { inBubble(t, testAPeerThatHangsIsDown) }

func inBubble(t *testing.T, test func(*testing.T)) {
	// http2 keeps channels in a global sync.Pool, and a channel must not enter or leave a bubble.
	emptyPools := func() { runtime.GC(); runtime.GC() }
	emptyPools()
	defer emptyPools()
	synctest.Test(t, test)
}

func testAPeerThatHangsIsDown(t *testing.T) {
	w := newBubbleWorld(t, 3)
	w.cfg = confWith(w.cfg, 20*time.Millisecond, time.Second)
	nodes := w.startAll(setup{before: func(g *gossiper) {
		g.HandleCall("echo", func(_ context.Context, _ topology.Ordinal, b []byte) ([]byte, error) { return b, nil })
	}})
	w.faults.setStall(w.hosts[2], true)
	called := make(chan error, 1)
	go func() {
		_, err := nodes[0].Call(context.Background(), 2, "echo", []byte("x"))
		called <- err
	}()
	began := time.Now()
	for range 20 {
		if _, err := nodes[0].Call(t.Context(), 1, "echo", []byte("x")); err != nil {
			t.Fatal(err)
		}
	}
	if d := time.Since(began); d > 0 {
		t.Errorf("calls to another peer waited %s for the one that hangs", d)
	}
	eventually(t, "down", func() bool { return nodes[0].events.has("down", nodes[2]) })
	if err := <-called; !errors.Is(err, topology.ErrOutcomeUnknown) || !errors.Is(err, ErrPeerDown) {
		t.Errorf("the call in flight: %v", err)
	}
	if sum(t, nodes[0].reg, "skein_peer_downs_total", "silent") < 1 {
		t.Error("the reason is not counted")
	}
	if _, err := nodes[0].Call(t.Context(), 2, "echo", nil); !errors.Is(err, topology.ErrUnavailable) || !errors.Is(err, ErrPeerDown) {
		t.Errorf("a call to a peer that is down: %v", err)
	}
	w.faults.setStall(w.hosts[2], false)
	eventually(t, "up again", func() bool { return nodes[0].IsHostUp(2) })
}

// One reset connection is not a peer that is down.
func TestAResetConnectionIsMadeAgain(t *testing.T) {
	w := newWorld(t, 2)
	nodes := w.startAll(setup{})
	before, began := nodes[0].peers.sessionOf(1), time.Now()
	// A session that ends sooner is taken for a peer that cannot hold one.
	eventually(t, "the age", func() bool { return time.Since(began) > 3*w.cfg.HeartbeatInterval })
	gossip := func(c *faultyConn) bool {
		return c.from == w.hosts[0] && strings.HasSuffix(c.to, portOf(nodes[0].GossipAddr()))
	}
	if w.faults.cut(gossip) == 0 {
		t.Fatal("no connection to cut")
	}
	eventually(t, "another session", func() bool {
		s := nodes[0].peers.sessionOf(1)
		return s != nil && s != before && s.control.conn().usable()
	})
	if got := nodes[0].events.all(); len(got) != 1 {
		t.Errorf("callbacks %v, want the first up only", got)
	}
}

// slowListener is held up until goOn is closed.
type slowListener struct {
	PeerStateListener
	goOn chan struct{}
}

func (l slowListener) OnHostUp(topology.BrokerInfo) { <-l.goOn }

// A session counts from when others know of it, so also one that is reset while listeners are still told was one that held.
func TestAResetConnectionIsMadeAgainAfterSlowListeners(t *testing.T) {
	w := newWorld(t, 2)
	slow := slowListener{&recorder{}, make(chan struct{})}
	a := w.start(0, setup{before: func(g *gossiper) { g.RegisterHostUpDownListener(slow) }})
	w.start(1, setup{})
	w.together(a)
	before, began := a.peers.sessionOf(1), time.Now()
	eventually(t, "the age", func() bool { return time.Since(began) > 3*w.cfg.HeartbeatInterval })
	w.faults.cut(func(c *faultyConn) bool { return c.from == w.hosts[0] })
	eventually(t, "its end", func() bool { return !before.control.conn().usable() })
	close(slow.goOn)
	eventually(t, "another session", func() bool { s := a.peers.sessionOf(1); return s != nil && s != before && s.control.conn().usable() })
	if got := a.events.all(); len(got) != 1 {
		t.Errorf("callbacks %v, want the first up only", got)
	}
}

// A peer whose connections are reset and refused is down at once, not after the failure timeout.
func TestARefusedConnectionIsDownAtOnce(t *testing.T) {
	w := newWorld(t, 2)
	w.cfg.FailureTimeout = time.Hour
	nodes := w.startAll(setup{})
	w.faults.setRefuse(w.hosts[1], true)
	began := time.Now()
	eventually(t, "the age", func() bool { return time.Since(began) > 3*w.cfg.HeartbeatInterval })
	w.faults.cut(func(c *faultyConn) bool { return c.from == w.hosts[0] })
	eventually(t, "down", func() bool { return nodes[0].events.has("down", nodes[1]) })
	w.faults.setRefuse(w.hosts[1], false)
	eventually(t, "up again", func() bool { return nodes[0].IsHostUp(1) })
}

func portOf(addr string) string {
	_, port, _ := net.SplitHostPort(addr)
	return ":" + port
}

func TestGoodbyeIsHeard(t *testing.T) {
	w := newWorld(t, 3)
	nodes := w.startAll(setup{})
	nodes[1].SendGoodbye(t.Context())
	for _, i := range []int{0, 2} {
		if !nodes[i].events.has("goodbye", nodes[1]) {
			t.Errorf("broker %d heard %v", i, nodes[i].events.all())
		}
	}
}

// Both sides log a refusal once and count it; neither sees the other up.
func TestRefusals(t *testing.T) {
	one, two := uuid.New(), uuid.New()
	for _, tc := range []struct {
		name   string
		a, b   setup
		reason string
		detail string
	}{
		{
			"another cluster", // O11
			setup{info: func(b *topology.BrokerInfo) { b.Cluster = one }}, //
			setup{info: func(b *topology.BrokerInfo) { b.Cluster = two }}, //
			reasonCluster, "belongs to cluster",
		},
		{
			"no common version",
			setup{options: Options{LowestVersion: highestVersion + 1, HighestVersion: highestVersion + 2}}, setup{},
			reasonVersion, "protocol versions",
		},
		{
			"an unsupported release",
			setup{},
			setup{options: Options{LowestVersion: 1, HighestVersion: lowestVersion - 1}, info: func(b *topology.BrokerInfo) { b.Version = "ancient" }},
			reasonVersion, "ancient",
		},
		{
			"a list of brokers in another order",
			setup{}, setup{hosts: []string{"127.0.0.2", "127.0.0.1"}},
			reasonOrdinal, "same list of hosts",
		},
		{
			"a superseded disk", // O12
			setup{before: func(g *gossiper) {
				g.SetAdmission(func(b topology.BrokerInfo) error {
					return fmt.Errorf("disk %s of broker %d is superseded", b.Disk, b.Ordinal)
				})
			}},
			setup{},
			reasonAdmission, "is superseded",
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			w := newWorld(t, 2)
			h := newDataRecorder()
			told := make(chan string, 1000)
			for _, s := range []*setup{&tc.a, &tc.b} {
				before := s.before
				s.before = func(g *gossiper) {
					g.HandleRefused(func(_ topology.Ordinal, reason, _ string) { told <- reason })
					g.HandleData(Replication, 1<<20, h)
					if before != nil {
						before(g)
					}
				}
			}
			a, b := w.start(0, tc.a), w.start(1, tc.b)
			total := func(n *node) float64 { return sum(t, n.reg, "skein_peer_refusals_total", tc.reason) }
			eventually(t, "refusals on both sides", func() bool { return total(a) >= 3 && total(b) >= 3 })
			for _, n := range []*node{a, b} {
				if n.IsHostUp(1-n.me) || len(n.events.all()) > 0 {
					t.Errorf("broker %d sees its peer up: %v", n.me, n.events.all())
				}
				if got := n.log.count(tc.detail); got < 1 || got > 2 { // once for each side that refused
					t.Errorf("broker %d logged the refusal %d times:\n%s", n.me, got, n.log.b.String())
				}
			}
			if len(h.all()) > 0 {
				t.Errorf("data connections: %v", h.all())
			}
			select {
			case reason := <-told:
				if reason != tc.reason {
					t.Errorf("the refused broker was told %q", reason)
				}
			case <-time.After(patience):
				t.Error("the refused broker was not told")
			}
		})
	}
}

// A broker that is not admitted any more is cut off, and comes back when it is.
func TestRefuseCutsAPeerOff(t *testing.T) {
	w := newWorld(t, 2)
	var no = make(chan error, 1)
	admit := func(topology.BrokerInfo) error {
		select {
		case err := <-no:
			no <- err
			return err
		default:
			return nil
		}
	}
	a := w.start(0, setup{before: func(g *gossiper) { g.SetAdmission(admit) }})
	b := w.start(1, setup{})
	w.together(a, b)
	no <- errors.New("superseded")
	a.Refuse(1, errors.New("superseded"))
	eventually(t, "down on both sides", func() bool { return a.events.has("down", b) && b.events.has("down", a) })
	<-no
	w.together(a, b)
}

// O13: a broker learns the open generations of a peer from its hello.
func TestHelloCarriesADigest(t *testing.T) {
	w := newWorld(t, 2)
	got := make(chan topology.Digest, 100)
	before := func(g *gossiper) {
		g.SetDigest(func() topology.Digest { return topology.Digest{Open: []topology.GenerationID{{Start: 7, Version: 3}}} })
		g.RegisterGenListener(genFunc(func(_ context.Context, _ topology.Ordinal, req any) (any, error) {
			got <- req.(topology.Digest)
			return req, nil
		}))
	}
	w.together(w.start(0, setup{before: before}), w.start(1, setup{before: before}))
	select {
	case d := <-got:
		if len(d.Open) != 1 || d.Open[0].Version != 3 {
			t.Errorf("digest %+v", d)
		}
	case <-time.After(patience):
		t.Error("no digest came")
	}
}

// Nothing is answered on a connection before its hello.
func TestNothingIsAnsweredBeforeTheHello(t *testing.T) {
	w := newWorld(t, 1)
	a := w.start(0, setup{before: func(g *gossiper) {
		g.HandleCall("x", func(context.Context, topology.Ordinal, []byte) ([]byte, error) { panic("called") })
	}})
	nc, err := net.Dial("tcp", a.GossipAddr())
	if err != nil {
		t.Fatal(err)
	}
	c := newWatchedConn(nc)
	defer func() { _ = c.Close() }()
	cc, err := a.peers.hello.transport.NewClientConn(c)
	if err != nil {
		t.Fatal(err)
	}
	status, body, err := (&clientConn{cc: cc, nc: c}).exchange(t.Context(), "POST", pathCall+"x", []byte("y"), 1<<20)
	if err != nil || status != 403 || !strings.Contains(string(body), "hello") {
		t.Errorf("%d %s %v", status, body, err)
	}
	status, body, err = (&clientConn{cc: cc, nc: c}).exchange(t.Context(), "POST", pathHello, []byte("{"), 1<<20)
	if err != nil || status != 400 || !strings.Contains(string(body), reasonMalformed) {
		t.Errorf("a malformed hello: %d %s %v", status, body, err)
	}
}

// A broker has moved, as a pod does that starts again, and its name leads others to where it was: they find it where its hello came from,
// for calls, whole requests and data.
func TestAPeerThatHasMoved(t *testing.T) {
	w := newWorld(t, 3)
	before := func(g *gossiper) {
		g.HandleCall("x", func(context.Context, topology.Ordinal, []byte) ([]byte, error) { return nil, nil })
		g.HandleForward(http.HandlerFunc(func(rw http.ResponseWriter, _ *http.Request) { rw.WriteHeader(http.StatusTeapot) }))
		g.HandleData(Replication, 1<<20, newDataRecorder())
	}
	a := w.start(0, setup{hosts: w.hosts[:2], before: before})
	b := w.start(2, setup{hosts: []string{w.hosts[0], w.hosts[2]}, ordinal: 1, before: before})
	w.together(a, b)
	for _, when := range []string{"at first", "after its connections were lost"} {
		eventually(t, "a call "+when, func() bool {
			_, err := a.Call(t.Context(), 1, "x", nil)
			return err == nil
		})
		eventually(t, "a request "+when, func() bool {
			resp, err := a.Forward(t.Context(), 1, httptest.NewRequest("GET", "/", nil))
			return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusTeapot
		})
		dialed(t, a, 1, Replication)
		w.faults.cut(func(c *faultyConn) bool { return c.from == w.hosts[0] })
	}
	if a.log.count("source address of its hello") == 0 {
		t.Error("no line of the log says so")
	}
}
