package ownership

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// runProducing lets time pass under load, and returns the number of decisions made meanwhile.
func (w *world) runProducing(d time.Duration) int {
	before := len(w.decided)
	for end := w.now.Add(d); w.now.Before(end); w.run(250 * time.Millisecond) {
		w.produce()
	}
	return len(w.decided) - before
}

func (w *world) leadsNothing(o int) bool {
	leaders := w.leaders()
	return len(leaders) == len(w.naturalRanges()) && !slices.Contains(slices.Collect(maps.Values(leaders)), o)
}

func TestO19UnwritableLeaderHandsOverAndReturns(t *testing.T) {
	for seed, n := range []int{3, 3, 4, 6} {
		w := newWorld(t, uint64(seed), n)
		w.startAll()
		w.settle(3 * time.Second)
		w.runProducing(time.Second)
		w.produce()
		w.step(1, Writable(false))
		if !w.runUntil(500*time.Millisecond, func() bool { return w.leadsNothing(1) }) {
			w.fail("the unwritable broker still leads: %v", w.leaders())
		}
		if n := w.runProducing(15 * time.Second); n > 0 {
			w.fail("%d more leader changes", n)
		}
		w.nodes[1].crash()
		w.nodes[1].boot()
		w.step(1, Writable(false))
		if n := w.runProducing(10 * time.Second); n > 0 {
			w.fail("%d leader changes after a restart", n)
		}
		w.step(1, Writable(true))
		w.settle(time.Second)
	}
}

// Without a writable majority no leader would accept records, so the ranges stay open where they are.
func TestO19NoHandOverWithoutAWritableMajority(t *testing.T) {
	for _, full := range [][]int{{0, 1}, {1, 2}, {0, 1, 2}} {
		w := newWorld(t, 1, 3)
		w.startAll()
		w.settle(3 * time.Second)
		w.runProducing(2 * time.Second)
		for _, o := range full {
			w.step(o, Writable(false))
			if n := w.runProducing(10 * time.Second); o != full[0] && n > 0 || len(w.leaders()) != 3 {
				w.fail("unwritable %v: %d leader changes after broker %d, leaders %v", full, n, o, w.leaders())
			}
		}
		last := full[len(full)-1]
		for _, o := range full[:len(full)-1] {
			w.step(o, Writable(true))
		}
		if !w.runUntil(2*time.Second, func() bool { return w.leadsNothing(last) }) {
			w.fail("broker %d did not hand over once the others had space: %v", last, w.leaders())
		}
	}
}

func TestO19AddedBrokerWithASmallDisk(t *testing.T) {
	w := newWorld(t, 1, 3)
	w.startAll()
	w.settle(3 * time.Second)
	w.resize(4)
	w.nodes[3].boot()
	w.step(3, Writable(false))
	w.runProducing(8 * time.Second)
	if n := w.runProducing(10 * time.Second); n > 0 || !w.leadsNothing(3) {
		w.fail("%d leader changes, leaders %v", n, w.leaders())
	}
	w.step(3, Writable(true))
	w.settle(5 * time.Second)
}

func TestO19FailoverPrefersAWritableFollower(t *testing.T) {
	w := newWorld(t, 1, 3)
	w.startAll()
	w.settle(3 * time.Second)
	w.step(1, Writable(false))
	w.run(2 * time.Second)
	w.nodes[0].crash()
	if !w.runUntil(time.Second, func() bool { return w.leaders()[token.OfOrdinal(0)] == 2 }) {
		w.fail("leaders %v", w.leaders())
	}
}

// O19: the tail that only the proposer holds is copied to the writable replica too, although the
// unwritable one promises first.
func TestO19AttemptWaitsForAWritablePromise(t *testing.T) {
	r := member(t, 1, 3)
	r.see(0, 2)
	g := r.gen(0)
	r.ask(0, topology.Digest{Broker: infoOf(0, 3), Unwritable: true})
	r.states[g.ID()] = []topology.LogState{{Log: logAt(0), Layout: parts, End: 5}}
	r.ask(0, topology.StepDown{Generation: g.ID(), Reason: unwritableReason})
	for _, o := range []topology.Ordinal{0, 2} {
		c, p := must[topology.Propose](r, o)
		r.answer(c, topology.Promise{Outcome: topology.OutcomePromised, Ballot: p.Ballot})
		r.pass(2 * leaderGrace)
	}
	must[topology.Copy](r, 2)
}

// fullLedger rejects updates until space is closed.
type fullLedger struct {
	*memory
	space chan struct{}
}

func (l fullLedger) Update(sync bool, fn func(put func(key, value []byte), del func(key []byte))) error {
	select {
	case <-l.space:
		return l.memory.Update(sync, fn)
	default:
		return topology.ErrDiskFull
	}
}

// O5: a broker that has no space for a decision neither confirms it nor exits.
func TestO5PersistWaitsForSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &club{t: t, runners: make([]*Runner, 3), down: make([]atomic.Bool, 3)}
		ledger := fullLedger{&memory{rig: rig{kept: map[string][]byte{}}}, make(chan struct{})}
		r, err := New(RunnerConfig{
			Machine: Config{Self: 1, Disk: diskOf(1), Run: runOf(1), Start: 1, Size: 3, Epoch: 1, Rand: rand.New(rand.NewPCG(1, 2))},
			Ledger:  ledger, Peers: line{c, 1}, Replication: &logs{c, 1},
		})
		if err != nil {
			t.Fatal(err)
		}
		c.runners[1] = r
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		ended, confirmed := make(chan error, 1), make(chan error, 1)
		go func() { ended <- r.Run(ctx) }()
		go func() {
			_, err := r.Handle(ctx, 0, topology.Commit{Decision: genesisOf(3)})
			confirmed <- err
		}()
		select {
		case err := <-ended:
			t.Fatalf("the broker exits on a full disk: %v", err)
		case err := <-confirmed:
			t.Fatalf("the request ended on a full disk: %v", err)
		case <-time.After(time.Minute):
		}
		close(ledger.space)
		if err := <-confirmed; err != nil || len(ledger.kept) == 0 {
			t.Errorf("with free space: error %v, %d keys stored", err, len(ledger.kept))
		}
	})
}
