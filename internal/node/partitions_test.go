package node_test

import (
	"bufio"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestResumedStreamReadsAddedPartitions(t *testing.T) {
	b := nodetest.Start(t)
	b.Create("t", 1)
	firstField := func(name, lastID string) string {
		req, _ := http.NewRequest("GET", b.URL+"/v1/topic/t/stream", nil)
		req.Header.Set("Last-Event-ID", lastID)
		resp, err := (&http.Client{Timeout: 20 * time.Second}).Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
			if value, ok := strings.CutPrefix(lines.Text(), name+": "); ok && value != "{}" { // not the opening event's data
				return value
			}
		}
		return resp.Status
	}
	id := firstField("id", "")
	b.Do("PATCH /v1/topics/t", `{"partitions":2}`, nil)
	b.Add("t", 1, client.Record{Value: []byte(`"added"`)})
	if got := firstField("data", id); !strings.Contains(got, "added") {
		t.Errorf("got %s", got)
	}
}
