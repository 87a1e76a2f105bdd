//go:build integration || console

package console_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/transport/console"
	"github.com/twmb/franz-go/pkg/kgo"
)

func (v *visitor) openPagesOfQueue() {
	v.t.Helper()
	for _, path := range console.PagePaths() {
		if path == "/ui/queue" || strings.HasPrefix(path, "/ui/queue/") {
			v.want("GET "+objectPage(path, ""), 200, "</html>")
		}
	}
}

func TestPagesOfAPushQueue(t *testing.T) {
	t.Parallel()
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) }))
	t.Cleanup(receiver.Close)
	dir := t.TempDir()
	for name, text := range map[string]string{
		"secret":        "whsec_dGhlIGZpcnN0IHRlc3Qgc2lnbmluZyBrZXk=",
		"webhooks.yaml": fmt.Sprintf(`webhooks: [{name: hook, url: %q, secret-file: secret, queues: "*", topics: "*"}]`, receiver.URL),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	b := nodetest.Start(t, "--webhooks-file="+filepath.Join(dir, "webhooks.yaml"))
	b.Create("t", 1)
	b.Do("PUT /v1/queues/q", `{"topics":["t"],"push":"hook","retryDelay":"1h"}`, nil)
	b.Add("t", 0, client.Record{Value: []byte("1")})

	v := visit(t, b)
	v.await("/ui/queue/failures?queue=q", "status 500")
	if page := v.want("GET /ui/queue?queue=q", 200, "Pushed to hook"); strings.Contains(page, "no worker has asked") {
		t.Error("a push queue is said to lack workers")
	}
	v.want("GET /ui/queue/job?queue=q&id=t:0:0", 200, "status 500")
	v.openPagesOfQueue()
}

func TestPagesOfAShareGroup(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	b.Create("t", 1)
	member, err := kgo.NewClient(kgo.SeedBrokers(b.KafkaAddr), kgo.ShareGroup("q"), kgo.ConsumeTopics("t"))
	if err != nil {
		t.Fatal(err)
	}
	defer member.Close()
	v := visit(t, b)
	nodetest.Await(t, "the share group", func() bool {
		_, page := v.get("/ui/queue?queue=q")
		return strings.Contains(page, "t / 0")
	})
	b.Add("t", 0, client.Record{Value: []byte("shared")})
	if got := member.PollRecords(t.Context(), 1); got.NumRecords() != 1 {
		t.Fatalf("polled %d records: %v", got.NumRecords(), got.Err())
	}

	v.want("GET /ui/queues", 200, "queue=q")
	v.want("GET /ui/groups", 200, "1 queue")
	v.want("GET /ui/queue/jobs?queue=q&state=leased", 200, "shared")
	if page := v.want("GET /ui/group/members?group=q", 200, ""); strings.Contains(page, "No Kafka members") {
		t.Error("the member is missing")
	}
	v.openPagesOfQueue()
}

func TestCountsOfJobsMatchTheirLists(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	b.Create("t", 1)
	b.Do("PUT /v1/queues/q", `{"topics":["t"],"ordering":"key","retryDelay":"1ms","deadLetterTopic":""}`, nil)
	job := client.Record{Key: []byte("k"), Value: []byte("1")}
	b.Add("t", 0, job, job, job, job)
	v := visit(t, b)
	work(t, b, 1, "nack?dead=true&reason=broken")
	v.want("GET /ui/queue/failures?queue=q", 200, "state=dead")
	v.await("/ui/queue/jobs?queue=q&state=dead", "broken")

	work(t, b, 2, "nack?")
	work(t, b, 1, "nack?delay=1h")
	v.want("GET /ui/queue/jobs?queue=q&state=waiting", 200, ">Waiting</a>")
	b.Do("PATCH /v1/queues/q", `{"maxDeliveries":2}`, nil)
	v.want("GET /ui/queue/job?queue=q&id=t:0:1", 200, "3; the limit is now 2")
}
