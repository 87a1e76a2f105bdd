package ownership

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	_ "github.com/skeinmq/skein/internal/base/testgc"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	if code := m.Run(); code != 0 {
		os.Exit(code)
	}
	if err := goleak.Find(); err != nil {
		println(err.Error())
		os.Exit(1)
	}
}

// club is a cluster of Runners in one process.
type club struct {
	t       *testing.T
	runners []*Runner
	kept    []*memory
	ends    []chan error
	stops   []context.CancelFunc
	down    []atomic.Bool
}

// memory is stable storage that can be told to fail.
type memory struct {
	rig
	fail   error
	synced int // changes that were to be durable
}

func (m *memory) Update(sync bool, fn func(put func(key, value []byte), del func(key []byte))) error {
	if m.fail != nil {
		return m.fail
	}
	if sync {
		m.synced++
	}
	fn(func(k, v []byte) { m.kept[string(k)] = v }, func(k []byte) { delete(m.kept, string(k)) })
	return nil
}

func newClub(t *testing.T, n int) *club {
	c := &club{
		t: t, runners: make([]*Runner, n), stops: make([]context.CancelFunc, n), down: make([]atomic.Bool, n), ends: make([]chan error, n),
	}
	for i := range n {
		c.kept = append(c.kept, &memory{rig: rig{kept: map[string][]byte{}}})
		c.boot(i, uint64(1))
	}
	for i := range n {
		c.meet(i)
	}
	return c
}

func (c *club) boot(i int, start uint64) {
	st, err := Load(c.kept[i])
	if err != nil {
		c.t.Fatal(err)
	}
	o := topology.Ordinal(i)
	r, err := New(RunnerConfig{
		Machine: Config{
			Self: o, Disk: diskOf(o), Run: uuid.New(), Start: start, Size: len(c.runners), Epoch: 1, Rand: rand.New(rand.NewPCG(uint64(i), start)),
		},
		State: st, Ledger: c.kept[i], Peers: line{c, o}, Replication: &logs{c, i}, Registerer: prometheus.NewRegistry(),
	})
	if err != nil {
		c.t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	c.runners[i], c.stops[i], c.ends[i] = r, stop, make(chan error, 1)
	c.down[i].Store(false)
	go func() { c.ends[i] <- r.Run(ctx) }()
}

// meet makes a broker and the others known to each other.
func (c *club) meet(i int) {
	for j, r := range c.runners {
		if j != i && !c.down[j].Load() {
			r.PeerSeen(c.runners[i].Self())
			c.runners[i].PeerSeen(r.Self())
		}
	}
}

func (c *club) stop(i int) {
	c.down[i].Store(true)
	c.stops[i]()
	if err := <-c.ends[i]; err != nil {
		c.t.Errorf("broker %d: %v", i, err)
	}
	for j, r := range c.runners {
		if !c.down[j].Load() {
			r.PeerDown(topology.Ordinal(i))
		}
	}
}

func (c *club) stopAll() {
	for i := range c.runners {
		if !c.down[i].Load() {
			c.stop(i)
		}
	}
}

// await waits until broker i leads start.
func (c *club) await(i int, start token.Token) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	for {
		changed := c.runners[i].Changed()
		if _, err := c.runners[i].Lead(start); err == nil {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			c.t.Fatalf("broker %d does not lead %d: %+v", i, start, c.runners[i].Ranges())
		}
	}
}

// line is the Peers of one broker.
type line struct {
	c    *club
	self topology.Ordinal
}

func through[Resp any](ctx context.Context, l line, to topology.Ordinal, req any) (resp Resp, err error) {
	if l.c.down[to].Load() {
		return resp, errors.New("connection refused")
	}
	time.Sleep(time.Millisecond)
	answer, err := l.c.runners[to].Handle(ctx, l.self, wire(req))
	if err != nil {
		return resp, err
	}
	return wire(answer).(Resp), nil
}

func (l line) SetGenerationAsProposed(ctx context.Context, to topology.Ordinal, p topology.Propose) (topology.Promise, error) {
	return through[topology.Promise](ctx, l, to, p)
}
func (l line) SetGenerationAsAccepted(ctx context.Context, to topology.Ordinal, p topology.Accept) (topology.Accepted, error) {
	return through[topology.Accepted](ctx, l, to, p)
}
func (l line) Copy(ctx context.Context, to topology.Ordinal, p topology.Copy) (topology.Copied, error) {
	return through[topology.Copied](ctx, l, to, p)
}
func (l line) SetAsCommitted(ctx context.Context, to topology.Ordinal, p topology.Commit) (topology.Committed, error) {
	return through[topology.Committed](ctx, l, to, p)
}
func (l line) GetGenerations(ctx context.Context, to topology.Ordinal, p topology.FetchDecisions) (topology.Decisions, error) {
	return through[topology.Decisions](ctx, l, to, p)
}
func (l line) StepDown(ctx context.Context, to topology.Ordinal, p topology.StepDown) error {
	_, err := through[topology.Acknowledged](ctx, l, to, p)
	return err
}
func (l line) RangeSplitStart(ctx context.Context, to topology.Ordinal, p topology.SplitStart) error {
	_, err := through[topology.Acknowledged](ctx, l, to, p)
	return err
}
func (l line) Digest(ctx context.Context, to topology.Ordinal, p topology.Digest) (topology.Digest, error) {
	return through[topology.Digest](ctx, l, to, p)
}
func (l line) ReadBrokerIsUp(ctx context.Context, to, about topology.Ordinal) (bool, error) {
	up, err := through[topology.Up](ctx, l, to, topology.AskUp{About: about})
	return up.Up, err
}

