package kafka

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skeinmq/skein/internal/lag"
)

func (f *fake) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// begin writes records in a transaction and returns the function that ends it.
func (f *fake) begin(id string, records ...*kgo.Record) func(kgo.TransactionEndTry) {
	cl := f.client(kgo.TransactionalID(id), kgo.TransactionTimeout(15*time.Minute))
	f.t.Cleanup(cl.Close)
	f.must(cl.BeginTransaction())
	f.must(cl.ProduceSync(f.ctx, records...).FirstErr())
	return func(how kgo.TransactionEndTry) { f.must(cl.EndTransaction(f.ctx, how)) }
}

func (f *fake) commit(group, topic string, offset int64) {
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, offset, -1)
	f.must(f.admin.CommitAllOffsets(f.ctx, group, offsets))
	time.Sleep(time.Second) // until it is in the offsets topic
}

func (f *fake) expectLag(s *lag.State, group string, want int64) {
	f.t.Helper()
	if got, ok := s.Group(group); !ok || got.Lag != want {
		f.t.Fatalf("lag is %d, want %d\n%+v", got.Lag, want, got)
	}
}

func sameKey(topic string, n int) (records []*kgo.Record) {
	for range n {
		records = append(records, &kgo.Record{Topic: topic, Key: []byte("k"), Value: []byte("v")})
	}
	return records
}

// All groups here share a partition of the offsets topic. The transactions span a monitor restart.
func TestOpenTransactionHidesNoCommits(t *testing.T) {
	inBubble(t, true, func(f *fake) {
		defer f.consume("g", func(_ int, end int64) int64 { return end })()
		state := f.state()
		_, stop := f.watch(state, lag.KafkaSettings{})
		f.expectCommits(state, "g", orders)
		begin := func(group string) func(kgo.TransactionEndTry) {
			f.commit(group, orders, 1)
			return f.begin(group, &kgo.Record{
				Topic: offsetsTopic, Partition: 'g' % 4, Key: commitKey(group, orders, 0), Value: commitValue([16]byte{}, 2),
			})
		}
		expectOffset := func(group string, want int64) {
			got, _ := state.Group(group)
			if last, _ := got.Partitions[0].Committed(); last.Offset != want {
				f.t.Errorf("%s is at offset %d, want %d", group, last.Offset, want)
			}
		}
		committed, aborted, superseded := begin("g-committed"), begin("g-aborted"), begin("g-superseded")
		f.commit("g-superseded", orders, 3)
		f.always(state, "g", lag.OK, 2*time.Minute)
		expectOffset("g-committed", 1)

		stop()
		snapshot, err := state.Snapshot()
		f.must(err)
		state = f.state()
		f.must(state.Restore(snapshot))
		_, stop = f.watch(state, lag.KafkaSettings{})
		defer stop()
		committed(kgo.TryCommit)
		aborted(kgo.TryAbort)
		superseded(kgo.TryCommit)
		f.always(state, "g", lag.OK, 15*time.Second)
		expectOffset("g-committed", 2)
		expectOffset("g-aborted", 1)
		expectOffset("g-superseded", 3)
	})
}

func TestLagCountsOnlyDeliverableRecords(t *testing.T) {
	for _, mode := range modes {
		t.Run(mode.name, func(t *testing.T) {
			inBubble(t, mode.withTopic, func(f *fake) {
				f.must(f.CreateTopic("txn", 1, nil))
				f.must(f.CreateTopic("compacted", 1, map[string]string{"cleanup.policy": "compact"}))
				for _, r := range sameKey("compacted", 101) {
					f.must(f.cl.ProduceSync(f.ctx, r).FirstErr())
				}
				f.Compact()
				f.commit("table", "compacted", 0)
				f.begin("first", sameKey("txn", 10)...)(kgo.TryCommit)
				f.commit("done", "txn", 10)
				f.commit("behind", "txn", 9)
				time.Sleep(time.Minute)

				state := f.state()
				_, stop := f.watch(state, lag.KafkaSettings{})
				defer stop()
				for i := 0; i < 600 && !state.Report().Health.Ready; i++ {
					time.Sleep(100 * time.Millisecond)
				}
				f.always(state, "done", lag.OK, time.Minute)
				f.expectLag(state, "done", 0)
				f.expectLag(state, "behind", 1)
				f.expect(state, "behind", lag.Stop)
				reader := f.client(kgo.ConsumeTopics("compacted"))
				defer reader.Close()
				kept := reader.PollFetches(f.ctx).NumRecords()
				if kept > 2 {
					f.t.Fatalf("compaction kept %d records", kept)
				}
				f.expectLag(state, "table", int64(kept))

				f.begin("second", sameKey("txn", 20)...)(kgo.TryAbort)
				f.always(state, "done", lag.OK, time.Minute)
				f.expectLag(state, "done", 0)

				f.begin("third", sameKey("txn", 3)...)(kgo.TryCommit)
				f.expect(state, "done", lag.Stop)
				f.expectLag(state, "done", 3)
			})
		})
	}
}
