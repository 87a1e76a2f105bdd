package apiclient

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/base/memnet"
	"github.com/skeinmq/skein/internal/base/wait"
)

// slowNameServer is a connection on which every name is 127.0.0.1, after a delay. It ignores deadlines,
// so the machine's resolv.conf does not matter.
type slowNameServer struct {
	net.Conn
	delay    func()
	response io.Reader
}

func (s *slowNameServer) SetDeadline(time.Time) error { return nil }
func (s *slowNameServer) Close() error                { return nil }
func (s *slowNameServer) Read(p []byte) (int, error)  { return s.response.Read(p) }

// Write takes a query with its length (RFC 1035, 4.2.2).
func (s *slowNameServer) Write(query []byte) (int, error) {
	s.delay()
	id := string(query[2:4])
	name, rest, _ := strings.Cut(string(query[14:]), "\x00")
	typeAndClass := rest[:4]
	count, answer := "\x00\x00", ""
	if wantsIPv4 := typeAndClass == "\x00\x01\x00\x01"; wantsIPv4 {
		count, answer = "\x00\x01", "\xc0\x0c"+typeAndClass+"\x00\x00\x00\x00\x00\x04\x7f\x00\x00\x01"
	}
	message := id + "\x81\x80\x00\x01" + count + "\x00\x00\x00\x00" + name + "\x00" + typeAndClass + answer
	s.response = strings.NewReader(string(binary.BigEndian.AppendUint16(nil, uint16(len(message)))) + message)
	return len(query), nil
}

// Both clients run as they ship, with the resolver of package net.
func TestSlowNameServer(t *testing.T) {
	integration.Test(t)
	defer func(r *net.Resolver) { net.DefaultResolver = r }(net.DefaultResolver)
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return &slowNameServer{delay: func() { wait.Sleep(t.Context(), 5100*time.Millisecond) }}, nil
	}}
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	urlsIn := func(domain string) (urls []string) { // clients would share the lookup of one name
		for _, host := range []string{"a.", "b.", "c."} {
			urls = append(urls, strings.Replace(server.URL, "127.0.0.1", host+domain+".test", 1))
		}
		return urls
	}
	write := func(timeout time.Duration) error {
		c, err := New(Config{Brokers: strings.Join(urlsIn(timeout.String()), ","), Timeout: timeout})
		if err != nil {
			return err
		}
		defer c.Close()
		return c.exec(t.Context(), http.MethodPost, "/v1/write", nil)
	}

	var calls sync.WaitGroup
	calls.Go(func() {
		if err := write(0); err != nil {
			t.Errorf("the commands' client: %v", err)
		}
	})
	calls.Go(func() {
		err := write(time.Second)
		if OutcomeOf(err) != NotWritten || !strings.Contains(err.Error(), "no name lookup within") {
			t.Errorf("with a short timeout: %v", err)
		}
	})
	library, err := client.New(client.Config{Servers: urlsIn("library")})
	if err == nil {
		defer library.Close()
		err = library.Ping(t.Context())
	}
	if err != nil {
		t.Errorf("the library: %v", err)
	}
	calls.Wait()
}

func TestSlowHandshakes(t *testing.T) {
	const s, never = time.Second, time.Hour
	for _, c := range []struct {
		handshakes []time.Duration // by broker
		took       time.Duration
		want       Outcome
	}{
		{[]time.Duration{never, 0}, 5 * s, Stored},
		{[]time.Duration{7 * s}, 7 * s, Stored},
		{[]time.Duration{7 * s, 7 * s, 7 * s}, 17 * s, Stored},
		{[]time.Duration{never}, 15 * s, NotWritten},
	} {
		synctest.Test(t, func(t *testing.T) {
			var network memnet.Network
			var cfg Config
			for i, handshake := range c.handshakes {
				listener, err := network.Listen(fmt.Sprint("127.0.0.1:", i+1))
				if err != nil {
					t.Fatal(err)
				}
				respond := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
				server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: respond, ErrorLog: log.New(io.Discard, "", 0)}}
				server.TLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
					wait.Sleep(t.Context(), handshake)
					return nil, nil
				}}
				server.StartTLS()
				t.Cleanup(server.Close)
				cfg.Brokers += server.URL + ","
				cfg.Credentials.TLS = server.Client().Transport.(*http.Transport).TLSClientConfig
			}
			api, err := New(cfg)
			if err != nil {
				t.Fatal(err)
			}
			defer api.Close()
			api.cfg.Transport.(*http.Transport).DialContext = func(ctx context.Context, _, addr string) (net.Conn, error) {
				return network.Dial(ctx, "127.0.1.1", addr)
			}
			began := time.Now()
			err = api.exec(t.Context(), http.MethodPost, "/v1/write", nil)
			namesCause := err == nil || strings.Contains(err.Error(), "no TLS handshake within")
			if took := time.Since(began); OutcomeOf(err) != c.want || took != c.took || !namesCause {
				t.Errorf("%+v: error %v after %v", c, err, took)
			}
		})
	}
}
