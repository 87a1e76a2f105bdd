//go:build cluster

package upgrade

import (
	"encoding/json"
	"fmt"
	"math"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// level4Load registers a schema and commits an HTTP transaction through each restarted broker. The
// transaction writes to the tiered topic "ledger", so that both releases upload to one store, evict
// records, and take cuts.
type level4Load struct {
	c       *harness.Cluster
	storeAt string
	steps   int
}

// level4Env returns the settings that level4Load needs.
func level4Env(t *testing.T) map[string]string {
	return map[string]string{"SKEIN_ARCHIVE_URL": "file://" + filepath.ToSlash(t.TempDir()), "SKEIN_BACKUP_INTERVAL": "2s", "SKEIN_BACKUP_RETENTION": "24h"}
}

func startLevel4Load(t *testing.T, c *harness.Cluster, env map[string]string) *level4Load {
	c.Broker(0).CreateTopic(t, "ledger", 1, `{"remoteStorage":true,"localRetentionMs":1}`)
	l := &level4Load{c: c, storeAt: env["SKEIN_ARCHIVE_URL"]}
	l.step(t, c.Broker(0))
	return l
}

func (l *level4Load) step(t *testing.T, b *harness.Broker) {
	t.Helper()
	l.steps++
	schema := fmt.Sprintf(`{"type":"fixed","name":"F","size":%d}`, l.steps)
	post(t, b, fmt.Sprintf("/registry/subjects/s%d/versions", l.steps), fmt.Sprintf(`{"schema":%q}`, schema))
	post(t, b, "/v1/transactions", fmt.Sprintf(`{"topic":"ledger","value":%d}`, l.steps), "Idempotency-Key", fmt.Sprint(l.steps))
}

// post repeats an idempotent request until it succeeds.
func post(t *testing.T, b *harness.Broker, path, body string, headers ...string) {
	t.Helper()
	harness.Eventually(t, settle, "POST "+path+" succeeds", func() bool {
		r, err := b.Do("POST", port, path, []byte(body), append([]string{"Content-Type", "application/json"}, headers...)...)
		return err == nil && r.Status/100 == 2
	})
}

func (l *level4Load) finish(t *testing.T) {
	l.step(t, l.c.Broker(0))
	since := time.Now()
	harness.Eventually(t, settle, "the upgraded cluster evicts records and takes a cut", func() bool {
		var evicted float64
		age := math.Inf(1)
		for _, b := range l.c.Live() {
			evicted += b.Metric(t, "skein_archive_evicted_offsets_total")
			age = min(age, b.Metric(t, "skein_backup_cut_age_seconds"))
		}
		return evicted > 0 && age < time.Since(since).Seconds()
	})
	binary, err := harness.Binary()
	mustAll(t, err)
	run(t, "", binary, "backups", "verify", "--from", l.storeAt)

	var want []string
	for i := 1; i <= l.steps; i++ {
		want = append(want, fmt.Sprint(i))
		wantBody(t, l.c.Broker(0), fmt.Sprintf("/registry/subjects/s%d/versions/1", i), fmt.Sprintf(`\"size\":%d}`, i))
	}
	for _, b := range l.c.Live() {
		var got []string
		var next int64
		harness.Eventually(t, settle, b.Host+" serves the evicted records", func() bool { // a download may be pending
			var page harness.ReadAnswer
			r, err := b.Do("GET", port, fmt.Sprint("/v1/topic/ledger/partitions/0/records?offset=", next), nil)
			if err != nil || r.Status != 200 || json.Unmarshal([]byte(r.Body), &page) != nil {
				return false
			}
			for _, record := range page.Records {
				got = append(got, string(record.Value))
			}
			next = page.Next
			return next >= int64(l.steps) && next >= page.HighWatermark
		})
		if strings.Join(got, " ") != strings.Join(want, " ") {
			t.Errorf("%s has the transactions %v, want %v", b.Host, got, want)
		}
	}
}
