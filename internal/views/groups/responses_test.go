//go:build integration

package groups_test

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

var update = flag.Bool("update", false, "rewrite testdata/responses.txt")

// requests are sent in this order, each for every name.
var requests = []struct{ request, body string }{
	{"GET /v1/groups/NAME", ""},
	{"GET /v1/groups/NAME/config", ""},
	{"PATCH /v1/groups/NAME/config", `{"maxDeliveries":7}`},
	{"PATCH /v1/groups/NAME/config", `{"lease":"1m"}`},
	{"POST /v1/groups/NAME/redeliver", `{"topic":"orders","partition":0,"offset":0}`},
	{"POST /v1/groups/NAME/seek", `{"topic":"orders","to":"latest","dryRun":true}`},
	{"DELETE /v1/groups/NAME/topics/no!topic", ""},
	{"DELETE /v1/groups/NAME/topics/other", ""},
}

var (
	tooLong    = strings.Repeat("x", 256) // for all but Kafka
	timestamps = regexp.MustCompile(`\d{4}-\d\d-\d\dT[\d:.]+Z`)
)

// TestResponses records what each route of groups returns for each kind of name.
func TestResponses(t *testing.T) {
	var got strings.Builder
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 1)
		api := c.API(t)
		commitKafka := func(group string) error {
			var offsets kadm.Offsets
			offsets.AddOffset("orders", 0, 1, -1)
			return kadm.NewClient(c.Kafka()).CommitAllOffsets(t.Context(), group, offsets)
		}
		record := func(request, body string) {
			r := api.Do(request, body)
			fmt.Fprintf(&got, "%s\n\t%s\n", strings.TrimSpace(request+" "+body), strings.TrimSpace(fmt.Sprint(r.Status, " ", r.Body)))
		}

		c.Broker(0).Create("orders", 1)
		c.Broker(0).Add("orders", 0, client.Record{Value: []byte("1")}, client.Record{Value: []byte("2")})
		api.Want(200, "POST /v1/groups/native/seek", `{"topic":"orders","to":"earliest"}`)
		api.Do("PUT /v1/queues/queue", `{"topics":["orders"]}`)
		if err := commitKafka("kafka"); err != nil {
			t.Fatal(err)
		}

		record("GET /v1/groups", "")
		names := []string{"native", "kafka", "queue", "unknown", "in%01valid", tooLong}
		for _, r := range requests {
			for _, name := range names {
				record(strings.Replace(r.request, "NAME", name, 1), r.body)
			}
		}
		for _, name := range []string{"kafka", "queue"} {
			record("PUT /v1/consumer/register?consumerId=c&topic=orders&group="+name, "")
		}
		for _, name := range []string{"native", "kafka"} {
			record("PUT /v1/queues/"+name, `{"from":"earliest","topics":["orders"]}`)
		}
		for _, name := range []string{"native", "queue"} {
			fmt.Fprintf(&got, "OffsetCommit %s\n\t%v\n", name, commitKafka(name))
		}
		for _, name := range names {
			record("DELETE /v1/groups/"+name, "")
		}
		record("GET /v1/groups", "")
	})

	text := timestamps.ReplaceAllString(got.String(), "TIME")
	text = strings.ReplaceAll(text, tooLong, "TOO-LONG")
	const path = "testdata/responses.txt"
	if *update {
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if text != string(want) {
		t.Errorf("the responses differ from %s; run with -update and review the difference:\n%s", path, text)
	}
}
