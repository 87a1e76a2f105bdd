//go:build integration || kafka

package links

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"
)

// post returns the status and body of the response.
func post(t *testing.T, url, body string) string {
	resp, err := http.Post(url, "application/json", strings.NewReader(body))
	must(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	must(t, err)
	return resp.Status + string(text)
}

// Transactions leave offsets without records, which conditional appends and mirrors must respect.
func TestTransactionsAndPlacedAppends(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	ctx, source := t.Context(), nodetest.Start(t, "--produce-timeout=1s")
	source.Create("t", 1)
	txn := connect(t, source.KafkaAddr, kgo.TransactionalID("x"))
	must(t, txn.BeginTransaction())
	must(t, txn.ProduceSync(ctx, &kgo.Record{Topic: "t"}).FirstErr())
	appendAt := source.URL + "/v1/topic/t/messages?expectedOffset="
	if got := post(t, appendAt+"0", "1"); !strings.HasPrefix(got, "503") {
		t.Errorf("an end that no reader can reach: %s", got)
	}
	must(t, txn.EndTransaction(ctx, kgo.TryAbort))
	nodetest.Await(t, "the end after the marker", func() bool { return strings.Contains(post(t, appendAt+"0", "1"), `"highWatermark":2`) })
	if got := post(t, appendAt+"2", "1"); !strings.HasPrefix(got, "200") {
		t.Fatal(got)
	}

	b := startTarget(t, source.KafkaAddr, "")
	b.awaitPartition("the records", func(p report.Partition) bool { return p.End == 3 })
	for _, versions := range []*kversion.Versions{kversion.V3_6_0(), kversion.Stable()} {
		txn := connect(t, b.KafkaAddr, kgo.TransactionalID(versions.VersionGuess()), kgo.MaxVersions(versions))
		must(t, txn.BeginTransaction())
		if err := txn.ProduceSync(ctx, &kgo.Record{Topic: "t"}).FirstErr(); err == nil {
			t.Error("a mirror accepted a transactional write")
		}
		_ = txn.EndTransaction(ctx, kgo.TryAbort) // it must write no marker
	}
	if got := post(t, b.URL+"/v1/transactions", `{"topic":"t","value":1}`); !strings.HasPrefix(got, "409") {
		t.Errorf("an HTTP transaction on a mirror: %s", got)
	}
	must(t, connect(t, b.KafkaAddr).ProduceSync(ctx, &kgo.Record{Topic: "t"}).FirstErr())
	if want, got := read(t, source.KafkaAddr, 2), read(t, b.KafkaAddr, 2); !slices.Equal(got, want) {
		t.Errorf("the mirror has %q, and the source %q", got, want)
	}
}