// logs is a Replication that holds nothing.
type logs struct {
	c *club
	i int
}

func (l *logs) Seal(g topology.Generation, b topology.Ballot) {
	l.c.runners[l.i].Sealed(Sealed{Gen: g.ID(), Ballot: b})
}
func (l *logs) Fetch(g topology.Generation, b topology.Ballot, _ []topology.Piece) {
	l.c.runners[l.i].Fetched(g.ID(), b, nil)
}
func (l *logs) Apply(topology.Decision)                                {}
func (l *logs) Open(topology.Generation, []topology.LogEnd, time.Time) {}

// A cluster of three comes up, survives a crash and says goodbye.
func TestRunners(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClub(t, 3)
		defer c.stopAll()
		for i := range 3 {
			c.await(i, token.OfOrdinal(i))
		}
		r, other := c.runners[0], token.OfOrdinal(1)
		synctest.Wait()
		if route, ok := r.Route(other + 5); !ok || route.Generation.Leader != 1 || route.Here {
			t.Fatalf("route %+v, %v", route, ok)
		}
		if _, err := r.Lead(other); !errors.Is(err, topology.ErrNotLeader) {
			t.Fatalf("lead: %v", err)
		}
		if len(r.Generations()) != 3 || r.ClusterID() == uuid.Nil || r.ClusterID() != c.runners[2].ClusterID() {
			t.Fatalf("generations %v", r.Generations())
		}
		began := time.Now()
		c.stop(1)
		c.await(2, other)
		if took := time.Since(began); took > 200*time.Millisecond {
			t.Errorf("failover took %v", took)
		}
		c.boot(1, 2)
		c.meet(1)
		c.await(1, other) // O8: return
		began = time.Now()
		if err := c.runners[0].Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took > 200*time.Millisecond {
			t.Errorf("goodbye took %v", took)
		}
		c.await(1, token.OfOrdinal(0))
	})
}

// O15: a cluster of one leads at once after each start.
func TestRunnerAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClub(t, 1)
		c.await(0, 0)
		c.stop(0)
		c.boot(0, 2)
		c.await(0, 0)
		if v, _ := c.runners[0].Lead(0); v != 2 {
			t.Errorf("version %d", v)
		}
		if err := c.runners[0].Leave(t.Context()); err != nil { // there is nobody to leave anything to
			t.Error(err)
		}
		c.stop(0)
	})
}

// O5: a broker whose promise cannot be persisted ends.
func TestRunnerEndsWhenItCannotPersist(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClub(t, 1)
		c.await(0, 0)
		c.stop(0)
		cause := errors.New("disk on fire")
		c.kept[0].fail = cause
		c.boot(0, 2)
		if err := <-c.ends[0]; !errors.Is(err, cause) {
			t.Fatalf("Run = %v", err)
		}
		c.stops[0]()
		if _, err := c.runners[0].Handle(t.Context(), 1, topology.AskUp{}); !errors.Is(err, topology.ErrShuttingDown) {
			t.Errorf("Handle = %v", err)
		}
		if err := c.runners[0].Leave(t.Context()); !errors.Is(err, topology.ErrShuttingDown) {
			t.Errorf("Leave = %v", err)
		}
	})
}

func TestRunnerHandleRefusesWhatItDoesNotKnow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClub(t, 1)
		defer c.stopAll()
		if _, err := c.runners[0].Handle(t.Context(), 1, 7); !errors.Is(err, topology.ErrInvalid) {
			t.Errorf("Handle = %v", err)
		}
	})
}

// Requests that peers abandon while the disk hangs do not accumulate.
func TestGivenUpRequestsAreForgotten(t *testing.T) {
	kept := &memory{rig: rig{kept: map[string][]byte{}}}
	r, err := New(RunnerConfig{
		Machine: Config{Disk: diskOf(0), Run: uuid.New(), Start: 1, Size: 3, Epoch: 1, Rand: rand.New(rand.NewPCG(0, 0))},
		Ledger:  kept, Peers: line{}, Replication: &logs{},
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for range 3 {
		if _, err := r.Handle(ctx, 1, topology.Digest{}); !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
	}
	r.PeerDown(1)
	if len(r.queue) != 1 || len(r.pending) != 0 {
		t.Errorf("%d events wait, and %d requests; want the one that is none", len(r.queue), len(r.pending))
	}
}
