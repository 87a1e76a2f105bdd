package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/base/memnet"
)

const never = time.Hour

func TestDialerTriesEveryAddress(t *testing.T) {
	const live, silent, refusing = "127.0.0.1", "127.0.0.2", "127.0.0.3"
	for _, c := range []struct {
		lookup  time.Duration
		ips     []string
		took    time.Duration
		failure string
	}{
		{5 * time.Second, []string{live}, 5 * time.Second, ""},
		{0, []string{refusing, live}, 0, ""},
		{0, []string{silent, silent, live}, 2 * nextAddressDelay, ""},
		{0, []string{refusing, silent}, defaultDialTimeout, "refused"},
		{5 * time.Second, []string{silent}, 5*time.Second + defaultDialTimeout, "deadline exceeded"},
		{never, []string{live}, nameLookupTimeout, "lookup broker.test"},
	} {
		synctest.Test(t, func(t *testing.T) {
			dialer := Dialer{lookUp: slowLookup(c.lookup, c.ips...)}
			dialer.connect = func(ctx context.Context, _, addr string) (net.Conn, error) {
				switch addr {
				case silent + ":1":
					return nil, pause(ctx, never)
				case refusing + ":1":
					return nil, errors.New("refused")
				}
				conn, _ := net.Pipe()
				return conn, nil
			}
			began := time.Now()
			_, err := dialer.DialContext(t.Context(), "tcp", "broker.test:1")
			isExpected := (err == nil) == (c.failure == "") && strings.Contains(fmt.Sprint(err), c.failure)
			if took := time.Since(began); !isExpected || took != c.took {
				t.Errorf("%+v: error %v after %v", c, err, took)
			}
		})
	}
}

// slowLookup returns a resolver that reports its work to a trace, as package net does.
func slowLookup(d time.Duration, ips ...string) func(context.Context, string) ([]net.IPAddr, error) {
	return func(ctx context.Context, host string) (addrs []net.IPAddr, err error) {
		if trace := httptrace.ContextClientTrace(ctx); trace != nil {
			trace.DNSStart(httptrace.DNSStartInfo{Host: host})
			defer func() { trace.DNSDone(httptrace.DNSDoneInfo{Err: err}) }()
		}
		if pause(ctx, d) != nil {
			return nil, &net.DNSError{Name: host, Err: "i/o timeout", IsTimeout: true}
		}
		for _, ip := range ips {
			addrs = append(addrs, net.IPAddr{IP: net.ParseIP(ip)})
		}
		return addrs, nil
	}
}

// slowToConnect returns a client that has a server for each duration of a handshake, and starts with the first.
func slowToConnect(t *testing.T, lookup time.Duration, handshakes ...time.Duration) *Client {
	var network memnet.Network
	var cfg Config
	for i, handshake := range handshakes {
		listener, err := network.Listen(fmt.Sprint("127.0.0.1:", i+1))
		if err != nil {
			t.Fatal(err)
		}
		respond := func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, `{"names":["example.com"],"ordinals":[0],"clientPort":1}`)
		}
		server := &httptest.Server{
			Listener: listener,
			Config:   &http.Server{Handler: http.HandlerFunc(respond), ErrorLog: log.New(t.Output(), "", 0)},
			TLS: &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
				return nil, pause(t.Context(), handshake)
			}},
		}
		server.StartTLS()
		t.Cleanup(server.Close)
		cfg.Servers = append(cfg.Servers, fmt.Sprint("https://example.com:", i+1)) // the name in its certificate
		cfg.TLS = server.Client().Transport.(*http.Transport).TLSClientConfig
	}
	c := newTestClient(t, cfg)
	c.endpoints.first = 0
	c.transport.DialContext = Dialer{
		lookUp: slowLookup(lookup, "127.0.0.1"),
		connect: func(ctx context.Context, _, addr string) (net.Conn, error) {
			return network.Dial(ctx, "127.0.1.1", addr)
		},
	}.DialContext
	return c
}

func TestSlowStepsOfConnecting(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		lookup     time.Duration
		handshakes []time.Duration
		took       time.Duration
		failure    string
	}{
		"slow lookups":         {5 * s, []time.Duration{0, 0, 0}, 5 * s, ""},
		"both are slow":        {5 * s, []time.Duration{2 * s}, 7 * s, ""},
		"slow handshakes":      {0, []time.Duration{5 * s, 5 * s, 5 * s}, 9 * s, ""},
		"one frozen broker":    {0, []time.Duration{never, 0}, 3 * s, ""},
		"only a frozen broker": {0, []time.Duration{never}, 3 * s, "TLS handshake timed out"},
		"no name server":       {never, []time.Duration{0}, 15 * s, "lookup example.com"},
		"the caller gives up":  {never, []time.Duration{0, 0, 0}, 20 * s, "lookup example.com"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client := slowToConnect(t, c.lookup, c.handshakes...)
				began := time.Now()
				_, err := client.brokers(inTime(t, 20*s))
				isExpected := (err == nil) == (c.failure == "") && strings.Contains(fmt.Sprint(err), c.failure)
				if took := time.Since(began); !isExpected || took != c.took {
					t.Errorf("error %v after %v, want %q after %v", err, took, c.failure, c.took)
				}
			})
		})
	}
}
