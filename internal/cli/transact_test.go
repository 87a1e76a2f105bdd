//go:build integration

package cli

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestTransact(t *testing.T) {
	t.Parallel()
	b := one(one(startBroker(t), "a"), "b")
	const input = `{"topic":"a","value":1}` + "\r\n" + `{"topic":"b","value":2} {"topic":"a","value":3}`
	var lose atomic.Bool
	b.Inject(func(w http.ResponseWriter, r *http.Request) bool {
		if !lose.Swap(false) {
			return false
		}
		b.Upstream.ServeHTTP(httptest.NewRecorder(), r)
		nodetest.Reject(w, http.StatusGatewayTimeout, "lost")
		return true
	})
	for _, c := range []struct {
		stdin, args string
		lose        bool
		code        int
		want        string
	}{
		{powerShell(input), "--idempotency-key k", false, 0, "a partition 0 offset 0 records 2\nb partition 0 offset 0 records 1\n"},
		{input, "", true, 0, "a partition 0 offset 2 records 2"},
		{input, "--json -", false, 0, `"offset": 4`},
		{input, "--idempotency-key k", false, 1, "other content"},
		{input + "\n{}", "", false, 1, "line 3"},
		{strings.Repeat(" ", 4<<20+1), "", false, 1, "limited to"},
		{input, "--ack 0.a-1", false, 2, "together"},
		{input, "--ack 0.a-1 --consumer-id c", false, 1, "no longer holds"},
		{input, "--retry-for 0s", true, 1, "may be committed"},
	} {
		lose.Store(c.lose)
		if r := run(t, b, c.stdin, strings.Fields("transact "+c.args)...); r.code != c.code || !strings.Contains(r.out+r.err, c.want) {
			t.Errorf("transact %s: exit code %d, want %d and %q\n%s%s", c.args, r.code, c.code, c.want, r.out, r.err)
		}
	}
	if n := b.Count("b"); n != 4 {
		t.Errorf("%d transactions were committed, want 4", n)
	}
}
