package producing

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/dedup"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// forget drops the producer state of an idle broker, as if it had missed all writes.
func (n *testBroker) forget() {
	synctest.Wait()
	n.co.sequences = dedup.NewSequences(n, n.co.tasks.start, n.co.cfg.Producers, n.co.log)
}

// putMany puts one request of k records, each of which fills a batch: a small one, as what is compressed does not belong
// to a bubble.
func (n *testBroker) putMany(t *testing.T, p topology.Partition, k int) func() error {
	t.Helper()
	n.co.cfg.BatchBytes = 1
	at := destinationIn(&fixture.TopicA, p)
	wr := &write{destination: at, requests: 1, bytes: 100}
	for i := range k {
		wr.records = append(wr.records, recordbatch.Record{Value: fmt.Appendf(nil, "%03d", i)})
	}
	if err := n.co.put(wr); err != nil {
		t.Fatal(err)
	}
	return func() error {
		<-wr.span.done()
		return wr.span.err()
	}
}

// A frame that was on its way for long, or waited at its leader, is taken only in the generation it was sent for. Its
// origin may have sent the batch again since, or given it up and sent later records, to who led in between
// (docs/internals/producing.md: a retry inside the cluster must not write twice, and records of a key stay in order).
func TestLateFrameIsSentBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		n, p := w.nodes[0], w.led(0)
		log, i := fixture.TopicA.Log(p), w.find(fixture.TopicA.PartitionToken(p))
		late := joined(encodeForward([]*batch{sequencedBatch(p, dedup.Batch{ProducerID: 9}, "given up")}, 1))
		w.open(i, 1)
		if err := w.nodes[1].put(p, "after it")(); err != nil {
			t.Fatal(err)
		}
		w.open(i, 0)
		if err := n.co.Receive(late, func(response []byte) {
			results, err := decodeResults(response)
			if got := codes(results); err != nil || got != "2@0" {
				t.Errorf("the late frame: %s, %v; want it refused as not led here", got, err)
			}
		}); err != nil {
			t.Error(err)
		}
		time.Sleep(10 * time.Millisecond)
		if got := w.values(log); !slices.Equal(got, []string{"after it"}) {
			t.Errorf("stored %v", got)
		}
	})
}

// What a broker may have sent before is looked for in the log by a leader that did not see all of it.
func TestRepeatedBatchIsLookedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		n, p := w.nodes[0], w.led(0)
		a := sequencedBatch(p, dedup.Batch{ProducerID: 9}, "a")
		if got := codes(n.send(t, a)); got != "0@0" {
			t.Errorf("at first: %s", got)
		}
		n.forget()
		a.inDoubt = true
		for _, want := range []string{"6@0", "1@0"} { // the log is read first
			if got := codes(n.send(t, a)); got != want {
				t.Errorf("repeated: %s, want %s", got, want)
			}
			synctest.Wait()
		}
	})
}

// A leader that knows older batches of a producer and missed some since rejects the next ones as a gap. They are written
// nevertheless, all that one group commit has of the log, and in order.
func TestBatchesAfterAGapAreSignedAnew(t *testing.T) {
	for name, here := range map[string]bool{"at the leader": false, "at the origin, which leads now": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTestCluster(t, 3, 1)
				defer w.end()
				n, p := w.nodes[1], w.led(0)
				log, i := fixture.TopicA.Log(p), w.find(fixture.TopicA.PartitionToken(p))
				if err := n.put(p, "first")(); err != nil {
					t.Fatal(err)
				}
				n.co.pipeline(fixture.TopicA.PartitionToken(p)).sequencer.next[log] += 100 // others stored these
				if here {
					w.forwardFault = func(_, _ topology.Ordinal) forwardFault { return forwardUnsent }
					time.AfterFunc(100*time.Millisecond, func() { w.open(i, 1) })
				}
				if err := n.putMany(t, p, 4)(); err != nil {
					t.Error(err)
				}
				if got := w.values(log); !slices.Equal(got, []string{"first", "000", "001", "002", "003"}) {
					t.Errorf("stored %v", got)
				}
			})
		})
	}
}

// A group commit from which everything that other brokers forwarded was sent back begins anew with the next request: it is held
// as long as any other.
func TestEmptiedGroupCommitBeginsAnew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		n, p := w.nodes[0], w.led(0)
		i := w.find(fixture.TopicA.PartitionToken(p))
		w.seal(i)
		held := n.put(p, "held")
		synctest.Wait() // its group commit is cut
		ch := sequencedBatch(p, dedup.Batch{ProducerID: 9}, "x")
		responses := make(chan []byte, 1)
		ch.from = &inbound{reply: func(a []byte) { responses <- a }, results: make([]batchResult, 1), left: 1}
		ch.from.lease = fillPool(t, n.co.leaderBatches)
		n.co.putSealed([]*batch{ch})
		if results, err := decodeResults(<-responses); err != nil || codes(results) != "2@0" {
			t.Errorf("the chunk that waited: %v, %v", results, err)
		}
		w.open(i, 0)
		if err := held(); err != nil {
			t.Error(err)
		}
		time.Sleep(time.Minute)
		w.seal(i)
		time.AfterFunc(time.Second, func() { w.open(i, 0) })
		if err := n.put(p, "later")(); err != nil {
			t.Errorf("held for less than a second: %v", err)
		}
	})
}

