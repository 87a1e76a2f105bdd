package producing

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/base/memory"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/dedup"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// fillPool leaves no room in a pool until the lease is released.
func fillPool(t *testing.T, pool *leaderPool) *leaderLease {
	t.Helper()
	lease, err := pool.reserve(pool.limit)
	if err != nil {
		t.Fatal(err)
	}
	return lease
}

// fillBudget leaves no room in a budget until release is called.
func fillBudget(t *testing.T, budget *memory.Budget) (release func()) {
	t.Helper()
	if err := budget.Reserve(budget.Limit); err != nil {
		t.Fatal(err)
	}
	return func() { budget.Release(budget.Limit) }
}

// writeFunc writes one record through a broker. id is unique to the write.
type writeFunc func(n *testBroker, p topology.Partition, id, value string) error

func requestFor(p topology.Partition, key, value string) *core.AppendRequest {
	return &core.AppendRequest{
		Topic: fixture.TopicA.Name, Partition: p, HasPartition: true, SameKey: true, IdempotencyKey: key,
		Records: core.Records{{Timestamp: core.NoTimestamp, Value: []byte(value)}},
	}
}

func (n *testBroker) append(in *core.AppendRequest) error {
	_, err := n.producer.Append(n.w.t.Context(), core.Caller{}, in)
	return err
}

func (n *testBroker) appendEncoded(in *core.EncodedRequest) error {
	_, err := n.producer.AppendEncoded(n.w.t.Context(), core.Caller{}, in)
	return err
}

// forwardedWrites has a write for each kind of frame.
var forwardedWrites = map[string]writeFunc{
	"plain": func(n *testBroker, p topology.Partition, _, value string) error {
		return n.append(requestFor(p, "", value))
	},
	"idempotent": func(n *testBroker, p topology.Partition, id, value string) error {
		return n.append(requestFor(p, id, value))
	},
	"joint": func(n *testBroker, p topology.Partition, id, value string) error {
		r := core.WritesRequest{Writes: []*core.AppendRequest{requestFor(p, id, value)}}
		return n.producer.AppendWrites(n.w.t.Context(), core.Caller{}, r)[0].Err
	},
	"client batch": func(n *testBroker, p topology.Partition, _, value string) error {
		var b recordbatch.Builder
		b.SetCompression(false)
		b.Reset(fixture.BatchTime)
		b.Append(&recordbatch.Record{Timestamp: fixture.BatchTime, Value: []byte(value)})
		return n.appendEncoded(&core.EncodedRequest{Topic: fixture.TopicA.Name, Partition: p, HasPartition: true, Batches: b.Seal(nil)})
	},
}

// forEachFrame runs test for each of forwardedWrites, on a new cluster. Broker 1 leads p.
func forEachFrame(t *testing.T, test func(t *testing.T, w *testCluster, p topology.Partition, write writeFunc)) {
	for name, write := range forwardedWrites {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTestCluster(t, 3, 1)
				defer w.end()
				test(t, w, w.led(1), write)
			})
		})
	}
}

// burst makes concurrent writes through broker 0, and returns their errors.
func (w *testCluster) burst(p topology.Partition, write writeFunc, count, size int) []error {
	errs := make([]error, count)
	var writers sync.WaitGroup
	for i := range count {
		writers.Go(func() { errs[i] = write(w.nodes[0], p, fmt.Sprint(i), strings.Repeat("x", size)) })
	}
	writers.Wait()
	return errs
}

func TestP23LeaderNeedsNoMemoryOfItsClients(t *testing.T) {
	forEachFrame(t, func(t *testing.T, w *testCluster, p topology.Partition, write writeFunc) {
		leader := w.nodes[1]
		defer fillBudget(t, &leader.co.budget)()
		defer fillBudget(t, &leader.co.workspace)()
		if err := write(w.nodes[0], p, "id", strings.Repeat("x", 64<<10)); err != nil {
			t.Error(err)
		}
	})
}

