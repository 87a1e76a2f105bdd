//go:build integration || faults

package delivery

import (
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestRecordsOfOnePollAreSettledOneByOne(t *testing.T) {
	b := nodetest.Start(t)
	b.Create("in", 1)
	b.Create("dlq.g", 1)
	b.Do("POST /v1/topic/in/writes?ordered=true", `[{"record":{"value":0}},{"record":{"value":1}},{"record":{"value":2}}]`, nil)
	b.Do("PUT /v1/consumer/register?consumerId=c&group=g&topic=in", "", nil)
	var poll struct{ PollID string }
	b.Do("POST /v1/consumer/poll?consumerId=c&format=json&wait=10s", "", &poll)
	ack := "?consumerId=c&ack=" + poll.PollID

	for _, position := range []string{"in/0:1", "in/0:2", "in/0:1"} {
		b.Do("POST /v1/transactions"+ack+"&position="+position, `{"topic":"out","value":1}`, nil)
	}
	outputs := b.Count("out")
	committed := b.Committed("g", "in", 0)
	if outputs != 2 || committed != 2 {
		t.Errorf("%d outputs and committed offset %d, want 2 and 2", outputs, committed)
	}

	b.Do("POST /v1/consumer/nack"+ack, `{"records":[{"topic":"in","partition":0,"offset":2}],"dead":true}`, nil)
	nodetest.Await(t, "the dead letter", func() bool { return b.Count("dlq.g") == 1 })
}
