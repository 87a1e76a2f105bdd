package interbroker

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/certs/certstest"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

const slowLookup = 5 * time.Second

func everyBroker(topology.BrokerInfo) bool { return true }

// nameServer resolves the name of broker 1, after slowLookup.
type nameServer struct {
	mu        sync.Mutex
	addresses []string // nil: lookups fail
	lookups   int
}

func (ns *nameServer) set(addresses ...string) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	ns.addresses = addresses
}

func (ns *nameServer) count() int {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	return ns.lookups
}

func (ns *nameServer) lookupHost(ctx context.Context, host string) ([]string, error) {
	if !wait.Sleep(ctx, slowLookup) {
		return nil, ctx.Err()
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	ns.lookups++
	if ns.addresses == nil {
		return nil, &net.DNSError{Err: "server misbehaving", Name: host}
	}
	return ns.addresses, nil
}

// startByName starts broker 0, which knows broker 1 only by its name. Broker 0 has the address 127.0.0.1.
func (w *world) startByName(ns *nameServer) *node {
	before := func(g *gossiper) {
		sleeper(g)
		echoAll(g)
	}
	options := Options{LookupHost: ns.lookupHost, StreamIDs: fewStreamIDs}
	return w.start(0, setup{hosts: []string{w.hosts[0], "one.test"}, options: options, before: before})
}

// startUnheard starts broker 1 at the address of another ordinal. It cannot dial broker 0, so no hello
// reveals that address.
func (w *world) startUnheard(at int) *node {
	w.faults.setRefuse(w.hosts[0], true)
	before := func(g *gossiper) {
		sleeper(g)
		echoAll(g)
	}
	return w.start(at, setup{hosts: []string{w.hosts[0], w.hosts[at]}, ordinal: 1, before: before})
}

func TestSlowLookupFindsAPeerAtAnyOfItsAddresses(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newBubbleWorld(t, 4)
		w.faults.memory.Cut(w.hosts[0], w.hosts[3])
		ns := &nameServer{addresses: []string{w.hosts[3], w.hosts[2], w.hosts[1]}} // silent, refusing, right
		a := w.startByName(ns)
		b := w.startUnheard(1)
		w.together(a)

		b.stop()
		ns.set(w.hosts[2])
		moved := w.startUnheard(2)
		eventually(t, "the peer at its new address", func() bool { return a.events.has("up", moved) })
	})
}

func TestConnectedPeersNeedNoLookup(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newBubbleWorld(t, 2)
		ns := &nameServer{addresses: w.hosts[1:]}
		b := w.startUnheard(1)
		a := w.startByName(ns)
		w.together(a)
		ns.set()
		time.Sleep(2 * slowLookup)
		lookups := ns.count()

		b.accepted.cutInbound(everyBroker)
		b.accepted.cutAccepted(everyBroker)
		time.Sleep(time.Second)
		for range 2 * fewStreamIDs {
			for _, send := range []func(string) error{a.callSleeper, a.forwardToSleeper} {
				if err := send("10ms"); err != nil {
					t.Fatal(err)
				}
			}
		}
		if !a.forwardsLargeFrame(1) {
			t.Error("there is no data connection")
		}
		ctx, closeTunnel := context.WithCancel(t.Context())
		defer closeTunnel()
		if _, err := a.DialTunnel(ctx, 1); err != nil {
			t.Error(err)
		}
		time.Sleep(2 * slowLookup)
		if ns.count() != lookups || len(a.events.all()) != 1 {
			t.Errorf("%d further lookups, and callbacks %v", ns.count()-lookups, a.events.all())
		}
	})
}

func TestPeerThatIsDownHasItsDialError(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newBubbleWorld(t, 2)
		ns := &nameServer{addresses: w.hosts[1:]}
		a := w.startByName(ns)
		b := w.startUnheard(1)
		w.together(a)
		time.Sleep(time.Second)

		ns.set()
		b.stop()
		time.Sleep(3 * lateTimeouts * w.cfg.FailureTimeout)
		if err := a.DialError(1); !strings.Contains(fmt.Sprint(err), "lookup one.test: server misbehaving") {
			t.Errorf("the dial error is %v", err)
		}
		if a.IsHostStopped(1) {
			t.Error("a peer whose address is unknown counts as stopped")
		}
		a.expectDownLogged(t, downClosed, "connection refused")
		a.expectDownLogged(t, downUnreachable, "server misbehaving")

		w.startUnheard(1)
		w.together(a) // at its last address
		if err := a.DialError(1); err != nil {
			t.Errorf("a peer that is up has the dial error %v", err)
		}
	})
}

