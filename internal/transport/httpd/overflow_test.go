package httpd

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/skeinmq/skein/internal/base/memnet"
)

func TestLivenessAtTheConnectionLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		const addr = "127.0.0.1:80"
		var network memnet.Network
		ln, err := network.Listen(addr)
		check(err)
		s, err := New(Config{Addr: addr, Handler: http.NotFoundHandler(), MaxConnections: 1})
		check(err)
		if !s.limit.Take() {
			t.Fatal("the first connection is over the limit")
		}
		limited := &limitListener{Listener: ln, s: s}
		defer limited.Close()
		go func() {
			if _, err := limited.Accept(); err == nil {
				t.Error("a connection over the limit was accepted")
			}
		}()

		dial := func() net.Conn {
			c, err := network.Dial(t.Context(), "127.0.0.1", addr)
			check(err)
			return c
		}
		wantStatus := func(path string, want int) {
			c := dial()
			_, err := io.WriteString(c, "GET "+path+" HTTP/1.1\r\nHost: x\r\n\r\n")
			check(err)
			resp, err := http.ReadResponse(bufio.NewReader(c), nil)
			check(err)
			if resp.StatusCode != want {
				t.Errorf("%s: status %d, want %d", path, resp.StatusCode, want)
			}
		}
		for range 20 {
			dial() // stays silent
		}
		wantStatus("/healthz/live", 200)
		wantStatus("/v1/topics", 503)
	})
}
