package producehttp

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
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
