package httpd_test

import (
	"testing"

	"github.com/skeinmq/skein/internal/transport/httpd"
)

func TestLivenessAtTheConnectionLimit(t *testing.T) {
	s := start(t, httpd.Config{Handler: text("ok"), MaxConnections: 1})
	rawResponse(t, raw(t, s.Addr(), "GET / HTTP/1.1\r\nHost: x\r\n\r\n"))
	for range 20 {
		raw(t, s.Addr(), "")
	}
	for path, want := range map[string]int{"/healthz/live": 200, "/v1/topics": 503} {
		if resp, _ := rawResponse(t, raw(t, s.Addr(), "GET "+path+" HTTP/1.1\r\nHost: x\r\n\r\n")); resp.StatusCode != want {
			t.Errorf("%s: status %d, want %d", path, resp.StatusCode, want)
		}
	}
}