// A leader that cannot tell in time what became of a batch may be asked again as long as the request may wait.
func TestUnknownAtTheLeaderIsAskedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		p := w.led(0)
		doubts := 2
		w.appendFault = func(topology.Ordinal) appendFault {
			if doubts--; doubts >= 0 {
				return appendInDoubt
			}
			return appendFine
		}
		waits := []func() error{w.nodes[0].put(p, "its own")} // in the first group commit
		time.Sleep(10 * time.Millisecond)
		waits = append(waits, w.nodes[2].put(p, "early")) // both in the second, which ends with the time of this one
		time.Sleep(3500 * time.Millisecond)
		if err := w.nodes[1].put(p, "late")(); err != nil {
			t.Error(err)
		}
		for _, wait := range waits {
			if err := wait(); !isUnknown(err) {
				t.Errorf("in doubt: %v", err)
			}
		}
		if got := w.values(fixture.TopicA.Log(p)); !slices.Equal(got, []string{"its own", "early", "late"}) {
			t.Errorf("stored %v", got)
		}
	})
}

// Records without a key wait for no range as long as another one can be written.
func TestKeylessPassBySealedRanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		for i := range 2 { // one of them is that of the broker itself
			w.seal(w.find(fixture.TopicA.PartitionToken(w.led(topology.Ordinal(i)))))
		}
		began := time.Now()
		for range 12 {
			wr := &write{requests: 1, records: []recordbatch.Record{{Value: []byte("x")}}, bytes: 100}
			if err := w.nodes[0].co.putKeyless(wr, &fixture.TopicA); err != nil {
				t.Fatal(err)
			}
			<-wr.span.done()
			if err := wr.span.err(); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("took %s", took)
		}
	})
}

// A frame may hold many batches of one log. When its answer is lost all of them are known again, by who leads now too.
func TestAllBatchesOfAFrameAreKnownAgain(t *testing.T) {
	for name, next := range map[string]topology.Ordinal{"same leader": 0, "next leader": 2, "next leader, from its log": 2} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTestCluster(t, 3, 1)
				defer w.end()
				n, p := w.nodes[1], w.led(0)
				log, i := fixture.TopicA.Log(p), w.find(fixture.TopicA.PartitionToken(p))
				lost := 0
				w.forwardFault = func(_, _ topology.Ordinal) forwardFault {
					if lost++; lost > 1 {
						return forwardFine
					}
					if next != 0 {
						time.AfterFunc(time.Millisecond*10, func() {
							if strings.Contains(name, "log") {
								w.nodes[next].forget()
							}
							w.open(i, next)
						})
					}
					return forwardUnanswered
				}
				const k = 3*dedup.MaxInFlight + 7
				if err := n.putMany(t, p, k)(); err != nil {
					t.Error(err)
				}
				var want []string
				for i := range k {
					want = append(want, fmt.Sprintf("%03d", i))
				}
				if got := w.values(log); !slices.Equal(got, want) {
					t.Errorf("stored %v", got)
				}
			})
		})
	}
}

// A frame with two batches goes unanswered. In the retry the first is rejected for good, so the second
// finds a gap. The original frame then arrives after all, and both batches are stored.
func TestLateFrameBehindItsAbandonedBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		n, p := w.nodes[1], w.led(0)
		w.warmUp(n, p) // the leader now knows the next sequence
		calls := 0
		var late []byte
		n.co.cfg.Forwarder = forwarderFunc(func(ctx context.Context, to topology.Ordinal, frame [][]byte, release func()) ([]byte, error) {
			calls++
			switch calls {
			case 1:
				late = slices.Concat(frame...)
				release()
				return nil, errors.New("the connection broke")
			case 2:
				release()
				return encodeResults([]batchResult{{code: codeFull}, {code: codeUnavailable}}), nil
			}
			response, err := n.Forward(ctx, to, frame, release)
			if isGap := slices.Equal(response, encodeResults([]batchResult{{code: codeGap}})); isGap {
				if _, err := n.Forward(ctx, to, [][]byte{late}, func() {}); err != nil {
					t.Error(err)
				}
			}
			return response, err
		})

		if err := n.putMany(t, p, 2)(); !isUnknown(err) {
			t.Errorf("got %v, want an unknown outcome", err)
		}
		if err := n.put(p, "next")(); err != nil {
			t.Error(err)
		}
		if got, want := w.values(fixture.TopicA.Log(p))[1:], []string{"000", "001", "next"}; !slices.Equal(got, want) {
			t.Errorf("stored %v, want %v", got, want)
		}
	})
}