// expectDownLogged requires one "peer is down" with the reason, which must name the error.
func (n *node) expectDownLogged(t *testing.T, reason, errorText string) {
	t.Helper()
	n.log.mu.Lock()
	defer n.log.mu.Unlock()
	var found []string
	for line := range strings.Lines(n.log.b.String()) {
		if strings.Contains(line, "peer is down") && strings.Contains(line, `"reason":"`+reason+`"`) {
			found = append(found, line)
		}
	}
	if len(found) != 1 || !strings.Contains(found[0], errorText) {
		t.Errorf("logged %q, want one line with %q", found, errorText)
	}
}

// The long deadline of a handshake must not keep a caller from learning that its peer hangs.
func TestHungPeerEndsItsHandshakes(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newBubbleWorld(t, 2)
		a := w.startAll(setup{before: echoAll, options: Options{TLS: certstest.Endpoint(t)}})[0]
		a.SetNeighbors(nil)
		time.Sleep(w.cfg.FailureTimeout)
		w.faults.setStall(w.hosts[1], true)

		var requests sync.WaitGroup
		failures := make(chan error, 2)
		requests.Go(func() { failures <- a.forwardToSleeper("0s") })
		requests.Go(func() {
			_, err := a.DialTunnel(t.Context(), 1)
			failures <- err
		})
		defer requests.Wait()
		time.Sleep(w.cfg.FailureTimeout + time.Millisecond)
		if a.IsHostUp(1) || len(failures) != 2 {
			t.Fatalf("after a failure timeout, up is %v and %d of 2 requests have ended", a.IsHostUp(1), len(failures))
		}
		for range 2 {
			if <-failures == nil {
				t.Error("a request to a hung peer succeeded")
			}
		}
	})
}

func TestFirstContactsEndWhenPeersAreMutuallyUpOrAbsent(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newBubbleWorld(t, 3) // broker 2 does not run
		ns := &nameServer{addresses: w.hosts[1:2]}
		a := w.start(0, setup{hosts: []string{w.hosts[0], "one.test", w.hosts[2]}, options: Options{LookupHost: ns.lookupHost}})
		b := w.start(1, setup{})
		began := time.Now()
		b.AwaitFirstContacts(t.Context(), leaders())
		if waited := time.Since(began); !a.IsHostUp(1) || waited > slowLookup+time.Second {
			t.Errorf("after %s, broker 0 sees broker 1 as up: %v", waited, a.IsHostUp(1))
		}
	})
}

func leaders(list ...topology.Ordinal) func() []topology.Ordinal {
	return func() []topology.Ordinal { return slices.Clone(list) }
}

func TestFirstContactsDoNotWaitForAHungPeer(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newBubbleWorld(t, 3)
		secured := setup{options: Options{TLS: certstest.Endpoint(t)}}
		w.startAll(secured)[0].stop()
		w.faults.setStall(w.hosts[2], true)

		began := time.Now()
		w.start(0, secured).AwaitFirstContacts(t.Context(), leaders(1, 2))
		if waited := time.Since(began); waited > w.cfg.FailureTimeout+2*w.cfg.HeartbeatInterval {
			t.Errorf("waited for %s", waited)
		}
	})
}

// Broker 0 knows broker 1 only by a name that is slow to resolve, and connects to broker 2 at once.
func TestFirstContactsWaitForASlowPeerUnlessALeaderSeesItDown(t *testing.T) {
	for name, test := range map[string]struct{ isLeader, seesItUp, mustWait bool }{
		"a leader sees it up":       {isLeader: true, seesItUp: true, mustWait: true},
		"a leader sees it down":     {isLeader: true},
		"another peer sees it down": {mustWait: true},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				w := newBubbleWorld(t, 3)
				if !test.seesItUp {
					w.faults.memory.Cut(w.hosts[1], w.hosts[2])
				}
				w.start(1, setup{})
				w.start(2, setup{})
				ns := &nameServer{addresses: w.hosts[1:2]}
				a := w.start(0, setup{hosts: []string{w.hosts[0], "one.test", w.hosts[2]}, options: Options{LookupHost: ns.lookupHost}})
				known := leaders(1)
				if test.isLeader {
					known = leaders(1, 2)
				}
				a.AwaitFirstContacts(t.Context(), known)
				if hasWaited := a.IsHostUp(1); hasWaited != test.mustWait {
					t.Errorf("it has waited for the slow peer: %v", hasWaited)
				}
			})
		})
	}
}
