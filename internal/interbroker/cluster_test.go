package interbroker

import (
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/discovery"
)

// changing is a Discoverer whose list changes.
type changing struct {
	self topology.Ordinal

	mu    sync.Mutex
	hosts []string // under mu
}

func (c *changing) Self() topology.Ordinal { return c.self }

func (c *changing) Cluster() discovery.Cluster {
	c.mu.Lock()
	defer c.mu.Unlock()
	return discovery.Cluster{Epoch: int64(len(c.hosts)), Hosts: slices.Clone(c.hosts)}
}

func (c *changing) set(hosts []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hosts = hosts
}

// A broker that joins the list is dialed. One that leaves it is spoken to as long as it is there (O10), and then forgotten.
func TestTheListOfBrokersChanges(t *testing.T) {
	w := newWorld(t, 3)
	d := &changing{hosts: w.hosts[:2]}
	a := w.start(0, setup{disc: d})
	b := w.start(1, setup{})
	w.together(a)
	c := w.start(2, setup{})
	d.set(w.hosts)
	eventually(t, "the new broker", func() bool { return a.IsHostUp(2) })
	w.together(a, b, c)
	d.set(w.hosts[:2])
	a.peers.follow(2)
	if !a.IsHostUp(2) {
		t.Error("the leaver is down while it is there")
	}
	w.together(a)
	c.stop()
	eventually(t, "the removal of the peer", func() bool { return a.peers.remote(2) == nil })
}

// shrinking is a source whose list gets shorter by one when it is told to.
type shrinking struct {
	hosts []string
	next  chan struct{}
}

func (s *shrinking) Run(ctx context.Context, set func(discovery.Cluster)) {
	set(discovery.Cluster{Epoch: 1, Hosts: s.hosts})
	select {
	case <-s.next:
		set(discovery.Cluster{Epoch: 2, Hosts: s.hosts[:len(s.hosts)-1]})
	case <-ctx.Done():
	}
}

func (s *shrinking) Ask(context.Context) (discovery.Cluster, error) {
	return discovery.Cluster{Epoch: 1, Hosts: s.hosts}, nil
}

// follow makes the list of the first broker by a source, until end is called.
func follow(t *testing.T, source discovery.Source) (members *discovery.Members, end func()) {
	members, err := discovery.NewMembers(discovery.MembersConfig{Self: 0, Source: source})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- members.Run(ctx) }()
	if err := members.Await(t.Context()); err != nil {
		t.Fatal(err)
	}
	return members, func() {
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}

// A broker that is killed while it leaves is spoken to again when it is back (O10).
func TestDecommissioningBrokerReturns(t *testing.T) {
	w := newWorld(t, 3)
	source := &shrinking{w.hosts, make(chan struct{})}
	members, end := follow(t, source)
	defer end()
	a, c := w.start(0, setup{disc: members}), w.start(2, setup{})
	eventually(t, "the last broker", func() bool { return a.IsHostUp(2) })
	close(source.next)
	eventually(t, "the shorter list", func() bool { return members.Cluster().Size() == 2 })
	c.stop()
	eventually(t, "the end of the last broker", func() bool { return !a.IsHostUp(2) })
	w.start(2, setup{})
	eventually(t, "the last broker again", func() bool { return a.IsHostUp(2) })
}

func TestRemovedBrokerIsDialedAfterALongOneWayPartition(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newBubbleWorld(t, 2)
		source := &shrinking{w.hosts, make(chan struct{})}
		members, end := follow(t, source)
		defer end()
		close(source.next)
		synctest.Wait()
		w.faults.setRefuse(w.hosts[1], true)
		a, removed := w.start(0, setup{disc: members}), w.start(1, setup{})
		time.Sleep(3 * leftPatience * w.cfg.FailureTimeout)
		w.faults.setRefuse(w.hosts[1], false)
		eventually(t, "the removed broker", func() bool { return a.IsHostUp(1) })
		if removed.events.has("down", a) {
			t.Error("the removed broker lost its peer")
		}
	})
}

