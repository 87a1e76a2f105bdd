//go:build integration

package objectstore_test

import (
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func awaitMetric(t *testing.T, b *nodetest.Broker, sample string) {
	nodetest.Await(t, sample, func() bool {
		resp, err := http.Get("http://" + b.MetricsAddr + "/metrics")
		must(t, err)
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		must(t, err)
		return strings.Contains(string(text), "\n"+sample)
	})
}

func TestBrokerStartsWhileItsStoreHangs(t *testing.T) {
	t.Parallel()
	store := storetest.NewMemory()
	store.SetFaults(func(storetest.Op, string) storetest.Fault { return storetest.Hang })
	b := nodetest.StartWithStore(t, store)
	b.Create("t", 1)
	b.Add("t", 0, client.Record{Value: []byte("1")})
	awaitMetric(t, b, "skein_object_store_check_passed 0")
	store.SetFaults(nil)
	awaitMetric(t, b, "skein_object_store_check_passed 1")
}

// The store ignores the CRC, so the test of checksums takes several uploads. Its limit may count deletions.
func TestBackupsStartOnAStoreThatLimitsWritesPerKey(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	for _, limited := range [][]string{{"put"}, {"put", "delete"}} {
		t.Run(strings.Join(limited, ","), func(t *testing.T) {
			t.Parallel()
			server := &fakeS3{checksums: map[string]string{crcHeader: "ignore"}, limited: limited}
			store := open(t, server.start(t))
			b := nodetest.StartWithStore(t, store, "--backup-interval=1s")
			b.Create("t", 1)
			b.Add("t", 0, client.Record{Value: []byte("1")})
			awaitMetric(t, b, "skein_object_store_check_passed 1")
			nodetest.Await(t, "a cut", func() bool { return len(keys(t, store, "cuts/")) > 0 })
			if strings.Contains(b.Log(), "SlowDown") {
				t.Errorf("the broker has exceeded the limit:\n%s", b.Log())
			}
		})
	}
}

func TestBrokerNamesWhatIsWrongWithItsStore(t *testing.T) {
	t.Parallel()
	dir := filepath.ToSlash(filepath.Join(t.TempDir(), "unmounted"))
	b := nodetest.Start(t, "--archive-url=file://"+dir)
	nodetest.Await(t, "the error", func() bool {
		return strings.Contains(b.Log(), "unmounted does not exist; create it, or mount its volume") && strings.Contains(b.Log(), "object store is unusable")
	})
}
