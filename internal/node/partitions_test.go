package node_test

import (
	"bufio"
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// The first release of the Go client sends no topicId and knows only the ring partitioner.
func TestClassicClientsCannotMisplaceKeys(t *testing.T) {
	b := nodetest.Start(t)
	b.Create("ring", 5)
	var topic topology.Topic
	b.Do("POST /v1/topics", `{"name":"hashed","partitions":5,"config":{"partitioner":"murmur2"}}`, &topic)
	var batch recordbatch.Builder
	batch.Reset(1)
	batch.Append(&recordbatch.Record{Key: []byte("k"), Value: []byte("1"), Timestamp: 1})
	body, right := batch.Seal(nil), topic.PartitionOfKey([]byte("k"))
	wrong := (right + 1) % 5
	for path, want := range map[string]int{
		fmt.Sprint("hashed/messages?partition=", right):                        200,
		fmt.Sprint("hashed/messages?partition=", wrong):                        400,
		fmt.Sprint("hashed/messages?partition=", wrong, "&topicId=", topic.ID): 200,
		"ring/messages?partition=0":                                            200,
		"ring/messages?partition=1":                                            200,
	} {
		resp, err := http.Post(b.URL+"/v1/topic/"+path, "application/vnd.skein.recordbatch", bytes.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("%s: got %d, want %d", path, resp.StatusCode, want)
		}
	}
}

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
			if value, ok := strings.CutPrefix(lines.Text(), name+":"); ok {
				return strings.TrimSpace(value)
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
