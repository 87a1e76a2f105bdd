//go:build cluster

package upgrade

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
)

// The released Go clients reject a batch with the transactional attribute, and know no markers. In each
// partition, a transaction is still open when they read.
func TestOldClientsReadOnlyCommittedRecords(t *testing.T) {
	t.Parallel()
	readers := buildReleasedReaders(t)
	withKafka(t, t.TempDir(), func(ctx context.Context, t *testing.T, b *harness.Broker, plain *kgo.Client) {
		b.CreateTopic(t, "ledger", len(codecs), "")
		var want []string
		for p, codec := range codecs {
			cl, err := kgo.NewClient(kgo.SeedBrokers(b.Addr(harness.KafkaPort)), kgo.RecordPartitioner(kgo.ManualPartitioner()),
				kgo.TransactionalID(fmt.Sprint("writer", p)), kgo.ProducerBatchCompression(codec),
				kgo.TransactionTimeout(15*time.Minute)) // the last transaction must outlast all readers
			mustAll(t, err)
			defer cl.Close()
			write := func(cl *kgo.Client, visible bool) {
				records := make([]*kgo.Record, 1000) // enough for a backlog that is sent without being read
				for i := range records {
					records[i] = &kgo.Record{Topic: "ledger", Partition: int32(p), Value: []byte(rand.Text() + strings.Repeat(rand.Text(), 10))}
				}
				mustAll(t, cl.ProduceSync(ctx, records...).FirstErr())
				for _, r := range records {
					if line := fmt.Sprintf("%d/%d %.12s %d", p, r.Offset, r.Value, len(r.Value)); visible {
						want = append(want, line, line)
					}
				}
			}
			for _, commit := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit, kgo.TryCommit, kgo.TryAbort} {
				mustAll(t, cl.BeginTransaction())
				write(cl, bool(commit))
				write(plain, true)
				mustAll(t, cl.EndTransaction(ctx, commit))
			}
			mustAll(t, cl.BeginTransaction())
			write(cl, false)
			write(plain, false)
		}
		slices.Sort(want)
		for commit, reader := range readers {
			out := run(t, "", reader, b.URL(harness.AdminPort, ""), "ledger", fmt.Sprint(len(codecs)), commit)
			if got := slices.Sorted(strings.SplitSeq(strings.TrimSpace(out), "\n")); !slices.Equal(got, want) {
				t.Errorf("%s read %d records, which differ from the %d committed ones", commit, len(got), len(want))
			}
		}
	})
}
