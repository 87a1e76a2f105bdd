package producehttp

import (
	"bufio"
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/producing"
	"github.com/skeinmq/skein/internal/producing/fixture"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// The sender writes more than the socket buffers hold, and only then reads.
func TestSenderOfRejectedBodyReadsItsStatus(t *testing.T) {
	body := strings.Repeat("x", 12<<20)
	chunked := fmt.Sprintf("POST %s HTTP/1.1\r\nHost: b\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n", messages, len(body), body)
	for name, c := range map[string]struct {
		fast    bool
		request string
		limit   int64
		status  int
	}{
		"fast path": {true, post(messages, "", body), 16 << 20, http.StatusTooManyRequests},
		"net/http":  {false, post(messages, "", body), 16 << 20, http.StatusTooManyRequests},
		"chunked":   {true, chunked, 16 << 20, http.StatusTooManyRequests},
		"too large": {true, post(messages, "", body), 1 << 20, http.StatusRequestEntityTooLarge},
	} {
		t.Run(name, func(t *testing.T) {
			d := deterministicHandler(t)
			d.handler.cfg.MaxRequestBytes = c.limit
			if err := d.Budget().Reserve(d.Budget().Limit); err != nil {
				t.Fatal(err)
			}
			defer d.Budget().Release(d.Budget().Limit)
			nc := startServer(t, d, c.fast, nil).dial(t)
			if _, err := io.WriteString(nc, c.request); err != nil {
				t.Fatal(err)
			}
			response, err := http.ReadResponse(bufio.NewReader(nc), nil)
			if err != nil || response.StatusCode != c.status {
				t.Errorf("got %v, %v; want status %d", response, err, c.status)
			}
		})
	}
}

func TestSmallCompressedBodyPassesSlowUploads(t *testing.T) {
	pool := fair.NewPool("bodies", 64<<20)
	d := newTestHandler(t, producing.CoalescerConfig{}, func(cfg *Config) { cfg.Bodies = pool })
	principal := httpd.CallerOf(new(http.Request)).Principal
	for pool.Used() < 40<<20 { // each has sent half of its 2 MiB, or has had to reserve them all
		upload := pool.Lease(principal)
		if !upload.TryReceive(fair.Need{Now: 1 << 20, Declared: 2 << 20, Most: 2 << 20}) {
			t.Fatal("a slow upload was not admitted")
		}
	}
	before := pool.Used()
	body := compressed(gzip.NewWriter, strings.Repeat("a line of a log\n", 10_000))
	w := d.do(fixture.Call{Query: "?split=lines", Headers: []string{"Content-Encoding: gzip"}, Body: body})
	if w.Code != http.StatusOK {
		t.Errorf("status %d: %s", w.Code, w.Body)
	}
	if after := pool.Used(); after != before {
		t.Errorf("the pool holds %d bytes, want %d", after, before)
	}
}
