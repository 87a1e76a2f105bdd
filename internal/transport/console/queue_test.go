//go:build integration || console

package console_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// The links and forms that a queue had under Groups keep working.
func TestQueueIsOperatedAsAGroup(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t, "--lag-refresh=20ms", "--lag-stop-least=1s")
	v := visit(t, b)
	b.Create("t", 1)
	b.Do("PUT /v1/queues/q", `{"topics":["t"],"retryDelay":"1h"}`, nil)
	for range 10 {
		b.Add("t", 0, client.Record{Value: []byte("job")})
	}
	awaitLag := func(status lag.Status, backlog int64, cause string) {
		t.Helper()
		nodetest.Await(t, fmt.Sprint(status, " ", cause), func() bool {
			var g lag.GroupStatus
			b.Do("GET /v1/groups/q/lag", "", &g)
			return g.Partitions[0].Status == status && g.Lag == backlog && strings.Contains(g.Cause, cause)
		})
	}
	settle := func(n int, verb string) {
		t.Helper()
		var leased []struct{ Receipt string }
		b.Do(fmt.Sprintf("POST /v1/queues/q/receive?topic=t&wait=10s&maxRecords=%d", n), "", &leased)
		if len(leased) != n {
			t.Fatalf("received %d records, want %d", len(leased), n)
		}
		for _, r := range leased {
			b.Do("POST /v1/queues/q/"+verb+"&receipt="+url.QueryEscape(r.Receipt), "", nil)
		}
	}

	awaitLag(lag.Stop, 10, "no worker asks")
	if g := b.Group("q"); g.Queue == nil || g.Partitions[0].Lag != 10 || b.Metric(`skein_lag_records{cluster="skein",group="q"}`) != 10 {
		t.Errorf("group: %+v", g)
	}
	v.want("GET /ui/groups", 200, `href="/ui/queues">1 queue<`)
	v.want("GET /ui/topic/readers?topic=t", 200, `href="/ui/queue?queue=q"`)
	v.want("GET /ui/queue/workers?queue=q", 200, "No workers")

	settle(1, "nack?dead=true&reason=bad-image")
	settle(9, "nack?reason=disk-full")
	awaitLag(lag.Stall, 0, "10 records have failed")
	v.want("GET /ui/group?group=q", 200, "disk-full")
	nodetest.Await(t, "the dead letter", func() bool {
		return strings.Contains(v.want("GET /ui/queue/dead-letters?queue=q", 200, ""), "bad-image")
	})
	v.want("POST /ui/group/dead-letters?group=q do=retry-all&confirmed=", 200, "Scheduled 1 record for redelivery")
	settle(1, "ack?")

	v.want("GET /ui/queue/seek?queue=q&topic=t&to=time&time=2020-01-01T00:00:00Z", 200, "Unfinished and canceled jobs stay")
	v.want(v.previewSeek("/ui/queue/seek?queue=q&topic=t&to=latest", "Skips up to 9"), 200, "Offsets moved")
	awaitLag(lag.OK, 0, "")

	b.Do("PATCH /v1/groups/q/config", `{"maxDeliveries":77}`, nil)
	v.want("GET /ui/group?group=q", 200, "77; backoff from 1h")
	v.want("PATCH /v1/groups/q/config {\"paused\":true}", 400, "paused")
	v.want("POST /ui/group/delete?group=q confirmed=", 200, "Queue q is deleted")
	v.want("GET /v1/queues/q", 404, "")
}