func TestP23RecordsAndBatchesHaveSeparatePools(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		leader, p := w.nodes[1].co, w.led(1)
		for kind, other := range map[string]*leaderPool{"plain": leader.leaderRecords, "idempotent": leader.leaderBatches} {
			full := fillPool(t, other)
			if err := forwardedWrites[kind](w.nodes[0], p, "id", "x"); err != nil {
				t.Errorf("%s: %v", kind, err)
			}
			full.release()
		}
	})
}

// P23: the requests that fill a budget may be waiting for these writes.
func TestP23TransactionsAndGrowthsNeedNoMemoryOfClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		n, p := w.nodes[0], w.led(0)
		defer fillBudget(t, &n.co.budget)()
		batch := fixture.SealBatch(fixture.BatchTime, 0, 0, 0, "x")
		if _, err := n.producer.Sealer(nil).Append(t.Context(), 1, &fixture.TopicA, p, batch); err != nil {
			t.Errorf("the batch of a transaction: %v", err)
		}
		// The probe yields no end, because these logs ignore expected offsets.
		if _, err := n.producer.assignedEnds(t.Context(), &fixture.TopicA, []topology.Partition{p}); errors.Is(err, topology.ErrBusy) {
			t.Errorf("the probe of a growth: %v", err)
		}
	})
}

// P23: a former leader holds no memory for batches while it waits for the new leader's. The records
// that it still holds do not stop another broker in the same state.
func TestP23LeaderChangeClosesNoCircle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		former, next, p := w.nodes[0], w.nodes[1], w.led(0)
		defer fillPool(t, next.co.leaderRecords).release()
		others := fillPool(t, next.co.leaderBatches)

		i := w.find(fixture.TopicA.PartitionToken(p))
		w.seal(i)
		own := former.put(p, "own")
		synctest.Wait()
		queued := sequencedBatch(p, dedup.Batch{ProducerID: 9}, "forwarded")
		queued.from = &inbound{reply: func([]byte) {}, lease: fillPool(t, former.co.leaderBatches), results: make([]batchResult, 1), left: 1}
		former.co.putSealed([]*batch{queued})
		w.open(i, next.self)

		time.Sleep(time.Second)
		if used := former.co.leaderBatches.usedBytes(); used != 0 {
			t.Errorf("the former leader holds %d bytes of batches", used)
		}
		others.release()
		if err := own(); err != nil {
			t.Error(err)
		}
	})
}

func TestP23StreamHoldsNoWorkspaceWhileItWaitsForTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		n := w.nodes[0]
		release := fillBudget(t, &n.co.budget)
		plain := requestFor(w.led(0), "", strings.Repeat("x", 64<<10))
		in := &core.PipelinedRequest{AppendTarget: plain.AppendTarget, Records: plain.Records, BodyBytes: 64 << 10}
		in.Stream = &core.AppendStream{MemoryWait: time.Second, OnAcks: func([]core.AppendAck) {}}
		result := make(chan error)
		go func() { result <- n.producer.AppendPipelined(t.Context(), core.Caller{}, in) }()
		synctest.Wait()
		if used := n.co.workspace.Used(); used != 0 {
			t.Errorf("it holds %d bytes", used)
		}
		release()
		if err := <-result; err != nil {
			t.Error(err)
		}
	})
}

