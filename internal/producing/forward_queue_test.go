package producing

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

const clientPatience = 2 * time.Second

// impatientSender gives up after clientPatience.
type impatientSender struct{ present context.Context }

func newImpatientSender(t *testing.T) impatientSender {
	present, giveUp := context.WithCancel(t.Context())
	time.AfterFunc(clientPatience, giveUp)
	return impatientSender{present}
}

func (s impatientSender) Watch() context.Context { return s.present }

// fillWindow makes broker 0 queue its frames for p until release is called.
func (w *testCluster) fillWindow(p topology.Partition) (release func()) {
	q := w.nodes[0].co.pipeline(fixture.TopicA.PartitionToken(p)).forwards
	if !q.window.TryAcquire(q.windowBytes) {
		w.t.Fatal("the window is in use")
	}
	return func() { q.window.Release(q.windowBytes) }
}

// fillLeader makes broker 1 reject all frames until release is called.
func (w *testCluster) fillLeader(t *testing.T) (release func()) {
	records := fillPool(t, w.nodes[1].co.leaderRecords)
	batches := fillPool(t, w.nodes[1].co.leaderBatches)
	return func() {
		records.release()
		batches.release()
	}
}

func sequencedRequest(p topology.Partition, sequence int32, value string) *core.EncodedRequest {
	sealed := fixture.SealBatch(fixture.BatchTime, 9, 0, sequence, value)
	return &core.EncodedRequest{Topic: fixture.TopicA.Name, Partition: p, HasPartition: true, Batches: sealed}
}

// abandonedWrites has a request for each kind of frame that is queued. It returns the error of each write.
var abandonedWrites = map[string]func(*testBroker, topology.Partition, core.Sender) []error{
	"idempotent": func(n *testBroker, p topology.Partition, sender core.Sender) []error {
		in := requestFor(p, "id", "abandoned")
		in.Sender = sender
		return []error{n.append(in)}
	},
	"canceled context": func(n *testBroker, p topology.Partition, sender core.Sender) []error {
		_, err := n.producer.Append(sender.Watch(), core.Caller{}, requestFor(p, "id", "abandoned"))
		return []error{err}
	},
	"client batch": func(n *testBroker, p topology.Partition, sender core.Sender) []error {
		in := sequencedRequest(p, 0, "abandoned")
		in.Sender = sender
		return []error{n.appendEncoded(in)}
	},
	"ordered writes": func(n *testBroker, p topology.Partition, sender core.Sender) (errs []error) {
		r := core.WritesRequest{Ordered: true}
		for _, id := range []string{"first", "second"} {
			in := requestFor(p, id, "abandoned")
			in.Sender = sender
			r.Writes = append(r.Writes, in)
		}
		for _, result := range n.producer.AppendWrites(n.w.t.Context(), core.Caller{}, r) {
			errs = append(errs, result.Err)
		}
		return errs
	},
}

func TestAbandonedWriteLeavesTheQueue(t *testing.T) {
	obstacles := map[string]func(*testing.T, *testCluster) (release func()){
		"full window": func(_ *testing.T, w *testCluster) func() { return w.fillWindow(w.led(1)) },
		"full leader": func(t *testing.T, w *testCluster) func() { return w.fillLeader(t) },
	}
	for obstacle, block := range obstacles {
		for name, write := range abandonedWrites {
			t.Run(obstacle+","+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					w := newTestCluster(t, 3, 1)
					defer w.end()
					n, p := w.nodes[0], w.led(1)
					time.AfterFunc(2*clientPatience, block(t, w))

					began := time.Now()
					errs := write(n, p, newImpatientSender(t))
					if waited := time.Since(began); waited != clientPatience {
						t.Errorf("it has waited for %s", waited)
					}
					for _, err := range errs {
						if err == nil || isUnknown(err) {
							t.Errorf("got %v, want an error that means not written", err)
						}
					}
					if used := n.co.workspace.Used(); used != 0 {
						t.Errorf("it still holds %d bytes", used)
					}

					if err := n.append(requestFor(p, "other", "patient")); err != nil {
						t.Error(err)
					}
					if got := w.values(fixture.TopicA.Log(p)); !slices.Equal(got, []string{"patient"}) {
						t.Errorf("stored %q", got)
					}
				})
			})
		}
	}
}

func TestSuccessorOfAnAbandonedBatchWaitsForItsRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		n, p := w.nodes[0], w.led(1)
		if err := n.appendEncoded(sequencedRequest(p, 0, "0")); err != nil {
			t.Fatal(err)
		}
		release := w.fillWindow(p)
		var successor sync.WaitGroup
		successor.Go(func() {
			time.Sleep(clientPatience / 2)
			if err := n.appendEncoded(sequencedRequest(p, 2, "2")); err != nil {
				t.Error(err)
			}
		})
		abandoned := sequencedRequest(p, 1, "1")
		abandoned.Sender = newImpatientSender(t)
		if err := n.appendEncoded(abandoned); !errors.Is(err, errNoTurn) {
			t.Errorf("the abandoned batch got %v", err)
		}

		release()
		time.Sleep(clientPatience / 4)
		if err := n.appendEncoded(sequencedRequest(p, 1, "1")); err != nil {
			t.Error(err)
		}
		successor.Wait()
		if got := w.values(fixture.TopicA.Log(p)); !slices.Equal(got, []string{"0", "1", "2"}) {
			t.Errorf("stored %q", got)
		}
	})
}
