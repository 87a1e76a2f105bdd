//go:build cluster

package upgrade

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
)

// A mirror has empty batches in place of aborted records and markers, and a failover adds a million
// offsets without records.
func TestOldClientsReadAMirror(t *testing.T) {
	t.Parallel()
	readers := buildReleasedReaders(t)
	withKafka(t, t.TempDir(), func(ctx context.Context, t *testing.T, source *harness.Broker, _ *kgo.Client) {
		source.CreateTopic(t, "ledger", len(codecs), "")
		var want []string
		expect := func(partition int, offset int64, value string) {
			line := fmt.Sprintf("%d/%d %.12s %d", partition, offset, value, len(value))
			want = append(want, line, line)
		}
		const records, end = 100, 3 * (100 + 1)
		for p, codec := range codecs {
			cl, err := kgo.NewClient(kgo.SeedBrokers(source.Addr(harness.KafkaPort)), kgo.RecordPartitioner(kgo.ManualPartitioner()),
				kgo.TransactionalID(fmt.Sprint("writer", p)), kgo.ProducerBatchCompression(codec))
			mustAll(t, err)
			defer cl.Close()
			for _, commit := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit, kgo.TryAbort} {
				batch := make([]*kgo.Record, records)
				for i := range batch {
					batch[i] = &kgo.Record{Topic: "ledger", Partition: int32(p), Value: []byte(strings.Repeat(rand.Text(), 10))}
				}
				mustAll(t, cl.BeginTransaction(), cl.ProduceSync(ctx, batch...).FirstErr(), cl.EndTransaction(ctx, commit))
				for _, r := range batch {
					if commit {
						expect(p, r.Offset, string(r.Value))
					}
				}
			}
		}

		file := filepath.Join(t.TempDir(), "links.yaml")
		mustAll(t, os.WriteFile(file, fmt.Appendf(nil, "links: [{name: old, servers: %q, topics: ledger}]", source.Addr(harness.KafkaPort)), 0o600))
		b := harness.Start(t, harness.Options{Env: map[string]string{"SKEIN_LINKS_FILE": file}})
		harness.Eventually(t, time.Minute, "the mirror has caught up", func() bool {
			status := b.Must(t, 200, "GET", harness.AdminPort, "/v1/links", "")
			return strings.Count(string(status.Body), fmt.Sprintf(`"end":%d`, end)) == len(codecs)
		})
		check := func(phase string) {
			slices.Sort(want)
			for commit, reader := range readers {
				out := run(t, "", reader, b.URL(harness.AdminPort, ""), "ledger", fmt.Sprint(len(codecs)), commit+phase)
				if got := slices.Sorted(strings.SplitSeq(strings.TrimSpace(out), "\n")); !slices.Equal(got, want) {
					t.Errorf("%s: %s read %d records, which differ from the %d expected", phase, commit, len(got), len(want))
				}
			}
		}
		check("following")
		b.Must(t, 200, "POST", harness.AdminPort, "/v1/links/old/failover", "{}")
		b.Must(t, 200, "POST", harness.AdminPort, "/v1/topic/ledger/messages?partition=0", `"new"`)
		expect(0, end+1_000_000, `"new"`)
		check("failed-over")
	})
}
