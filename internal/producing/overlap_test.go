package producing

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/base/seeds"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// These tests run in simulated time.
const (
	slowSync      = 30 * time.Millisecond
	slowRoundTrip = 15 * time.Millisecond
)

func newSlowCluster(t *testing.T, seed uint64, options ...func(*CoalescerConfig)) *testCluster {
	w := newTestCluster(t, 3, seed, options...)
	w.slowDown(slowSync, slowRoundTrip)
	return w
}

// overlapIf optionally slows the cluster down. It returns the fault that then closes a generation.
func (w *testCluster) overlapIf(slow bool) appendFault {
	if !slow {
		return appendClosed
	}
	w.slowDown(slowSync, slowRoundTrip)
	return appendTruncated
}

// overlapped returns how many group commits of the running brokers started behind another.
func (w *testCluster) overlapped() (sum float64) {
	for _, n := range w.nodes {
		sum += testutil.ToFloat64(n.co.metrics.overlapped)
	}
	return sum
}

// warmUp lets the pipelines of p see how long a commit takes.
func (w *testCluster) warmUp(n *testBroker, p topology.Partition) {
	if err := n.put(p, "warm-up")(); err != nil {
		w.t.Fatal(err)
	}
	time.Sleep(time.Second)
}

// putSpaced puts each value into a group commit of its own, and then waits for all of them.
func (n *testBroker) putSpaced(p topology.Partition, values []string) {
	var waits []func() error
	for _, v := range values {
		waits = append(waits, n.put(p, v))
		time.Sleep(slowSync / 3)
	}
	for i, wait := range waits {
		if err := wait(); err != nil {
			n.w.t.Errorf("%s: %v", values[i], err)
		}
	}
}

// medianWrite returns the median duration of writes that arrive at random, at the given rate per second.
// Each goes to the broker that is hops after its leader.
func (w *testCluster) medianWrite(hops, writes int, rate float64) time.Duration {
	rng := rand.New(rand.NewPCG(1, 2))
	took := make([]time.Duration, writes)
	var all sync.WaitGroup
	for i := range took {
		leader := rng.IntN(3)
		n, p := w.nodes[(leader+hops)%3], w.led(topology.Ordinal(leader))
		all.Go(func() {
			began := time.Now()
			if err := n.put(p, "x")(); err != nil {
				w.t.Error(err)
			}
			took[i] = time.Since(began)
		})
		time.Sleep(time.Duration(rng.ExpFloat64() / rate * float64(time.Second)))
	}
	all.Wait()
	slices.Sort(took)
	return took[writes/2]
}

func TestP16ConcurrentWritesWaitOnlyForTheDisks(t *testing.T) {
	t.Parallel()
	for hops, name := range []string{"at the leader", "forwarded"} {
		synctest.Test(t, func(t *testing.T) {
			w := newSlowCluster(t, 1)
			defer w.end()
			lone := w.medianWrite(hops, 21, 0.1)
			for _, rate := range []float64{150, 1500} {
				concurrent := w.medianWrite(hops, 1000, rate)
				t.Logf("%s, %v writes/s: %v, and alone %v", name, rate, concurrent, lone)
				if concurrent > lone*3/2 {
					t.Errorf("%s, %v writes/s take %v, and a lone one %v", name, rate, concurrent, lone)
				}
			}
		})
	}
}

// Overlapping would only make the batches of a fast disk smaller. That holds when its commits slow
// down for a while, as they do on a busy CPU.
func TestP16FastCommitsDoNotOverlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		w.slowDown(300*time.Microsecond, 100*time.Microsecond)
		w.medianWrite(1, 500, 20_000)
		time.Sleep(time.Second)
		synctest.Wait()
		w.slow.sync = slowSync
		w.medianWrite(1, 200, 150)
		if n := w.overlapped(); n != 0 {
			t.Errorf("%v group commits overlapped soon after fast ones", n)
		}
		time.Sleep(fastMemory)
		w.medianWrite(1, 50, 150)
		if w.overlapped() == 0 {
			t.Error("no group commit overlaps, although the disks have stayed slow")
		}
	})
}

