package dispatch

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// hop is the time from one broker to another.
const hop = time.Millisecond

// cluster is brokers with real Dispatchers, and counters in place of ledgers. Each leads one partition of
// every topic. It runs in a synctest bubble.
type cluster struct {
	t       *testing.T
	ctx     context.Context
	running sync.WaitGroup
	brokers []*broker
	all     []topology.Ordinal
	surplus atomic.Int32 // jobs that were leased and released

	mu      sync.Mutex // also guards the brokers
	changed chan struct{}
	calls   map[string]int // between brokers
}

type broker struct {
	*Dispatcher
	c        *cluster
	self     topology.Ordinal
	handlers call.Handlers
	lease    call.Call[Key, Reply]

	ready   map[string]int // by topic
	marked  chan struct{}
	commit  time.Duration // for a lease
	hung    bool          // it responds to no call
	failure error         // of every count
	skipped []string      // by its last receive
}

func newCluster(t *testing.T, size int) *cluster {
	ctx, stop := context.WithCancel(t.Context())
	c := &cluster{t: t, ctx: ctx, changed: make(chan struct{}), calls: map[string]int{}}
	t.Cleanup(func() {
		stop()
		c.running.Wait()
	})
	for i := range topology.Ordinal(size) {
		b := &broker{c: c, self: i, ready: map[string]int{}, marked: make(chan struct{})}
		set := call.NewSet(i, b)
		b.Dispatcher = New(Config{Self: i, Cluster: c, Calls: set, Count: b.count, Start: c.start})
		b.lease = call.New(set, "lease", b.handleLease)
		b.handlers = set.Calls()
		c.brokers = append(c.brokers, b)
		c.all = append(c.all, i)
	}
	return c
}

func (c *cluster) start(fn func(context.Context)) bool {
	if c.ctx.Err() != nil {
		return false
	}
	c.running.Go(func() { fn(c.ctx) })
	return true
}

func (c *cluster) locked(fn func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fn()
}

func (c *cluster) Changed() (changed <-chan struct{}) {
	c.locked(func() { changed = c.changed })
	return changed
}

func (c *cluster) Live() []topology.Ordinal { return c.all }

// takeCalls returns the calls since its last use, by name and in all.
func (c *cluster) takeCalls() (calls map[string]int, total int) {
	c.locked(func() { calls, c.calls = c.calls, map[string]int{} })
	for _, n := range calls {
		total += n
	}
	return calls, total
}

// Call implements call.Transport.
func (b *broker) Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error) {
	peer := b.c.brokers[to]
	var hung bool
	b.c.locked(func() {
		b.c.calls[name]++
		hung = peer.hung
	})
	if hung {
		<-ctx.Done()
		return nil, topology.ErrOutcomeUnknown
	}
	time.Sleep(hop)
	defer time.Sleep(hop)
	return peer.handlers[name](ctx, b.self, body)
}

// mark requires c.mu.
func (b *broker) mark() {
	close(b.marked)
	b.marked = make(chan struct{})
}

func (b *broker) produce(topic string, jobs int) {
	b.c.locked(func() {
		b.ready[topic] += jobs
		b.mark()
	})
}

func (b *broker) count(_ context.Context, key Key, want int) (count Count, err error) {
	b.c.locked(func() {
		count = Count{Ready: min(want, b.ready[key.Topic]), Led: 1, Changed: b.marked}
		err = b.failure
	})
	return count, err
}

// handleLease leases one job.
func (b *broker) handleLease(_ context.Context, key Key) (reply Reply, err error) {
	var jobs int
	var commit time.Duration
	b.c.locked(func() {
		jobs = min(1, b.ready[key.Topic])
		b.ready[key.Topic] -= jobs
		commit = b.commit
		err = b.failure
	})
	b.Served(key, jobs, 0)
	if jobs == 0 {
		return Reply{Led: 1}, err
	}
	time.Sleep(commit)
	return Reply{GotJobs: true, Took: commit}, nil
}

// receive returns the source of the job that it got, or nil.
func (b *broker) receive(r Request, topics ...string) (got *Source, _ error) {
	c := b.c
	closed := false
	r.Jobs = 1
	r.Resolve = func(context.Context) (resolved []Topic) {
		for _, name := range topics {
			t := Topic{Key: Key{Topic: name}, Leaders: c.all}
			for range c.all {
				t.Led = append(t.Led, 1)
			}
			resolved = append(resolved, t)
		}
		return resolved
	}
	r.Lease = func(ctx context.Context, source Source, _ bool) Reply {
		reply, err := b.lease.At(ctx, source.Leader, source.Key)
		reply.Err = err
		surplus := false
		c.locked(func() {
			surplus = reply.GotJobs && closed
			if reply.GotJobs && !closed {
				got = &source
				closed = true
			}
		})
		if surplus {
			c.surplus.Add(1)
			c.brokers[source.Leader].produce(source.Topic, 1)
		}
		return reply
	}
	result, err := b.Search(c.ctx, r)
	c.locked(func() {
		closed = true
		b.skipped = result.Skipped
	})
	return got, err
}

// work runs a worker like those of the libraries, and sends the sources of its jobs to done. It waits for
// a second at a time, and acknowledges each job with a receive that does not wait.
func (b *broker) work(done chan<- Source, topics ...string) {
	b.c.start(func(ctx context.Context) {
		r := Request{Wait: time.Second}
		for ctx.Err() == nil {
			got, _ := b.receive(r, topics...) // it repeats a failed receive
			r = Request{Wait: time.Second}
			if got != nil {
				done <- *got
				r = Request{AckedAt: []Source{*got}}
			}
		}
	})
}

// deliver produces a job, and returns how long it takes to reach a worker.
func (c *cluster) deliver(leader int, topic string, done <-chan Source) time.Duration {
	c.t.Helper()
	began := time.Now()
	c.brokers[leader].produce(topic, 1)
	for {
		select {
		case got := <-done:
			if got.Leader == topology.Ordinal(leader) {
				return time.Since(began)
			}
		case <-time.After(2 * watchTime):
			c.t.Fatalf("the job at broker %d was not delivered", leader)
		}
	}
}
