//go:build integration || faults

package delivery

import (
	"fmt"
	"net/http"
	"sync"
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kadm"
)

// A committed transaction that waits for a partition is pending at every broker, not only at its
// coordinator.
func TestPendingTransactionIsReportedByEveryBroker(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, testPendingTransaction)
}

func testPendingTransaction(t *testing.T) {
	c := nodetest.StartCluster(t, 3, "--failure-timeout=3s")
	api := c.API(t)
	if _, err := kadm.NewClient(c.Kafka()).CreateTopic(t.Context(), 1, 3, map[string]*string{"min.insync.replicas": new("3")}, "out"); err != nil {
		t.Fatal(err)
	}
	transact := func(broker int, key string) nodetest.Response {
		return api.At(c.URL(broker)).Do("POST /v1/transactions", `{"topic":"out","value":1}`, "Idempotency-Key", key)
	}
	nodetest.AwaitWithin(t, patience, "a first transaction", func() bool { return transact(0, "first").Status == http.StatusOK })

	out := nodetest.Decode[core.TopicInfo](t, api.Want(http.StatusOK, "GET /v1/topics/out", ""))
	leader := int(*out.Logs[0].Leader)
	live := []int{leader, (leader + 1) % 3}
	c.Isolate((leader + 2) % 3)
	var responses [12][3]nodetest.Response // by key: the first request, and its repetition at each live broker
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