func TestWriteWaitsForTheMemoryOfItsLeader(t *testing.T) {
	forEachFrame(t, func(t *testing.T, w *testCluster, p topology.Partition, write writeFunc) {
		leader := w.nodes[1].co
		records := fillPool(t, leader.leaderRecords)
		batches := fillPool(t, leader.leaderBatches)

		began := time.Now()
		err := write(w.nodes[0], p, "first", "rejected")
		limit := leader.cfg.ProduceTimeout + maxQueueTime + time.Second
		if waited := time.Since(began); !errors.Is(err, topology.ErrBusy) || isUnknown(err) || waited > limit {
			t.Errorf("while the pools stay full: %v after %s", err, waited)
		}

		time.AfterFunc(2*leader.cfg.ProduceTimeout, func() {
			records.release()
			batches.release()
		})
		if err := write(w.nodes[0], p, "second", "stored"); err != nil {
			t.Errorf("when they are freed: %v", err)
		}
		if got := w.values(fixture.TopicA.Log(p)); !slices.Equal(got, []string{"stored"}) {
			t.Errorf("stored %q", got)
		}
	})
}

// A burst waits at its sender, for longer than the produce timeout. The leader need not reject any of it.
func TestBurstWaitsForASlowLeader(t *testing.T) {
	forEachFrame(t, func(t *testing.T, w *testCluster, p topology.Partition, write writeFunc) {
		const writes = 12
		sender := w.nodes[0].co
		sender.cfg.CommitBytes = 64 << 10
		sender.pipeline(fixture.TopicA.PartitionToken(p)).forwards = newForwardQueue(sender.cfg.CommitBytes)
		w.slowDown(700*time.Millisecond, 2*time.Millisecond)

		began := time.Now()
		if err := errors.Join(w.burst(p, write, writes, 64<<10)...); err != nil {
			t.Error(err)
		}
		if took := time.Since(began); took < sender.cfg.ProduceTimeout {
			t.Errorf("the burst took only %s, so it was not queued", took)
		}
		if stored := len(w.values(fixture.TopicA.Log(p))); stored != writes {
			t.Errorf("%d of %d writes are stored", stored, writes)
		}
	})
}

func TestForwardedWritePassesTheBacklogOfItsLeader(t *testing.T) {
	forEachFrame(t, func(t *testing.T, w *testCluster, p topology.Partition, write writeFunc) {
		leader := w.nodes[1]
		leader.co.cfg.CommitBytes = 64 << 10
		w.slowDown(700*time.Millisecond, 2*time.Millisecond)
		var backlog []func() error
		for range 12 {
			backlog = append(backlog, leader.put(p, strings.Repeat("x", 64<<10)))
		}
		if err := write(w.nodes[0], p, "id", "forwarded"); err != nil {
			t.Error(err)
		}
		for _, wait := range backlog {
			if err := wait(); err != nil {
				t.Error(err)
			}
		}
	})
}

// Without progress, a queue adds nothing to the produce timeout.
func TestQueuedFramesFailInTimeAtAHungLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		w.forwardFault = func(_, _ topology.Ordinal) forwardFault { return forwardHangs }
		began := time.Now()
		errs := w.burst(w.led(1), forwardedWrites["idempotent"], 12, 900<<10)
		if took := time.Since(began); took > w.nodes[0].co.cfg.ProduceTimeout {
			t.Errorf("the writes failed after %s", took)
		}
		unsent := slices.DeleteFunc(errs, func(err error) bool { return !errors.Is(err, errNoTurn) || isUnknown(err) })
		if len(unsent) != 8 {
			t.Errorf("%d writes are known not to be written, want all but the 4 that fit into the window", len(unsent))
		}
	})
}

// The sender's workspace limits a write, and the leader's smaller pool does not.
func TestWriteLargerThanTheLeadersPoolIsStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		p, pool := w.led(1), w.nodes[1].co.leaderRecords
		others, err := pool.reserve(pool.limit - 1)
		if err != nil {
			t.Fatal(err)
		}
		defer others.release()
		in := requestFor(p, "id", "x")
		count := int(pool.limit)/recordStruct + 1
		in.Records = slices.Repeat(in.Records.(core.Records), count)
		if err := w.nodes[0].append(in); err != nil {
			t.Fatal(err)
		}
		if stored := len(w.values(fixture.TopicA.Log(p))); stored != count {
			t.Errorf("%d of %d records are stored", stored, count)
		}
	})
}
