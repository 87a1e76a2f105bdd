package producing

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/dedup"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// message is a request with a shared key.
type message struct{ principal, id, group, body string }

// sent is the result of a message.
type sent struct {
	partition topology.Partition
	offset    topology.Offset
	duplicate bool
}

func (m message) request() *core.AppendRequest {
	return &core.AppendRequest{
		Topic: fixture.TopicA.Name, MustExist: true, WantReceipts: true, SharedKey: true, IdempotencyKey: m.id,
		Records: core.Records{{Timestamp: core.NoTimestamp, Key: []byte(m.group), Value: []byte(m.body)}},
	}
}

func (n *testBroker) submit(principal string, in *core.AppendRequest) (sent, error) {
	res, err := n.producer.Append(n.w.t.Context(), core.Caller{Principal: principal}, in)
	if err != nil {
		return sent{}, err
	}
	defer res.Receipts.Release()
	receipt := res.Receipts.At(0)
	return sent{receipt.Partition, receipt.Offset, res.Duplicate}, nil
}

func (n *testBroker) wantSent(m message, want sent) {
	n.w.t.Helper()
	if got, err := n.submit(m.principal, m.request()); err != nil || got != want {
		n.w.t.Fatalf("%+v through broker %d: %+v, %v; want %+v", m, n.self, got, err, want)
	}
}

func TestSharedKeyMatchesForFiveMinutes(t *testing.T) {
	for _, brokers := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			w := newTestCluster(t, brokers, 1)
			defer w.end()
			p := w.led(0)
			group := fixture.KeyOf(t, fixture.TopicA, p)
			repeat := message{"bob", "id", group, "repeat"}
			for i := 0; repeat.group == group || fixture.TopicA.PartitionOfKey([]byte(repeat.group)) != p; i++ {
				repeat.group = fmt.Sprint("other", i)
			}
			wantDuplicates := func(offset topology.Offset) {
				t.Helper()
				for _, n := range w.nodes {
					n.wantSent(repeat, sent{p, offset, true})
				}
			}

			start := time.Now()
			w.nodes[brokers-1].wantSent(message{"alice", "id", group, "first"}, sent{p, 0, false})
			wantDuplicates(0)
			w.open(w.find(fixture.TopicA.PartitionToken(p)), topology.Ordinal(brokers-1))
			wantDuplicates(0)
			w.restart(topology.Ordinal(brokers - 1))
			time.Sleep(time.Until(start.Add(core.SharedKeyWindow - 10*time.Millisecond)))
			wantDuplicates(0)

			time.Sleep(20 * time.Millisecond)
			w.nodes[0].wantSent(message{"", "id", group, "second"}, sent{p, 1, false})
			w.open(w.find(fixture.TopicA.PartitionToken(p)), 0) // the log now has the key twice
			wantDuplicates(1)
			if got := w.values(fixture.TopicA.Log(p)); !slices.Equal(got, []string{"first", "second"}) {
				t.Errorf("stored %v", got)
			}
		})
	}
}

// P17: the window starts when the record is appended, not when its request began to wait for a leader.
func TestSharedKeyWindowStartsAtTheAppend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 1, 1)
		defer w.end()
		m := message{"", "id", fixture.KeyOf(t, fixture.TopicA, 0), "body"}
		w.seal(0)
		time.AfterFunc(3*time.Second, func() { w.open(0, 0) })
		w.nodes[0].wantSent(m, sent{0, 0, false})
		time.Sleep(core.SharedKeyWindow - time.Second)
		w.nodes[0].wantSent(m, sent{0, 0, true})
	})
}

func TestSharedKeysThrottleApartFromOrdinaryKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 8
		w := newTestCluster(t, 3, 1)
		defer w.end()
		leader, p := w.nodes[0], w.led(0)
		leader.producer.sharedKeys = dedup.NewSharedKeys(dedup.SharedKeysConfig{Logs: leader, MemoryBytes: limit * 64})
		leader.producer.keys = dedup.NewKeys(dedup.KeysConfig{Logs: leader, MemoryBytes: 4 * 80, Shared: true})
		group := fixture.KeyOf(t, fixture.TopicA, p)
		sendOrdinary := func(id string, want sent) {
			t.Helper()
			in := message{id: id, group: group}.request()
			in.SharedKey = false
			if got, err := leader.submit("", in); err != nil || got != want {
				t.Fatalf("ordinary key %s: %+v, %v; want %+v", id, got, err, want)
			}
		}

		sendOrdinary("0", sent{p, 0, false})
		for i := range topology.Offset(limit) {
			w.nodes[i%3].wantSent(message{"", fmt.Sprint(i), group, "body"}, sent{p, 1 + i, false})
		}
		excess := message{"", "excess", group, "body"}
		for _, n := range w.nodes {
			if _, err := n.submit("", excess.request()); !errors.Is(err, topology.ErrBusy) || isUnknown(err) {
				t.Errorf("beyond the limit, through broker %d: %v", n.self, err)
			}
		}
		w.nodes[1].wantSent(message{"light", "light", group, "body"}, sent{p, 1 + limit, false})

		w.open(w.find(fixture.TopicA.PartitionToken(p)), 0)
		sendOrdinary("0", sent{p, 0, true})
		for i := range topology.Offset(limit) {
			sendOrdinary(fmt.Sprint(1+i), sent{p, 2 + limit + i, false})
		}
		for i := range topology.Offset(limit) {
			leader.wantSent(message{"", fmt.Sprint(i), group, "body"}, sent{p, 1 + i, true})
		}

		time.Sleep(core.SharedKeyWindow)
		w.nodes[2].wantSent(excess, sent{p, 2 + 2*limit, false})
	})
}

func TestSharedKeysAcrossAddedPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, topic := newTestCluster(t, 3, 1), fixture.TopicA
		defer w.end()
		numbered := func(i int) message { return message{"", fmt.Sprint(i), fmt.Sprint("group", i), "body"} }
		var results []sent
		for _, partitions := range []int{13, 24} {
			for range 20 {
				i := len(results)
				result, err := w.nodes[i%3].submit("", numbered(i).request())
				if err != nil || result.duplicate || result.partition != topic.PartitionOfKey([]byte(numbered(i).group)) {
					t.Fatalf("message %d: %+v, %v", i, result, err)
				}
				results = append(results, result)
			}
			w.grow(&topic, partitions, 0, 1, 2)
			for i, first := range results {
				w.nodes[(i+1)%3].wantSent(numbered(i), sent{first.partition, first.offset, true})
			}
		}
	})
}

// Each broker sends every message, while leaders change and outcomes are lost.
func TestSharedKeysUnderFaults(t *testing.T) {
	const messages = 20
	for seed := range uint64(10) {
		synctest.Test(t, func(t *testing.T) {
			w := newTestCluster(t, 3, seed)
			defer w.end()
			w.forwardFault = func(_, _ topology.Ordinal) forwardFault {
				return []forwardFault{forwardLost, forwardUnanswered, forwardLate, forwardFine}[min(w.rng.IntN(10), 3)]
			}
			w.appendFault = func(topology.Ordinal) appendFault {
				return []appendFault{appendClosed, appendInDoubt, appendFine}[min(w.rng.IntN(8), 2)]
			}
			group := fixture.KeyOf(t, fixture.TopicA, 0)
			var clients sync.WaitGroup
			for _, n := range w.nodes {
				clients.Go(func() {
					for i := range topology.Offset(messages) {
						m := message{id: fmt.Sprint(i), group: group, body: fmt.Sprint(i)}
						got, err := n.submit(fmt.Sprint("user", n.self), m.request())
						for attempt := 0; err != nil && attempt < 20; attempt++ {
							got, err = n.submit(fmt.Sprint("user", n.self), m.request())
						}
						if err != nil || got.offset != i {
							t.Errorf("seed %d, message %d: %+v, %v", seed, i, got, err)
							return
						}
					}
				})
			}
			clients.Wait()
			time.Sleep(time.Minute) // late frames
			if got := w.values(fixture.TopicA.Log(0)); !slices.Equal(got, numbered("", messages)) {
				t.Errorf("seed %d: stored %v", seed, got)
			}
		})
	}
}

// Each broker sends every batch, while leaders change and outcomes are lost.
func TestSharedKeyBatchesUnderFaults(t *testing.T) {
	const batches, size = 4, 10
	for seed := range uint64(10) {
		synctest.Test(t, func(t *testing.T) {
			w := newTestCluster(t, 3, seed)
			defer w.end()
			w.forwardFault = func(_, _ topology.Ordinal) forwardFault {
				return []forwardFault{forwardLost, forwardUnanswered, forwardLate, forwardFine}[min(w.rng.IntN(10), 3)]
			}
			w.appendFault = func(topology.Ordinal) appendFault {
				return []appendFault{appendClosed, appendInDoubt, appendFine}[min(w.rng.IntN(8), 2)]
			}
			group := fixture.KeyOf(t, fixture.TopicA, 0)
			var clients sync.WaitGroup
			for _, n := range w.nodes {
				clients.Go(func() {
					for ids := range slices.Chunk(numbered("", batches*size), size) {
						n.sendUntilStored(group, ids)
					}
				})
			}
			clients.Wait()
			time.Sleep(time.Minute) // late frames
			if got := w.values(fixture.TopicA.Log(0)); !slices.Equal(got, numbered("", batches*size)) {
				t.Errorf("seed %d: stored %v", seed, got)
			}
		})
	}
}

// sendUntilStored repeats a whole batch after any failure, as an SDK does.
func (n *testBroker) sendUntilStored(group string, ids []string) {
	for range 100 {
		r := core.WritesRequest{Ordered: true}
		for _, id := range ids {
			r.Writes = append(r.Writes, message{id: id, group: group, body: id}.request())
		}
		results := n.producer.AppendWrites(n.w.t.Context(), core.Caller{}, r)
		if !slices.ContainsFunc(results, func(r core.WriteResult) bool { return r.Err != nil }) {
			return
		}
	}
	n.w.t.Errorf("broker %d never stored %v", n.self, ids)
}

func TestSharedKeyRequirements(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 1, 1)
		defer w.end()
		m := message{"", "id", fixture.KeyOf(t, fixture.TopicA, 0), "body"}
		for name, change := range map[string]func(*core.AppendRequest){
			"no key":          func(in *core.AppendRequest) { in.IdempotencyKey = "" },
			"two records":     func(in *core.AppendRequest) { in.Records = make(core.Records, 2) },
			"expected offset": func(in *core.AppendRequest) { in.ExpectedOffset = new(topology.Offset) },
		} {
			in := m.request()
			change(in)
			if _, err := w.nodes[0].submit("", in); !errors.Is(err, topology.ErrInvalid) {
				t.Errorf("%s: %v", name, err)
			}
		}
		w.nodes[0].wantSent(m, sent{0, 0, false})
	})
}
