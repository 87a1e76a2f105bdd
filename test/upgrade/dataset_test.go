package upgrade

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

const port = harness.AdminPort

// datasetEnv keeps the data set from expiring, however old a fixture is.
var datasetEnv = map[string]string{"SKEIN_RETENTION_AGE": "-1", "SKEIN_RESERVE_BYTES": "1MiB"}

const datasetRecords = 20

// writeDataset stores topics, a deleted topic, records, group settings, a committed offset and a
// pending retry. Fixtures hold its result, so what it writes must not change.
func writeDataset(t *testing.T, b *harness.Broker) {
	t.Helper()
	b.CreateTopic(t, "events", 1, `{"maxRecordBytes":123456}`)
	b.MustProduce(t, "deleted", "k", "1")
	b.Must(t, 204, "DELETE", port, "/v1/topics/deleted", "")
	for i := range datasetRecords {
		b.Must(t, 200, "POST", port, fmt.Sprintf("/v1/topic/events/messages?partitionKey=k%d", i), strconv.Itoa(i), "Skein-Header", "source=web")
	}
	b.Must(t, 200, "PATCH", port, "/v1/groups/billing/config", `{"maxDeliveries":7}`)
	b.Register(t, "writer", "billing", "events")
	records, id, err := b.Poll("writer", "maxRecords=5&wait=10s")
	if err != nil || len(records) != 5 {
		t.Fatalf("polled %d records: %v", len(records), err)
	}
	b.Must(t, 204, "POST", port, "/v1/consumer/nack?consumerId=writer",
		`{"ack":"`+id+`","delay":"1ms","records":[{"topic":"events","partition":0,"offset":2}]}`)
	b.Must(t, 204, "POST", port, "/v1/consumer/commit?consumerId=writer&ack="+id, "")
	b.Must(t, 200, "POST", port, "/v1/consumer/goodbye?consumerId=writer&commit=false", "")
}

// checkDataset verifies everything that writeDataset stored, and appends to it.
func checkDataset(t *testing.T, b *harness.Broker) {
	t.Helper()
	checkDatasetSettings(t, b)
	b.Must(t, 200, "POST", port, fmt.Sprintf("/v1/topic/events/messages?partitionKey=k%d", datasetRecords), strconv.Itoa(datasetRecords), "Skein-Header", "source=web")
	checkGroupResumes(t, b, datasetRecords+1)
	checkDatasetRecords(t, b, datasetRecords+1)
}

func checkDatasetSettings(t *testing.T, b *harness.Broker) {
	t.Helper()
	b.Must(t, 404, "GET", port, "/v1/topics/deleted", "")
	wantBody(t, b, "/v1/topics/events", `"maxRecordBytes":123456`)
	wantBody(t, b, "/v1/groups/billing/config", `"maxDeliveries":7`)
}

func checkGroupResumes(t *testing.T, b *harness.Broker, end int64) {
	t.Helper()
	b.Register(t, "reader", "billing", "events")
	want := []int64{2} // the retry, then everything after the committed offset
	for o := int64(5); o < end; o++ {
		want = append(want, o)
	}
	var got []int64
	ack := "none"
	harness.Eventually(t, 30*time.Second, "the group resumes", func() bool {
		records, id, _ := b.Poll("reader", "wait=1s&ack="+ack)
		for _, r := range records {
			got, ack = append(got, r.Offset), id
		}
		return slices.Contains(got, 2) && slices.Contains(got, end-1)
	})
	if slices.Sort(got); !slices.Equal(slices.Compact(got), want) {
		t.Errorf("the group received offsets %v, want %v", got, want)
	}
}

func checkDatasetRecords(t *testing.T, b *harness.Broker, count int) {
	t.Helper()
	var records []harness.Record
	harness.Eventually(t, 10*time.Second, "all records are readable", func() bool {
		records, _, _ = b.ReadPartition(t, "events", 0, 0)
		return len(records) == count
	})
	for i, r := range records {
		got := fmt.Sprintf("%d %s %s %s", r.Offset, r.Key, r.Value, r.Headers)
		if want := fmt.Sprintf(`%d "k%[1]d" %[1]d [["source" "web"]]`, i); got != want {
			t.Errorf("record is %s, want %s", got, want)
		}
	}
}

func wantBody(t *testing.T, b *harness.Broker, path, want string) {
	t.Helper()
	harness.Eventually(t, 15*time.Second, path+" contains "+want, func() bool {
		r, err := b.Do("GET", port, path, nil)
		return err == nil && strings.Contains(r.Body, want)
	})
}

func wantLevel(t *testing.T, b *harness.Broker, level int) {
	t.Helper()
	wantBody(t, b, "/v1/cluster", fmt.Sprintf(`"active":%d,"required":%[1]d`, level))
}
