package httpd_test

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

const (
	plainRequest = "GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"
	proxyV1      = "PROXY TCP4 192.0.2.7 192.0.2.1 5000 9250\r\n"
	signatureV2  = "\r\n\r\n\x00\r\nQUIT\n"
	addressesV2  = "\xc0\x00\x02\x07\xc0\x00\x02\x01\x13\x88\x24\x22"
)

// behindProxy starts a server that responds with its client's address.
func behindProxy(t *testing.T, network string, r prometheus.Registerer) string {
	return start(t, httpd.Config{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, "from "+r.RemoteAddr) }),
		Sockets: httpd.Sockets{Proxies: httpd.NewProxies([]netip.Prefix{netip.MustParsePrefix(network)}, nil, nil, zerolog.Nop(), r)},
	}).Addr()
}

// exchange sends the pieces, and returns what arrives until the server closes the connection.
func exchange(t *testing.T, addr string, pieces ...string) string {
	t.Helper()
	c := raw(t, addr, "")
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	for _, piece := range pieces {
		_, _ = io.WriteString(c, piece) // the server may have closed
	}
	response, err := io.ReadAll(c)
	if os.IsTimeout(err) {
		t.Fatalf("%q: %v", pieces, err)
	}
	return string(response)
}

func TestProxyHeaderNamesTheClient(t *testing.T) {
	addr := behindProxy(t, "127.0.0.0/8", nil)
	raw(t, addr, "PRO") // delays no other connection
	for header, want := range map[string]string{
		proxyV1: "192.0.2.7:5000",
		"PROXY TCP6 2001:db8::7 2001:db8::1 5000 9250\r\n":               "[2001:db8::7]:5000",
		signatureV2 + "\x21\x11\x00\x0c" + addressesV2:                   "192.0.2.7:5000",
		signatureV2 + "\x21\x11\x00\x10" + addressesV2 + "\xea\x00\x01x": "192.0.2.7:5000", // with an extension
		signatureV2 + "\x20\x11\x00\x0c" + addressesV2:                   "127.0.0.1:",     // LOCAL
		signatureV2 + "\x20\x00\x00\x00":                                 "127.0.0.1:",
		"PROXY UNKNOWN\r\n":                                              "127.0.0.1:",
	} {
		for _, pieces := range [][]string{{header + plainRequest}, append(strings.Split(header, ""), plainRequest)} {
			if got := exchange(t, addr, pieces...); !strings.Contains(got, "from "+want) {
				t.Errorf("%q: %q, want %s", pieces, got, want)
			}
		}
	}
}

func TestProxyMustSendAValidHeader(t *testing.T) {
	registry := prometheus.NewRegistry()
	addr := behindProxy(t, "127.0.0.1/32", registry)
	invalid := []string{
		"", "PROXY TCP4 nobody 192.0.2.1 1 2\r\n", "PROXY " + strings.Repeat("a", 200), signatureV2 + "\x21\x11\xff\xff",
		signatureV2 + "\x21\x11\x00\x02ab", signatureV2 + "\x31\x11\x00\x0c" + addressesV2,
	}
	for _, header := range invalid {
		if got := exchange(t, addr, header+plainRequest); got != "" {
			t.Errorf("%q: %q", header, got)
		}
	}
	if families, err := registry.Gather(); err != nil || int(families[0].Metric[0].Counter.GetValue()) != len(invalid) {
		t.Errorf("metrics %v, %v", families, err)
	}
	if got := exchange(t, addr, proxyV1+proxyV1+plainRequest); strings.Contains(got, "200 OK") {
		t.Errorf("a client's own header: %q", got)
	}
}

func TestLeakBehindAProxyLocksNoOtherClientOut(t *testing.T) {
	const openFiles = 8
	limit := httpd.NewConnLimit(openFiles)
	addr := start(t, httpd.Config{
		Handler:   text("served"),
		ConnLimit: limit,
		Pools:     httpd.Pools{ByAddress: true},
		Sockets:   httpd.Sockets{Proxies: httpd.NewProxies([]netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}, nil, limit, zerolog.Nop(), nil)},
	}).Addr()
	for range openFiles {
		leaked := raw(t, addr, proxyV1+"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
		if resp, err := http.ReadResponse(bufio.NewReader(leaked), nil); err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("below the limit: %v, %v", resp, err)
		}
	}
	if got := exchange(t, addr, proxyV1+plainRequest); !strings.Contains(got, "503 Service Unavailable") {
		t.Errorf("the client that leaks: %q", got)
	}
	if got := exchange(t, addr, "PROXY TCP4 192.0.2.8 192.0.2.1 5000 9250\r\n"+plainRequest); !strings.Contains(got, "served") {
		t.Errorf("another client: %q", got)
	}
}

func TestOthersCannotSendAProxyHeader(t *testing.T) {
	addr := behindProxy(t, "127.0.0.2/32", nil)
	for _, header := range []string{proxyV1, signatureV2 + "\x21\x11\x00\x0c" + addressesV2} {
		got := exchange(t, addr, header+plainRequest)
		if !strings.Contains(got, "proxy-protocol-from does not apply") || strings.Contains(got, "200 OK") {
			t.Errorf("with the header %q: %q", header, got)
		}
	}
	if got := exchange(t, addr, plainRequest); !strings.Contains(got, "from 127.0.0.1:") {
		t.Errorf("without a header: %q", got)
	}
}

func TestSkippedProxyHeaderChangesNoAddress(t *testing.T) {
	addr := start(t, httpd.Config{
		Handler:         http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, "from "+r.RemoteAddr) }),
		SkipProxyHeader: true,
	}).Addr()
	for _, pieces := range [][]string{
		{plainRequest},
		{proxyV1 + plainRequest},
		{proxyV1, plainRequest},
		{signatureV2 + "\x20\x00\x00\x00" + plainRequest},
		{signatureV2, "\x21\x11\x00\x0c", addressesV2 + plainRequest},
	} {
		if got := exchange(t, addr, pieces...); !strings.Contains(got, "from 127.0.0.1:") {
			t.Errorf("%q: %q", pieces, got)
		}
	}
}

func TestCloseEndsTheWaitForAProxyHeader(t *testing.T) {
	proxies := httpd.NewProxies([]netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}, nil, nil, zerolog.Nop(), nil)
	ln, err := httpd.Sockets{Proxies: proxies}.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	silent := raw(t, ln.Addr().String(), "")
	raw(t, ln.Addr().String(), proxyV1)
	c, err := ln.Accept()
	if err != nil || httpd.TCPConn(c) == nil {
		t.Fatalf("accepted %T, %v", c, err)
	}
	c.Close()
	ln.Close()
	if _, err := silent.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("the silent connection: %v", err)
	}
	if _, err := ln.Accept(); err != net.ErrClosed {
		t.Errorf("after Close: %v", err)
	}
}
