//go:build integration

package cli

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestConditionalAppend(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t).Proxy()
	b.Create("one", 1)
	b.Create("two", 2)
	post := func(path, key string) int {
		req, _ := http.NewRequest(http.MethodPost, b.URL+"/v1/topic/"+path, strings.NewReader("x"))
		if req.Close = true; key != "" {
			req.Header.Set("Idempotency-Key", key)
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		return resp.StatusCode
	}
	for _, step := range []struct {
		path, key string
		want      int
	}{
		{"two/messages?expectedOffset=0", "", 400},
		{"two/messages?partition=1&expectedOffset=", "", 400},
		{"two/messages?partition=1&expectedOffset=-1", "", 400},
		{"two/messages?partition=1&expectedOffset=0&expectedOffset=1", "", 400},
		{"two/messages?partition=1&expectedOffset=9223372036854775807", "k", 409},
		{"two/messages?partition=1&expectedOffset=0", "k", 200},
		{"two/messages?partition=1&expectedOffset=0", "k", 200},
		{"two/messages?partition=1&expectedOffset=1", "k", 422},
		{"two/messages?partition=1&expectedOffset=0", "", 409},
	} {
		if got := post(step.path, step.key); got != step.want {
			t.Errorf("%s with key %q: status %d, want %d", step.path, step.key, got, step.want)
		}
	}

	c, err := client.New(client.Config{Servers: []string{b.URL}, Via: client.Through})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var lost atomic.Bool
	b.Inject(func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method != http.MethodPost || lost.Swap(true) {
			return false
		}
		again := r.Clone(context.Background())
		again.RequestURI, again.URL.Scheme, again.URL.Host, again.Close = "", "http", b.ClientAddr, true
		if resp, err := http.DefaultClient.Do(again); err == nil {
			resp.Body.Close()
		}
		nodetest.Reject(w, http.StatusGatewayTimeout, "the response was lost")
		return true
	})
	next, err := c.AppendAt(t.Context(), "one", 0, 0, client.Record{Value: []byte("a\xff"), Headers: []client.Header{{Name: "h"}}}, client.Record{Key: []byte("k")})
	if next != 2 || err != nil {
		t.Fatalf("after a lost response: next %d, %v", next, err)
	}
	_, err = c.AppendAt(t.Context(), "one", 0, 1, client.Record{})
	if conflict, ok := errors.AsType[*client.OffsetConflict](err); !ok || conflict.End != 2 || !errors.Is(err, client.ErrNotWritten) {
		t.Errorf("at an old offset: %v", err)
	}
	if r := run(t, b, "b\nc\n", "produce", "one", "--expected-offset", "3"); r.code == 0 || !strings.Contains(r.err, "ends at offset 2") {
		t.Errorf("past the end: %+v", r)
	}
	if r := run(t, b, "1\n{\n", "produce", "one", "--expected-offset", "2", "--ndjson"); r.code == 0 {
		t.Errorf("with an invalid line: %+v", r)
	}
	if r := run(t, b, "", "produce", "one", "--expected-offset", "77"); r.code == 0 || !strings.Contains(r.err, "no records") {
		t.Errorf("without input: %+v", r)
	}
	mustRun(t, b, "b\nc\n", "produce", "one", "--expected-offset", "2")
	equal(t, "stored", values(b, "one"), []string{"a\xff", "<null>", "b", "c"})
}
