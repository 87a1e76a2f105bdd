//go:build integration

package kafka_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// beginTransaction writes a value to partition 0 of a topic.
func beginTransaction(t *testing.T, cl *kgo.Client, topic, value string) {
	t.Helper()
	if err := errors.Join(cl.BeginTransaction(), cl.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr()); err != nil {
		t.Fatal(err)
	}
}

func TestTransactionCoordinator(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	run := func(name string, test func(t *testing.T, producer func(...kgo.Opt) *kgo.Client, state func() core.TxnState)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b.Create(name, 1)
			test(t, func(opts ...kgo.Opt) *kgo.Client { return newClient(t, b, append(opts, kgo.TransactionalID(name))...) },
				func() core.TxnState {
					d, _ := b.Core.Transactions.Describe(t.Context(), core.Caller{}, name)
					return d.State
				})
		})
	}
	for name, versions := range map[string]*kversion.Versions{"old": kversion.V2_8_0(), "kip890": kversion.Stable()} {
		run(name, func(t *testing.T, producer func(...kgo.Opt) *kgo.Client, state func() core.TxnState) {
			cl := producer(kgo.MaxVersions(versions))
			for i, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort, kgo.TryCommit} {
				beginTransaction(t, cl, name, fmt.Sprint(i))
				if err := cl.EndTransaction(t.Context(), end); err != nil {
					t.Fatal(err)
				}
			}
			nodetest.Await(t, "the markers", func() bool { return state() == core.TxnCompleteCommit })
			ends, err := kadm.NewClient(cl).ListCommittedOffsets(t.Context(), name)
			d, _ := b.Core.Transactions.Describe(t.Context(), core.Caller{}, name)
			if epoch := map[string]int16{"kip890": 3}[name]; err != nil || ends[name][0].Offset != 6 || d.Epoch != epoch {
				t.Errorf("got the ends %v, %v and %+v; want the end 6 and the epoch %d", ends, err, d, epoch)
			}
		})
	}
	run("operator", func(t *testing.T, producer func(...kgo.Opt) *kgo.Client, _ func() core.TxnState) {
		cl := producer()
		beginTransaction(t, cl, "operator", "v")
		open, err := b.Core.Transactions.List(t.Context(), core.Caller{}, core.TxnFilter{Unfinished: true})
		if !slices.ContainsFunc(open, func(d core.Transaction) bool { return d.ID == "operator" }) {
			t.Errorf("open transactions: %+v, %v", open, err)
		}
		d, err := b.Core.Transactions.Abort(t.Context(), core.Caller{}, "operator")
		if err != nil || !slices.Equal(d.Partitions, []core.TxnPartition{{Topic: "operator"}}) {
			t.Errorf("abort: got %+v, %v", d, err)
		}
		if err := cl.EndTransaction(t.Context(), kgo.TryCommit); !errors.Is(err, kerr.ProducerFenced) {
			t.Errorf("commit after the abort: %v", err)
		}
		if _, err := b.Core.Transactions.Abort(t.Context(), core.Caller{}, "operator"); !errors.Is(err, core.ErrNoOpenTransaction) {
			t.Errorf("second abort: %v", err)
		}
	})
	run("pattern", func(t *testing.T, producer func(...kgo.Opt) *kgo.Client, _ func() core.TxnState) {
		cl := producer()
		beginTransaction(t, cl, "pattern", "v")
		for pattern, want := range map[string]string{"pat.*": "1 <nil>", "pat": "0 <nil>", "(": fmt.Sprint("0 ", kerr.InvalidRegularExpression)} {
			resp, err := cl.Broker(0).Request(t.Context(), &kmsg.ListTransactionsRequest{DurationFilterMillis: -1, TransactionalIDPattern: &pattern})
			if err != nil {
				t.Fatal(err)
			}
			if list := resp.(*kmsg.ListTransactionsResponse); fmt.Sprint(len(list.TransactionStates), " ", kerr.ErrorForCode(list.ErrorCode)) != want {
				t.Errorf("%q: got %+v, want %s", pattern, list, want)
			}
		}
	})
	run("timeout", func(t *testing.T, producer func(...kgo.Opt) *kgo.Client, state func() core.TxnState) {
		cl := producer(kgo.TransactionTimeout(50 * time.Millisecond))
		id, epoch, err := cl.ProducerID(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		request[*kmsg.AddOffsetsToTxnResponse](t, cl, &kmsg.AddOffsetsToTxnRequest{TransactionalID: "timeout", ProducerID: id, ProducerEpoch: epoch, Group: "g"})
		nodetest.Await(t, "the abort", func() bool { return state() == core.TxnCompleteAbort })
	})
	run("deleted", func(t *testing.T, producer func(...kgo.Opt) *kgo.Client, state func() core.TxnState) {
		cl := producer()
		beginTransaction(t, cl, "deleted", "v")
		_, err := kadm.NewClient(cl).DeleteTopic(t.Context(), "deleted")
		if err = errors.Join(err, cl.EndTransaction(t.Context(), kgo.TryCommit)); err != nil {
			t.Fatal(err)
		}
		nodetest.Await(t, "the commit", func() bool { return state() == core.TxnCompleteCommit })
	})
}