// A hello that comes late, of a run that is gone, does not end the run that followed.
func TestALateHelloEndsNothing(t *testing.T) {
	b := topology.BrokerInfo{Ordinal: 1, Disk: uuid.New(), Run: uuid.New(), Start: 5}
	for name, tc := range map[string]struct {
		change func(*topology.BrokerInfo)
		want   bool
	}{
		"the same run":      {func(*topology.BrokerInfo) {}, false},
		"the next run":      {func(b *topology.BrokerInfo) { b.Run, b.Start = uuid.New(), 6 }, true},
		"the run before":    {func(b *topology.BrokerInfo) { b.Run, b.Start = uuid.New(), 4 }, false},
		"another disk":      {func(b *topology.BrokerInfo) { b.Disk, b.Run, b.Start = uuid.New(), uuid.New(), 1 }, true},
		"of another broker": {func(b *topology.BrokerInfo) { b.Ordinal, b.Run = 2, uuid.New() }, false},
	} {
		a := b
		tc.change(&a)
		if got := supersedes(a, b); got != tc.want {
			t.Errorf("%s supersedes: %v", name, got)
		}
	}
}

// A gossiper that is closed at any moment leaves nothing behind, and says no more.
func TestCloseAtAnyMoment(t *testing.T) {
	for i := range 8 {
		w := newWorld(t, 2)
		a, b := w.start(0, setup{}), w.start(1, setup{})
		if i%2 == 0 {
			w.together(a, b)
		}
		a.stop()
		b.stop()
		for _, n := range []*node{a, b} {
			if err := n.AcceptConnections(); err == nil {
				t.Error("a closed gossiper accepts connections")
			}
			if _, err := n.Call(context.Background(), 1-n.me, "x", nil); err == nil {
				t.Error("a closed gossiper calls")
			}
		}
	}
}

func TestBackoffGrowsToItsBound(t *testing.T) {
	backoff := wait.Backoff{Min: backoffMin, Max: backoffMax}
	last := time.Duration(0)
	for i := range 20 {
		d := backoff.NextWithin()
		if d < backoffMin/2 || d > backoffMax || i > 6 && d < backoffMax/2 {
			t.Fatalf("wait %d is %s after %s", i, d, last)
		}
		last = d
	}
	backoff.Reset()
	if d := backoff.NextWithin(); d > backoffMin {
		t.Errorf("after a success the wait is %s", d)
	}
}

// One that has left the list and is back says hello while it is dialed in vain, for the last time by the patience for it: it is dialed
// on, as nobody else will begin to.
func TestDecommissioningBrokerReturnsAtTheLastMoment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := &shrinking{[]string{"127.0.0.1", "127.0.0.2"}, make(chan struct{})}
		members, end := follow(t, source)
		defer end()
		close(source.next)
		synctest.Wait()
		back := topology.BrokerInfo{Ordinal: 1, Run: uuid.New(), Disk: uuid.New()}
		began, dials := time.Now(), atomic.Int64{}
		var g *gossiper
		g = newGossiper(conf.GossipConfig{HeartbeatInterval: 100 * time.Millisecond, FailureTimeout: time.Second}, members, nil, nil, Options{
			Dial: func(ctx context.Context, _ string) (net.Conn, error) {
				if at := time.Since(began); at < (leftPatience-3)*time.Second {
					return nil, errRefused
				} else if at < leftPatience*time.Second {
					g.peers.heard(back, &net.TCPAddr{})
					<-ctx.Done()
					return nil, ctx.Err()
				}
				dials.Add(1)
				return nil, errRefused
			},
		})
		g.OpenConnections()
		time.Sleep((leftPatience + 5) * time.Second)
		if dials.Load() == 0 {
			t.Error("it said hello, and was not dialed again")
		}
		time.Sleep(2 * leftPatience * time.Second)
		if g.peers.remote(1) != nil {
			t.Error("it is dialed for ever")
		}
		g.Close()
	})
}
