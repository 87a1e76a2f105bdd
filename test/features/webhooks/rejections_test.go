//go:build cluster

package webhooks

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// BenchmarkRejections compares how long the good ones of 2,000 records take when the receiver rejects none,
// and when it rejects every tenth. The two cases alternate on the same brokers.
func BenchmarkRejections(b *testing.B) {
	for _, brokers := range []int{1, 3} {
		b.Run(fmt.Sprint("brokers=", brokers), func(b *testing.B) {
			accepted := make(chan time.Time, 2*pushedRecords)
			receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if body, _ := io.ReadAll(r.Body); string(body) == "bad" {
					w.WriteHeader(http.StatusUnprocessableEntity)
				} else {
					accepted <- time.Now()
				}
			}))
			defer receiver.Close()
			env := settings(b, b.TempDir(), receiver.URL, "")
			var broker *harness.Broker
			if brokers == 1 {
				broker = harness.Start(b, harness.Options{Env: env})
			} else {
				broker = harness.StartCluster(b, harness.ClusterOptions{Env: env}).Broker(0)
			}
			broker.CreateTopic(b, "jobs", pushedPartitions, "")
			var clean, mixed time.Duration
			for b.Loop() {
				clean += timePush(b, broker, accepted, "good")
				mixed += timePush(b, broker, accepted, "bad")
			}
			b.ReportMetric(clean.Seconds()/float64(b.N), "s/none-rejected")
			b.ReportMetric(mixed.Seconds()/float64(b.N), "s/tenth-rejected")
			b.ReportMetric(mixed.Seconds()/clean.Seconds(), "ratio")
		})
	}
}

const pushedRecords, pushedPartitions = 2000, 10

// timePush returns how long a new queue takes to push the good records of a backlog, in which every tenth
// record has the given value.
func timePush(b *testing.B, broker *harness.Broker, accepted <-chan time.Time, tenth string) time.Duration {
	broker.Must(b, 201, "PUT", port, "/v1/queues/q", `{"topics":["jobs"],"push":"hook","from":"latest","paused":true}`)
	lines := strings.Repeat(tenth+"\n"+strings.Repeat("good\n", 9), pushedRecords/pushedPartitions/10)
	for p := range pushedPartitions {
		broker.Must(b, 200, "POST", port, fmt.Sprint("/v1/topic/jobs/messages?split=lines&partition=", p), lines, "Content-Type", "text/plain")
	}
	began := time.Now()
	broker.Must(b, 200, "PATCH", port, "/v1/queues/q", `{"paused":false}`)
	var last time.Time
	for i := range pushedPartitions * strings.Count(lines, "good") {
		select {
		case last = <-accepted:
		case <-time.After(time.Minute):
			b.Fatalf("the push has stalled after %d good records", i)
		}
	}
	broker.Must(b, 204, "DELETE", port, "/v1/queues/q", "")
	return last.Sub(began)
}
