package upgrade

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func transactionalSession(t *testing.T, b *harness.Broker) *kgo.GroupTransactSession {
	s, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(b.Addr(harness.KafkaPort)), kgo.TransactionalID("teller"),
		kgo.TransactionTimeout(15*time.Minute), kgo.DefaultProduceTopic("booked"), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumerGroup("tellers"), kgo.InstanceID("only"), kgo.ServerSideBalancer(), kgo.ConsumeTopics("ordered"))
	mustAll(t, err)
	return s
}

// writeTransactions stores an HTTP transaction; a committed, an aborted and an open Kafka
// transaction; and a KIP-848 group with an offset from the committed one.
func writeTransactions(ctx context.Context, t *testing.T, b *harness.Broker, _ *kgo.Client) {
	b.CreateTopic(t, "ordered", 1, "")
	b.CreateTopic(t, "booked", 1, "")
	b.Must(t, 200, "POST", port, "/v1/transactions", `{"topic":"ordered","value":1} {"topic":"booked","value":"http"}`, "Idempotency-Key", "first")
	s := transactionalSession(t, b)
	defer s.Close()
	mustAll(t, s.PollFetches(ctx).Err())
	for _, value := range []string{"committed", "aborted", "open"} {
		mustAll(t, s.Begin(), s.ProduceSync(ctx, kgo.StringRecord(value)).FirstErr())
		if value != "open" {
			_, err := s.End(ctx, value == "committed")
			mustAll(t, err)
		}
	}
}

// checkTransactions fences the open transaction, unless it has timed out.
func checkTransactions(ctx context.Context, t *testing.T, b *harness.Broker, cl *kgo.Client) {
	offsets, err := kadm.NewClient(cl).FetchOffsets(ctx, "tellers")
	if o, _ := offsets.Lookup("ordered", 0); err != nil || o.At != 1 {
		t.Errorf("the group has offset %d (%v), want 1", o.At, err)
	}
	s := transactionalSession(t, b)
	defer s.Close()
	mustAll(t, s.Begin(), s.ProduceSync(ctx, kgo.StringRecord("later")).FirstErr())
	_, err = s.End(ctx, kgo.TryCommit)
	mustAll(t, err)
	var got []string
	harness.Eventually(t, time.Minute, "the new transaction is readable", func() bool {
		got = nil
		for _, r := range b.ReadAll(t, "booked", 1)[0] {
			got = append(got, string(r.Value))
		}
		return slices.Contains(got, `"later"`)
	})
	if want := []string{`"http"`, `"committed"`, `"later"`}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
