//go:build cluster

package wire

//lint:file-ignore SA1019 the published Go client uses golang.org/x/net/http2 in this way, so the tests do

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/http2"
)

// h2c is a client of cleartext HTTP/2 with prior knowledge, one connection per host as the published Go client has it
// (5.6).
func h2c(t testing.TB) *http.Client {
	t.Helper()
	tr := &http2.Transport{
		AllowHTTP:                  true,
		StrictMaxConcurrentStreams: true,
		ReadIdleTimeout:            time.Second,
		PingTimeout:                time.Second,
		DialTLSContext: func(ctx context.Context, network, addr string, _ *tls.Config) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, addr)
		},
	}
	t.Cleanup(tr.CloseIdleConnections)
	return &http.Client{Transport: tr, Timeout: patience}
}

// http2Do sends a request over cleartext HTTP/2.
func http2Do(t testing.TB, c *http.Client, method, url, body string, header ...string) answer {
	t.Helper()
	a, err := http2Try(c, method, url, body, header...)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// http2Try is http2Do for goroutines that may not end the test, and for answers that need not come.
func http2Try(c *http.Client, method, url, body string, header ...string) (answer, error) {
	req, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return answer{}, err
	}
	for i := 0; i+1 < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	r, err := c.Do(req)
	if err != nil {
		return answer{}, fmt.Errorf("%s %s: %w", method, url, err)
	}
	defer r.Body.Close()
	text, err := io.ReadAll(r.Body)
	if err == nil && r.ProtoMajor != 2 {
		err = fmt.Errorf("the protocol is %s", r.Proto)
	}
	if err != nil {
		return answer{}, fmt.Errorf("%s %s: %w", method, url, err)
	}
	return answer{r, string(text)}, nil
}