func TestP16VerySlowCommitsOverlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		w.slowDown(300*time.Microsecond, 100*time.Microsecond)
		w.medianWrite(0, 30, 100)
		synctest.Wait()
		w.slow.sync = 300 * time.Millisecond
		took := w.medianWrite(1, 600, 30)
		if took > 2*w.slow.sync {
			t.Errorf("writes take %v soon after the syncs have slowed down to %v", took, w.slow.sync)
		}
		if w.overlapped() == 0 {
			t.Error("no group commit overlaps")
		}
	})
}

// A forwarding broker may remember a fast commit that the leader has not had.
func TestP16ForwardersOverlapWithTheirLeader(t *testing.T) {
	meanWrite := func(hadFastCommit ...int) (mean time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			const writers, writes = 24, 30
			w := newTestCluster(t, 3, 1)
			defer w.end()
			w.slowDown(60*time.Millisecond, time.Millisecond)
			for _, i := range hadFastCommit {
				w.nodes[i].co.fast.record()
			}
			var total atomic.Int64
			var all sync.WaitGroup
			for i := range writers {
				rng := rand.New(rand.NewPCG(1, uint64(i)))
				all.Go(func() {
					for range writes {
						time.Sleep(time.Duration(rng.IntN(60_000)) * time.Microsecond)
						began := time.Now()
						if err := w.nodes[1+i%2].put(w.led(0), "x")(); err != nil {
							t.Error(err)
						}
						total.Add(int64(time.Since(began)))
					}
				})
			}
			all.Wait()
			mean = time.Duration(total.Load() / (writers * writes))
		})
		return mean
	}
	everywhere := meanWrite()
	nowhere := meanWrite(0, 1, 2)
	leaderFirst := meanWrite(1, 2)
	forwardersFirst := meanWrite(0)
	t.Logf("overlap everywhere: %v, nowhere: %v, first at the leader: %v, first at the forwarders: %v",
		everywhere, nowhere, leaderFirst, forwardersFirst)
	if leaderFirst > everywhere*11/10 || max(leaderFirst, forwardersFirst) > nowhere {
		t.Error("brokers that disagree about overlapping slow the writes down")
	}
}

// burstOfFullCommits queues a group commit for each value at the leader of range 0. It returns the
// most that were in flight together.
func (w *testCluster) burstOfFullCommits(values []string) (most int) {
	w.appendFault = func(topology.Ordinal) appendFault {
		most = max(most, len(w.slow.inFlight)+1)
		return appendFine
	}
	var waits []func() error
	for _, v := range values {
		waits = append(waits, w.nodes[0].put(w.led(0), v))
	}
	for _, wait := range waits {
		if err := wait(); err != nil {
			w.t.Error(err)
		}
	}
	return most
}

func TestP16FullCommitsOverlapUnlessTheyQueue(t *testing.T) {
	for name, test := range map[string]struct {
		sync time.Duration
		want int
	}{
		"fast disk": {300 * time.Microsecond, fullCommitsInFlight},
		"slow disk": {2 * promptFullCommit, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newTestCluster(t, 3, 1, withFullCommits)
			defer w.end()
			w.slowDown(test.sync, 100*time.Microsecond)
			values := numbered("v", 15)
			if most := w.burstOfFullCommits(values); most != test.want {
				t.Errorf("%s: %d group commits were in flight, want %d", name, most, test.want)
			}
			if got := w.values(fixture.TopicA.Log(w.led(0))); !slices.Equal(got, values) {
				t.Errorf("%s: stored %v, want %v", name, got, values)
			}
		})
	}
}

const fullCommitsInFlight = 4

// withFullCommits makes every write fill a group commit.
func withFullCommits(cfg *CoalescerConfig) {
	cfg.CommitBytes = bytesOf([]recordbatch.Record{{Value: []byte("v0")}})
	cfg.OverlapBytes = fullCommitsInFlight*cfg.CommitBytes + cfg.CommitBytes/2
}

