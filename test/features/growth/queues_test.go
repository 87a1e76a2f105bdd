//go:build integration

package growth

import (
	"errors"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kerr"
)

// remind enqueues a job with a key that is due tomorrow, and returns its id.
func (w *world) remind(header ...string) string {
	w.t.Helper()
	const job = `{"key":"ann","value":1,"headers":{"skein-delay":"1d"}}`
	header = append(header, "Content-Type", recordsType, "Accept", "application/json")
	r := w.Want(200, "POST /v1/topic/t/messages", job, header...)
	return nodetest.Decode[[]topology.Job](w.t, r)[0].ID
}

func TestQ18GrowthThatWouldStopAQueueIsRejected(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		w := startWorld(t, 3, 3, "")
		w.Want(201, "PUT /v1/queues/plain", `{"topics":["t"]}`)
		w.Want(201, "PUT /v1/queues/ledger", `{"topics":["t"],"from":"earliest","ordering":"key","paused":true}`)
		w.Want(201, "PUT /v1/queues/index", `{"topics":["t"],"from":"earliest","ordering":"latest"}`)
		id := w.remind()
		wantRejected := func(queue string) {
			t.Helper()
			for broker, body := range []string{partitionsBody(4), partitionsBody(6), `{"partitions":4,"dryRun":true}`} {
				r := w.At(w.URL(broker)).Want(409, "PATCH /v1/topics/t", body)
				for _, part := range []string{queue, id, "cancel", "run it now", "wait until", "keepKeyOrder"} {
					if !strings.Contains(r.Body, part) {
						t.Errorf("the error lacks %q: %s", part, r.Body)
					}
				}
			}
			if err := w.growAsKafka("t", 4); !errors.Is(err, kerr.PolicyViolation) {
				t.Errorf("CreatePartitions: got %v", err)
			}
		}

		wantRejected("index")
		w.Want(200, "POST /v1/queues/index/jobs/"+id+"/cancel", "")
		wantRejected("ledger")
		w.expect("after the rejections", 3, 0)
		w.Want(200, "POST /v1/queues/ledger/jobs/"+id+"/retry", "")
		w.Want(200, "PATCH /v1/topics/t", partitionsBody(4))

		w.remind()
		w.Want(409, "PATCH /v1/topics/t", partitionsBody(5))
		w.Want(200, "PATCH /v1/topics/t", `{"partitions":5,"config":{"keepKeyOrder":false}}`)
		w.Want(200, "PATCH /v1/topics/t", partitionsBody(6))
	})
}

// One of the brokers leads the job's partition, and one coordinates its queue.
func TestQ18UnreachableLeaderDoesNotAllowAGrowth(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		w := startWorld(t, 3, 3, keepKeyOrder)
		w.Want(201, "PUT /v1/queues/ledger", `{"topics":["t"],"ordering":"key"}`)
		w.remind()
		for broker := range w.Size() {
			w.Isolate(broker)
			r := w.At(w.URL((broker+1)%w.Size())).Do("PATCH /v1/topics/t", `{"partitions":4,"dryRun":true}`)
			if r.Status != 409 && r.Status != 503 {
				t.Errorf("without broker %d: %d %s", broker, r.Status, r.Body)
			}
			w.Network.Heal()
			w.AwaitSettled()
		}
	})
}
