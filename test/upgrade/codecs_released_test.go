//go:build cluster

package upgrade

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
)

// buildReleasedReaders builds testdata/reader with the Go client of each release, by commit.
func buildReleasedReaders(t *testing.T) map[string]string {
	readers := map[string]string{}
	for _, r := range releases {
		if !r.formatOnly {
			readers[r.commit] = harness.ReleasedReader(t, r.commit)
		}
	}
	return readers
}

// The released Go clients know only zstd, and no attribute that was added since.
func TestOldClientsReadEveryCodec(t *testing.T) {
	t.Parallel()
	readers := buildReleasedReaders(t)

	dir, want := t.TempDir(), map[string][]string{}
	expect := func(topic string, partition, offset int, value string) {
		line := fmt.Sprintf("%d/%d %.12s %d", partition, offset, value, len(value))
		want[topic] = append(want[topic], line, line)
	}
	withKafka(t, dir, func(ctx context.Context, t *testing.T, b *harness.Broker, cl *kgo.Client) {
		writeCodecs(ctx, t, b, cl)
		b.CreateTopic(t, "large", len(codecs), `{"maxRecordBytes":1500000}`)
		b.CreateTopic(t, "backlog", len(codecs), "")
		for p, codec := range codecs {
			for i := range codecRecords {
				if expect("codecs", p, i, codecValue(p, i)); !overwritten(i) {
					expect("codecs-compacted", p, i, codecValue(p, i))
				}
			}
			if p > 0 { // a batch of 16 MB
				var records []*kgo.Record
				for i := range 8 {
					records = append(records, &kgo.Record{Topic: "large", Partition: int32(p), Value: []byte(strings.Repeat("v", 2_000_000))})
					expect("large", p, i, string(records[i].Value))
				}
				produceIn(ctx, t, b, codec, records...)
			}
		}
		// A backlog may be sent without being read. Its codec changes every 2 MB.
		for i := range 4 * len(codecs) {
			value := ""
			for len(value) < 1000 {
				value += fmt.Sprint(rand.Uint64())
			}
			var records []*kgo.Record
			for j := range 500 {
				records = append(records, &kgo.Record{Topic: "backlog", Value: fmt.Appendf(nil, "%d%s", j, value)})
				expect("backlog", 0, 500*i+j, string(records[j].Value))
			}
			produceIn(ctx, t, b, codecs[i/4], records...)
		}
	})
	withKafka(t, dir, func(_ context.Context, t *testing.T, b *harness.Broker, _ *kgo.Client) {
		for topic, lines := range want {
			slices.Sort(lines)
			for commit, reader := range readers {
				out := run(t, "", reader, b.URL(harness.AdminPort, ""), topic, fmt.Sprint(len(codecs)), commit+topic)
				if got := slices.Sorted(strings.SplitSeq(strings.TrimSpace(out), "\n")); !slices.Equal(got, lines) {
					t.Errorf("%s read %d records of %s, which differ from the %d expected", commit, len(got), topic, len(lines))
				}
			}
		}
	})
}