// The third of six frames or appends fails. The others must neither overtake it nor fail with it.
func TestP16FailureInTheMiddle(t *testing.T) {
	for name, fault := range map[string]struct {
		hops    int
		append  appendFault
		forward forwardFault
	}{
		"local append is rejected":      {append: appendUnable},
		"local append is truncated":     {append: appendTruncated},
		"forwarded append is rejected":  {hops: 1, append: appendUnable},
		"forwarded append is truncated": {hops: 1, append: appendTruncated},
		"frame is not sent":             {hops: 1, forward: forwardUnsent},
		"frame is lost":                 {hops: 1, forward: forwardDropped},
		"frame arrives after its retry": {hops: 1, forward: forwardLate},
		"frame is overtaken":            {hops: 1, forward: forwardOvertaken},
		"response to the frame is lost": {hops: 1, forward: forwardUnanswered},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newSlowCluster(t, 1)
				defer w.end()
				n, p := w.nodes[fault.hops], w.led(0)
				w.warmUp(n, p)
				w.appendFault = onCall(3, fault.append)
				third := onCall(3, fault.forward)
				w.forwardFault = func(from, _ topology.Ordinal) forwardFault { return third(from) }
				values := numbered("v", 6)
				n.putSpaced(p, values)
				time.Sleep(5 * time.Second) // for a late frame
				if got := w.values(fixture.TopicA.Log(p))[1:]; !slices.Equal(got, values) {
					t.Errorf("stored %v, want %v", got, values)
				}
				if w.overlapped() == 0 {
					t.Error("no group commit overlapped")
				}
			})
		})
	}
}

type forwarderFunc func(context.Context, topology.Ordinal, [][]byte, func()) ([]byte, error)

func (f forwarderFunc) Forward(ctx context.Context, to topology.Ordinal, frame [][]byte, release func()) ([]byte, error) {
	return f(ctx, to, frame, release)
}

// A connection breaks with two frames on their way. The retry of the first is rejected for good, so that
// of the second finds a gap. Then the original frames arrive.
func TestP16LateFramesBehindAnAbandonedBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newSlowCluster(t, 1)
		defer w.end()
		n, p := w.nodes[1], w.led(0)
		w.warmUp(n, p)
		var calls atomic.Int32
		var late [2][]byte
		n.co.cfg.Forwarder = forwarderFunc(func(ctx context.Context, to topology.Ordinal, frame [][]byte, release func()) ([]byte, error) {
			switch call := calls.Add(1); call {
			case 1, 2:
				late[call-1] = slices.Concat(frame...)
				release()
				time.Sleep(slowSync)
				return nil, errors.New("the connection broke")
			case 3:
				release()
				return encodeResults([]batchResult{{code: codeFull}}), nil
			}
			response, err := n.Forward(ctx, to, frame, release)
			results, _ := decodeResults(response)
			if isGap := len(results) == 1 && results[0].code == codeGap; isGap {
				for _, original := range late {
					if _, err := n.Forward(ctx, to, [][]byte{original}, func() {}); err != nil {
						t.Error(err)
					}
				}
			}
			return response, err
		})

		first := n.put(p, "a")
		time.Sleep(slowSync / 3)
		second := n.put(p, "b")
		for _, wait := range []func() error{first, second} {
			if err := wait(); !isUnknown(err) {
				t.Errorf("got %v, want an unknown outcome", err)
			}
		}
		if err := n.put(p, "c")(); err != nil {
			t.Error(err)
		}
		if got, want := w.values(fixture.TopicA.Log(p))[1:], []string{"a", "b", "c"}; !slices.Equal(got, want) {
			t.Errorf("stored %v, want %v", got, want)
		}
	})
}

// onCall returns a function that returns fault on its nth call, and otherwise no fault.
func onCall[F any](nth int, fault F) func(topology.Ordinal) F {
	return func(topology.Ordinal) (none F) {
		nth--
		if nth == 0 {
			return fault
		}
		return none
	}
}

