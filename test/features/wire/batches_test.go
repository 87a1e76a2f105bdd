//go:build cluster

package wire

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// TestStoredBatches sends batches made from docs/internals/formats.md as docs/reference/http.md says, over raw sockets, to the broker that
// leads the partition and to others: "Stored batches".
func TestStoredBatches(t *testing.T) {
	onEachSize(t, func(t *testing.T, brokers []*harness.Broker) {
		brokers[0].CreateTopic(t, "s", 3, "")
		headers := []string{"Content-Type: application/vnd.skein.recordbatch", "Accept: application/json"}
		made := time.Now().UnixMilli()
		batch := func(producer int64, seq int32, values ...string) string {
			b := harness.Batch{Made: made, Producer: producer, Sequence: seq}
			for _, v := range values {
				b.Records = append(b.Records, harness.KeyValue{Key: []byte("k"), Value: []byte(v)})
			}
			return string(b.Encode())
		}
		for i, b := range brokers { // whoever leads partition 1
			for _, port := range []int{harness.AdminPort, harness.ProducePort} {
				base := int32(10 * i)
				if port == harness.ProducePort {
					base += 3
				}
				send := func(body string, query string) answer {
					return http1(t, b, port, "POST", "/v1/topic/s/messages"+query, body, headers...)
				}
				first := send(batch(5, base, "a", "b")+batch(5, base+2, "c"), "?partition=1")
				var receipts []struct {
					Topic                                  string
					Partition, Offset, Records, Generation int
					Duplicate                              bool
				}
				if err := json.Unmarshal([]byte(first.body), &receipts); err != nil || first.StatusCode != 200 || len(receipts) != 2 {
					t.Fatalf("%d %s: %v", first.StatusCode, first.body, err)
				}
				at := receipts[0].Offset
				for n, r := range receipts {
					if r.Topic != "s" || r.Partition != 1 || r.Offset != at+2*n || r.Records != 2-n || r.Generation < 1 || r.Duplicate {
						t.Errorf("receipt %d: %+v", n, r)
					}
				}
				if want := fmt.Sprint(leaderOf(t, b, "s", 1)); first.Header.Get("Skein-Leader") != want {
					t.Errorf("Skein-Leader is %q, want %s", first.Header.Get("Skein-Leader"), want)
				}
				for _, other := range brokers { // again, through whichever broker
					again := http1(t, other, port, "POST", "/v1/topic/s/messages?partition=1", batch(5, base, "a", "b")+batch(5, base+2, "c"), headers...)
					if want := strings.ReplaceAll(first.body, "false", "true"); again.body != want || again.Header.Get("Skein-Duplicate") != "true" {
						t.Errorf("again: %d %s, want %s", again.StatusCode, again.body, want)
					}
				}
				if i > 0 || port == harness.ProducePort {
					if stale := send(batch(5, base-1, "x", "x"), "?partition=1"); stale.StatusCode != 409 || stale.Header.Get("Skein-Reason") != "stale-sequence" {
						t.Errorf("stale: %d %q %s", stale.StatusCode, stale.Header.Get("Skein-Reason"), stale.body)
					}
				}
				plain := on(t, dial(t, b, port), b, "POST", "/v1/topic/s/messages?partition=0", batch(0, 0, "p"), headers[0], "Connection: close")
				if plain.StatusCode != 200 || plain.body != "OK" || plain.Header.Get("Skein-Duplicate") != "" {
					t.Errorf("without a producer: %d %q", plain.StatusCode, plain.body)
				}
				corrupt := []byte(batch(0, 0, "p"))
				corrupt[len(corrupt)-2] ^= 1
				for body, query := range map[string]string{batch(0, 0, "p"): "", batch(0, 0, "q"): "?partition=3", string(corrupt): "?partition=0"} {
					if a := send(body, query); a.StatusCode != 400 || a.Header.Get("Content-Type") != "application/problem+json" {
						t.Errorf("refused: %d %s", a.StatusCode, a.body)
					}
				}
			}
			if i < len(brokers)-1 { // the sequence goes on with what the next broker gets
				if a := http1(t, b, harness.ProducePort, "POST", "/v1/topic/s/messages?partition=1", batch(5, int32(10*i+6), "f", "f", "f", "f"), headers...); a.StatusCode != 200 {
					t.Fatalf("%d %s", a.StatusCode, a.body)
				}
			}
		}
		gap := http1(t, brokers[0], harness.ProducePort, "POST", "/v1/topic/s/messages?partition=1", batch(5, 1000, "x"), headers...)
		if gap.StatusCode != 503 || gap.Header.Get("Skein-Reason") != "sequence-gap" || gap.Header.Get("Retry-After") == "" {
			t.Errorf("gap: %d %q %s", gap.StatusCode, gap.Header.Get("Skein-Reason"), gap.body)
		}
		n := len(brokers)
		want := strings.Repeat("p ", 2*n) + strings.Repeat("a b c a b c f f f f ", n-1) + "a b c a b c"
		if got := strings.ReplaceAll(storedValues(t, brokers[0], "s", 2*n+10*(n-1)+6), `"`, ""); got != want {
			t.Errorf("stored %s, want %s", got, want)
		}
		if list, _, _ := brokers[0].ReadPartition(t, "s", 0, 0); string(list[0].Key) != `"k"` || list[0].Timestamp != made {
			t.Errorf("the first record: %+v", list[0])
		}
	})
}

// leaderOf is the ordinal of who leads a partition, as a broker describes it.
func leaderOf(t testing.TB, b *harness.Broker, topic string, partition int) int {
	t.Helper()
	var described struct {
		Logs []struct{ Partition, Leader int }
	}
	b.MustJSON(t, &described, "GET", harness.AdminPort, "/v1/topics/"+topic, "")
	return described.Logs[partition].Leader
}

// TestPartitionOfARequest sends records of other forms to a partition by its number.
func TestPartitionOfARequest(t *testing.T) {
	onEachSize(t, func(t *testing.T, brokers []*harness.Broker) {
		brokers[0].CreateTopic(t, "s", 3, "")
		for i, b := range brokers {
			for p := range 3 {
				a := http1(t, b, harness.ProducePort, "POST", fmt.Sprintf("/v1/topic/s/messages?partition=%d&partitionKey=k%d", p, i), fmt.Sprint(p), "Accept: application/json")
				if want := fmt.Sprintf(`"partition":%d,`, p); a.StatusCode != 200 || !strings.Contains(a.body, want) || a.Header.Get("Skein-Leader") != fmt.Sprint(leaderOf(t, b, "s", p)) {
					t.Errorf("%d %s, Skein-Leader %q", a.StatusCode, a.body, a.Header.Get("Skein-Leader"))
				}
			}
		}
		want := strings.TrimSpace(strings.Repeat("0 ", len(brokers)) + strings.Repeat("1 ", len(brokers)) + strings.Repeat("2 ", len(brokers)))
		if got := storedValues(t, brokers[0], "s", 3*len(brokers)); got != want {
			t.Errorf("stored %s, want %s", got, want)
		}
	})
}
