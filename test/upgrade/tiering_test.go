package upgrade

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// The offsets of the topic "tiered". Each value is its record's offset.
const (
	tieredStart      = 2
	tieredLocalStart = 8
	tieredEnd        = 12
)

// withArchive is withKafka for a broker whose object store is a part of the fixture.
func withArchive(t *testing.T, dir string, fn func(context.Context, *testing.T, *harness.Broker, *kgo.Client)) {
	archive := filepath.Join(dir, "archive")
	mustAll(t, os.MkdirAll(archive, 0o755))
	withKafkaEnv(t, dir, map[string]string{"SKEIN_ARCHIVE_URL": "file://" + archive, "SKEIN_BACKUP_INTERVAL": "0"}, fn)
}

// writeTiered stores a log with evicted objects, and a logical start among their records.
// It ends with no limit on age, so that the date never moves a start.
func writeTiered(ctx context.Context, t *testing.T, b *harness.Broker, cl *kgo.Client) {
	b.CreateTopic(t, "tiered", 1, `{"remoteStorage":true,"retentionMs":-1,"localRetentionMs":1}`)
	const half = tieredLocalStart / 2
	for _, end := range []int{half, tieredLocalStart} {
		produceTiered(ctx, t, cl, end-half, end)
		harness.Eventually(t, time.Minute, "the records are evicted", func() bool { return localStart(ctx, cl) == int64(end) })
	}
	b.Must(t, 200, "PATCH", port, "/v1/topics/tiered", `{"config":{"localRetentionMs":-1}}`)
	deleted, err := kadm.NewClient(cl).DeleteRecords(ctx, kadm.OffsetsList{{Topic: "tiered", At: tieredStart}}.Offsets())
	mustAll(t, err, deleted.Error())
}

// writeLocalWindow appends records that stay on disk. The restart before it ends all evictions.
func writeLocalWindow(ctx context.Context, t *testing.T, _ *harness.Broker, cl *kgo.Client) {
	produceTiered(ctx, t, cl, tieredLocalStart, tieredEnd)
}

func produceTiered(ctx context.Context, t *testing.T, cl *kgo.Client, from, to int) {
	for i := from; i < to; i++ {
		mustAll(t, cl.ProduceSync(ctx, &kgo.Record{Topic: "tiered", Value: fmt.Appendf(nil, `"%d"`, i)}).FirstErr())
	}
}

// localStart returns -1 if the request fails.
func localStart(ctx context.Context, cl *kgo.Client) int64 {
	const earliestLocal = -4
	listed, err := kadm.NewClient(cl).ListOffsetsAfterMilli(ctx, earliestLocal, "tiered")
	if err != nil || listed.Error() != nil {
		return -1
	}
	return listed["tiered"][0].Offset
}

const readTiered = "/v1/topic/tiered/partitions/0/records?offset=%d"

// checkTieredWithoutArchive verifies that evicted records are unavailable rather than deleted (A5).
func checkTieredWithoutArchive(t *testing.T, b *harness.Broker) {
	b.Must(t, 503, "GET", port, fmt.Sprintf(readTiered, tieredStart), "")
	b.Must(t, 200, "GET", port, fmt.Sprintf(readTiered, tieredLocalStart), "")
}

func checkTiered(ctx context.Context, t *testing.T, b *harness.Broker, cl *kgo.Client) {
	wantBody(t, b, "/v1/topics/tiered", `"remoteStorage":true,"localRetentionMs":-1`)
	wantBody(t, b, fmt.Sprintf(readTiered, tieredStart), `"value"`)
	if start, local := b.Topic(t, "tiered").Logs[0].Start, localStart(ctx, cl); start != tieredStart || local != tieredLocalStart {
		t.Errorf("start %d and local start %d, want %d and %d", start, local, tieredStart, tieredLocalStart)
	}
	b.Must(t, 416, "GET", port, fmt.Sprintf(readTiered, tieredStart-1), "")
	records, _, _ := b.ReadPartition(t, "tiered", 0, tieredStart)
	if len(records) != tieredEnd-tieredStart {
		t.Errorf("read %d records, want %d", len(records), tieredEnd-tieredStart)
	}
	for i, r := range records {
		if want := int64(tieredStart + i); r.Offset != want || string(r.Value) != fmt.Sprintf(`"%d"`, want) {
			t.Errorf("record %d is %s at offset %d", want, r.Value, r.Offset)
		}
	}
	if n := b.Metric(t, "skein_archive_diverged_logs"); n != 0 {
		t.Errorf("%v logs differ from their archives", n)
	}
}

// checkCopyAdoptsItsStore relies on the markers in the fixture's store: the extracted directory is a
// copy, which owns nothing until an operator says so (A19).
func checkCopyAdoptsItsStore(_ context.Context, t *testing.T, b *harness.Broker, _ *kgo.Client) {
	harness.Eventually(t, time.Minute, "the copy is recognized", func() bool { return strings.Contains(b.Log(), "another copy") })
	b.Must(t, 204, "POST", port, "/v1/backups/adopt", "")
	harness.Eventually(t, time.Minute, "the copy owns the store", func() bool { return b.Metric(t, "skein_object_store_owned") == 1 })
}