// A leader accepts any sequence of a producer that it does not know, but not if an earlier frame may
// be missing.
func TestP16FirstFrameOfAnUnknownProducerIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newSlowCluster(t, 1)
		defer w.end()
		n, p := w.nodes[1], w.led(0)
		w.warmUp(n, w.ledNext(0, p))
		first := onCall(1, forwardDropped)
		w.forwardFault = func(from, _ topology.Ordinal) forwardFault { return first(from) }
		values := numbered("v", 4)
		n.putSpaced(p, values)
		if got := w.values(fixture.TopicA.Log(p)); !slices.Equal(got, values) {
			t.Errorf("stored %v, want %v", got, values)
		}
		if w.overlapped() == 0 {
			t.Error("no frames overlapped")
		}
	})
}

// A leader that does not respond gets a bounded number of frames. Later writes stay queued.
func TestP16FramesInFlightAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newSlowCluster(t, 1)
		defer w.end()
		n, p := w.nodes[1], w.led(0)
		w.warmUp(n, p)
		frames := 0
		w.forwardFault = func(_, _ topology.Ordinal) forwardFault {
			frames++
			return forwardHangs
		}
		for _, v := range numbered("v", 50) {
			n.put(p, v)
			time.Sleep(slowSync / 3)
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		if frames != maxOverlap {
			t.Errorf("%d frames are in flight, want %d", frames, maxOverlap)
		}
	})
}

// A snapshot of the producers needs a moment at which the whole log is committed.
func TestP16BusyLogGetsItsProducerSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newSlowCluster(t, 1)
		defer w.end()
		n, p := w.nodes[0], w.led(0)
		w.warmUp(n, p)
		var load sync.WaitGroup
		defer load.Wait()
		load.Go(func() { n.putSpaced(p, numbered("v", 200)) })
		save := func() topology.Offset { return n.co.SaveProducers(fixture.TopicA.Log(p), 1, 10) }
		for range 3 { // the first call loads the producers
			time.Sleep(300 * time.Millisecond)
			save()
		}
		if saved := save(); saved < 10 {
			t.Errorf("the snapshot ends at %d", saved)
		}
	})
}

// TestClusterUnderFaults with group commits that overlap, and that a leader change truncates.
func TestP16OverlapUnderFaults(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	for _, seed := range seeds.Range(0, 40) {
		if t.Failed() {
			return
		}
		synctest.Test(t, func(t *testing.T) {
			var options []func(*CoalescerConfig)
			if seed%5 == 0 {
				options = append(options, withFullCommits)
			}
			w := newSlowCluster(t, seed, options...)
			defer w.end()
			appendFaults := []appendFault{appendUnable, appendTruncated, appendTruncated}
			forwardFaults := []forwardFault{forwardUnsent, forwardLost, forwardDropped, forwardUnanswered, forwardLate, forwardOvertaken}
			if seed%3 == 0 { // these end in unknown outcomes
				appendFaults = append(appendFaults, appendInDoubt)
				forwardFaults = append(forwardFaults, forwardHangs)
			}
			w.appendFault = func(topology.Ordinal) appendFault { return drawFault(w.rng, 150, appendFaults) }
			w.forwardFault = func(_, _ topology.Ordinal) forwardFault { return drawFault(w.rng, 60, forwardFaults) }
			results := w.produceEverywhere(seed, 10)
			time.Sleep(10 * time.Second) // for late frames
			checkCluster(t, w, seed, results)
			if w.overlapped() == 0 {
				t.Errorf("seed %d: no group commit overlapped", seed)
			}
		})
	}
}

// drawFault returns each fault with a probability of 1/n, and otherwise no fault.
func drawFault[F any](rng *rand.Rand, n int, faults []F) (none F) {
	if i := rng.IntN(n); i < len(faults) {
		return faults[i]
	}
	return none
}
