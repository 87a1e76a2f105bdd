//go:build integration || console

package console_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestHomeSaysWhatItCouldNotCheck(t *testing.T) {
	t.Parallel()
	page := visit(t, nodetest.Start(t, "--lag-refresh=0s")).want("GET /ui/", 200, "lag-refresh is 0")
	if strings.Contains(page, "Nothing needs attention") {
		t.Error("the page claims that all is well without a lag monitor")
	}
}

func (v *visitor) awaitHome(text string) {
	v.t.Helper()
	nodetest.Await(v.t, text, func() bool { return strings.Contains(v.want("GET /ui/", 200, ""), text) })
}

func TestHomeNamesTheErrorOfBackups(t *testing.T) {
	t.Parallel()
	store := storetest.NewMemory()
	v := visit(t, nodetest.StartWithStore(t, store, "--backup-interval=100ms"))
	v.awaitHome("Nothing needs attention")
	store.SetFaults(func(storetest.Op, string) storetest.Fault { return storetest.Fail })
	v.awaitHome(storetest.ErrInjected.Error())
	if page := v.want("GET /ui/cluster/backups", 200, ""); strings.Contains(page, "Current") {
		t.Error("a backup whose latest cut has failed is shown as current")
	}
	store.SetFaults(nil)
	v.awaitHome("Nothing needs attention")
}

func TestHomeShowsMirrorsThatLoseTheirSource(t *testing.T) {
	t.Parallel()
	source := nodetest.Start(t)
	source.Create("orders", 1)
	file := filepath.Join(t.TempDir(), "links.yaml")
	if err := os.WriteFile(file, fmt.Appendf(nil, "links: [{name: old, servers: %q, topics: orders, jobs: false}]", source.KafkaAddr), 0o600); err != nil {
		t.Fatal(err)
	}
	target := nodetest.Start(t, "--links-file="+file)
	v := visit(t, target)
	nodetest.Await(t, "the mirror", func() bool { return strings.Contains(v.want("GET /ui/cluster/links", 200, ""), "Following") })
	v.awaitHome("Nothing needs attention")
	source.Stop()
	v.awaitHome("Mirror</span> orders")
	target.Do("POST /v1/links/old/failover", "{}", nil)
	nodetest.Await(t, "the promoted topic to need no attention", func() bool {
		return !strings.Contains(v.want("GET /ui/", 200, ""), "Mirror</span>")
	})
}

func TestRedeliverAllSendsOnlyReviewedLetters(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	b.Create("t", 1)
	b.Do("PUT /v1/queues/q", `{"topics":["t"]}`, nil)
	b.Add("t", 0, client.Record{Value: []byte("1")}, client.Record{Value: []byte("2")})
	v := visit(t, b)
	fail := func() {
		var jobs []struct{ Receipt string }
		if b.Do("POST /v1/queues/q/receive?topic=t&maxRecords=1&wait=10s", "", &jobs); len(jobs) != 1 {
			t.Fatalf("received %v, want one job", jobs)
		}
		body, _ := json.Marshal(map[string]any{"receipts": []string{jobs[0].Receipt}, "dead": true})
		b.Do("POST /v1/queues/q/nack", string(body), nil)
	}
	const letters = "/ui/group/dead-letters?group=q"
	fail()
	fail()
	v.awaitHome("2 not redelivered")
	confirmed := v.review(letters, "do=retry-all", "redelivers 2 dead letters")
	v.want(confirmed, 200, "Scheduled 2 records")
	if strings.Contains(v.want("GET /ui/", 200, ""), "not redelivered") {
		t.Error("redelivered letters still need attention")
	}
	fail()
	v.awaitHome("1 not redelivered")
	v.want(confirmed, 200, "Another request has retried 2 dead letters")
	v.want("GET "+letters, 200, "All errors (1)")

	b.Do("DELETE /v1/topics/t", "", nil)
	v.want("POST "+letters+" do=retry-all", 200, "1 dead letter cannot be retried")
}

func TestTopicsSortByUsage(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	for _, name := range []string{"a-empty", "big", "busy"} {
		b.Create(name, 2)
	}
	b.Add("big", 1, client.Record{Value: []byte(strings.Repeat(t.TempDir(), 2000))})
	b.Add("busy", 0, client.Record{}, client.Record{}, client.Record{})
	b.Join("readers", "1", "busy")
	v := visit(t, b)
	for sort, want := range map[string][]string{"": {"a-empty", "big", "busy"}, "size": {"big", "busy", "a-empty"}, "records": {"busy", "big", "a-empty"}} {
		if got, _ := v.collect("/ui/topics?sort="+sort, `href="/ui/topic\?topic=(.*?)"`); !slices.Equal(got, want) {
			t.Errorf("sort=%s lists %v, want %v", sort, got, want)
		}
	}
	v.want("GET /ui/topics?q=busy", 200, ">0.05\n")
	v.want("GET /ui/topic/readers?topic=busy", 200, "/ui/group?group=readers")
	v.want("GET /ui/topic/readers?topic=big", 200, "No group or queue reads")
}

func TestClientsAreListedWhileConnected(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	b.Create("t", 1)
	kafka, err := kgo.NewClient(kgo.SeedBrokers(b.KafkaAddr), kgo.ClientID("kafka-reader"), kgo.ConsumeTopics("t"))
	if err != nil {
		t.Fatal(err)
	}
	defer kafka.Close()
	v, consumer := visit(t, b), visit(t, b)
	nodetest.Await(t, "the Kafka client's topic", func() bool {
		return strings.Contains(v.want("GET /ui/clients?q=kafka-reader", 200, ""), "/ui/topic?topic=t")
	})
	consumer.Transport = &http.Transport{}
	consumer.want(`PUT /v1/consumer/register {"id":"c7","group":"g","topics":["t"],"from":"latest"}`, 200, "", "Content-Type", "application/json")
	v.want("GET /ui/clients?q=c7", 200, "/ui/group?group=g")
	consumer.CloseIdleConnections()
	consumer.want("POST /v1/consumer/poll?consumerId=c7&wait=0s", 204, "")
	v.want("GET /ui/clients?q=c7", 200, "/ui/topic?topic=t")
	nodetest.Await(t, "the client to disappear", func() bool {
		consumer.CloseIdleConnections()
		return strings.Contains(v.want("GET /ui/clients?q=c7", 200, ""), "No matching clients")
	})
}
