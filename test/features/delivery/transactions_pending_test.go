//go:build faults

package delivery

import (
	"fmt"
	"net/http"
	"sync"
	"testing"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// A committed transaction that waits for a partition is pending at every broker, not only at its
// coordinator.
func TestPendingTransactionIsReportedByEveryBroker(t *testing.T) {
	c := harness.StartCluster(t, harness.ClusterOptions{Env: map[string]string{"SKEIN_KAFKA_PORT": "9092", "SKEIN_FAILURE_TIMEOUT": "3s"}})
	kafka, err := kgo.NewClient(kgo.SeedBrokers(c.Broker(0).Addr(harness.KafkaPort)))
	if err != nil {
		t.Fatal(err)
	}
	defer kafka.Close()
	if _, err := kadm.NewClient(kafka).CreateTopic(t.Context(), 1, 3, map[string]*string{"min.insync.replicas": new("3")}, "out"); err != nil {
		t.Fatal(err)
	}
	transact := func(broker int, key string) harness.Response {
		r, _ := c.Broker(broker).Do("POST", harness.AdminPort, "/v1/transactions", []byte(`{"topic":"out","value":1}`), "Idempotency-Key", key)
		return r
	}
	harness.Eventually(t, patience, "a first transaction", func() bool { return transact(0, "first").Status == http.StatusOK })

	leader := c.Broker(0).Topic(t, "out").Logs[0].Leader
	live, paused := []int{leader, (leader + 1) % 3}, (leader+2)%3
	c.Pause(paused)
	defer c.Resume(paused)
	var responses [12][3]harness.Response // by key: the first request, and its repetition at each live broker
	var requests sync.WaitGroup
	for i := range responses {
		requests.Go(func() {
			key := fmt.Sprint("key", i)
			responses[i][0] = transact(live[i%2], key)
			for j, broker := range live {
				requests.Go(func() { responses[i][1+j] = transact(broker, key) })
			}
		})
	}
	requests.Wait()
	pending := 0
	for i, r := range responses {
		if r[0].Status == http.StatusAccepted || r[1].Status == http.StatusAccepted || r[2].Status == http.StatusAccepted {
			if pending++; r[0].Status != r[1].Status || r[1].Status != r[2].Status {
				t.Errorf("key %d: got %d, then %d and %d, want 202 each time:\n%s%s%s", i, r[0].Status, r[1].Status, r[2].Status, r[0].Body, r[1].Body, r[2].Body)
			}
		}
	}
	if pending == 0 {
		t.Errorf("no transaction is pending: %v", responses)
	}
}
