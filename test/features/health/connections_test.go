//go:build integration

package health

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/certs"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/base/seeds"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func startWithSetup(t *testing.T, setup nodetest.Setup, flags ...string) cluster {
	c := cluster{nodetest.StartClusterWithSetup(t, 3, setup, flags...), t}
	c.Broker(0).Create("jobs", partitions)
	return c
}

// expectNoFailover requires that no broker has seen a peer go down, and that only scaling has changed
// leaders after the given number of generations.
func (c cluster) expectNoFailover(generations int) {
	c.t.Helper()
	for _, g := range c.status().Generations[generations:] {
		switch g.Reason {
		case "split", "join", "replicas", "return":
		default:
			c.t.Errorf("%v has the reason %q", g.ID(), g.Reason)
		}
	}
	for _, b := range c.Running() {
		if strings.Contains(b.Log(), "peer is down") {
			c.t.Errorf("broker %d has lost a peer", b.Ordinal())
		}
	}
}

// unsentCalls returns the series that count the peer calls for which there was no connection.
func (c cluster) unsentCalls() (series []string) {
	for _, b := range c.Running() {
		page := c.API(c.t).At("http://"+b.MetricsAddr).Want(200, "GET /metrics", "").Body
		for line := range strings.Lines(page) {
			if strings.HasPrefix(line, "skein_peer_calls_total") && strings.Contains(line, `result="down"`) {
				series = append(series, line)
			}
		}
	}
	return series
}

// brokerName is the format of the names that a nameServer resolves.
const brokerName = "broker-%d.test"

// nameServer takes 5 s for each lookup, as when the first of two servers is dead, unless it is healthy.
type nameServer struct{ isHealthy, isGone atomic.Bool }

func (ns *nameServer) setup() nodetest.Setup {
	return nodetest.Setup{
		Name:      func(i int) string { return fmt.Sprintf(brokerName, i) },
		Configure: func(cfg *node.Config) { cfg.LookupHost = ns.lookupHost },
	}
}

func (ns *nameServer) lookupHost(ctx context.Context, host string) ([]string, error) {
	if !ns.isHealthy.Load() && !wait.Sleep(ctx, 5*time.Second) {
		return nil, ctx.Err()
	}
	var ordinal int
	if _, err := fmt.Sscanf(host, brokerName, &ordinal); err != nil || ns.isGone.Load() {
		return nil, &net.DNSError{Err: "i/o timeout", Name: host, IsTimeout: true}
	}
	return []string{new(nodetest.Cluster).Host(ordinal)}, nil
}

func TestSlowDNS(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		c := startWithSetup(t, new(nameServer).setup())
		c.expectServedAt(0)

		c.Start(victim)
		c.AwaitSettled()
		c.expectServedAt(victim)

		for broker := range c.Size() {
			c.Stop(broker)
		}
		for broker := range c.Size() {
			c.Start(broker)
		}
		c.AwaitSettled()
		for _, size := range []int{5, 3} {
			c.Scale(size)
			c.AwaitSettled()
			c.expectServedAt(size - 1)
		}
	})
}

// slowHandshakes makes the peer ports slow to accept TLS, as on a broker that is short of CPU time.
type slowHandshakes struct {
	mu  sync.Mutex
	rng *rand.Rand
}

func (s *slowHandshakes) configure(cfg *node.Config) {
	listen := cfg.Listen
	cfg.Listen = func(addr string) (net.Listener, error) {
		ln, err := listen(addr)
		isPeerPort := strings.HasSuffix(addr, ":9255") || strings.HasSuffix(addr, ":9256")
		if err != nil || !isPeerPort {
			return ln, err
		}
		return slowListener{ln, s}, nil
	}
}

// stepTime returns 1 to 4 s.
func (s *slowHandshakes) stepTime() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Second + time.Duration(s.rng.Int64N(int64(3*time.Second)))
}

type slowListener struct {
	net.Listener
	handshakes *slowHandshakes
}

func (l slowListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &slowConn{Conn: nc, signing: l.handshakes.stepTime(), verifying: l.handshakes.stepTime()}, nil
}

// slowConn delays the two expensive steps of a server's handshake: before and after its first write.
type slowConn struct {
	net.Conn
	signing, verifying time.Duration
	hasSigned          atomic.Bool
}

func (c *slowConn) Write(b []byte) (int, error) {
	if c.hasSigned.Swap(true) {
		return c.Conn.Write(b)
	}
	time.Sleep(c.signing)
	defer time.Sleep(c.verifying)
	return c.Conn.Write(b)
}

func TestGrowingWithSlowHandshakes(t *testing.T) {
	integration.Simulation(t)
	for _, seed := range seeds.Range(2, 1) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			nodetest.Bubble(t, func(t *testing.T) {
				ca, err := certs.NewAuthority("CA", time.Now().Add(time.Hour))
				if err != nil {
					t.Fatal(err)
				}
				flags := peerFiles{t, t.TempDir(), ca}.issue("all", time.Hour)
				handshakes := &slowHandshakes{rng: rand.New(rand.NewPCG(seed, 0))}
				c := startWithSetup(t, nodetest.Setup{Configure: handshakes.configure}, flags...)
				generations := len(c.status().Generations)
				l := c.startLoad(100)
				time.Sleep(2 * time.Second)

				c.Scale(5)
				nodetest.AwaitWithin(t, time.Minute, "the new brokers to lead", func() bool {
					l.expectProgress()
					return c.countLeaders() == 5
				})
				c.AwaitSettled()
				c.expectNoFailover(generations)
				l.stop()
				l.expectStored()
			})
		})
	}
}

// The kernel of a frozen broker accepts connections, so the handshakes with it last until their deadline.
func TestFrozenPeerDoesNotDelayAFailback(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		const restarted, frozen = 2, 1 // broker 0 takes over the ranges of the first
		var isFrozen atomic.Bool
		freezable := func(cfg *node.Config) {
			dial := cfg.Dial
			cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				if isFrozen.Load() && strings.HasPrefix(addr, new(nodetest.Cluster).Host(frozen)+":") {
					unanswered, _ := net.Pipe()
					return unanswered, nil
				}
				return dial(ctx, addr)
			}
		}
		ca, err := certs.NewAuthority("CA", time.Now().Add(time.Hour))
		if err != nil {
			t.Fatal(err)
		}
		flags := peerFiles{t, t.TempDir(), ca}.issue("all", time.Hour)
		c := startWithSetup(t, nodetest.Setup{Configure: freezable}, flags...)
		c.Stop(restarted)
		isFrozen.Store(true)
		c.Isolate(frozen)

		c.Start(restarted)
		nodetest.AwaitWithin(t, recoveryTime, "the restarted broker to take its ranges back", func() bool {
			return slices.ContainsFunc(c.status().Ranges, func(r topology.RangeStatus) bool {
				return r.Generation.Leader == restarted && r.Generation.Reason == "return"
			})
		})
	})
}

func (c cluster) countLeaders() int {
	leaders := map[topology.Ordinal]bool{}
	for _, r := range c.status().Ranges {
		leaders[r.Generation.Leader] = true
	}
	return len(leaders)
}
