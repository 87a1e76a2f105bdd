package kube

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
)

func slice(name, pod, address string) string {
	return fmt.Sprintf(`{"metadata":{"name":%q},"endpoints":[{"hostname":%q,"addresses":[%q]}]}`, name, pod, address)
}

// noDNS makes every lookup fail without a packet, and counts the attempts.
func noDNS(asked *atomic.Int32) *net.Resolver {
	return &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		asked.Add(1)
		return nil, errors.New("no DNS in this test")
	}}
}

func TestEndpointsReplaceDNS(t *testing.T) {
	var asked atomic.Int32
	defer func(r *net.Resolver) { net.DefaultResolver = r }(net.DefaultResolver)
	net.DefaultResolver = noDNS(&asked)

	s := newServer(t, "")
	var forbidden atomic.Bool
	s.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch q := r.URL.Query(); {
		case forbidden.Load() || q.Get("labelSelector") != "kubernetes.io/service-name=skein-brokers":
			w.WriteHeader(403)
		case q.Get("resourceVersion") != "7":
			fmt.Fprintf(w, `{"metadata":{"resourceVersion":"7"},"items":[%s]}`, slice("a", "skein-0", "127.0.0.1"))
		default:
			for line := range s.events {
				fmt.Fprintln(w, line)
				_ = http.NewResponseController(w).Flush()
			}
		}
	})
	e, err := NewEndpoints(Config{Server: s.URL, Account: s.account}, "skein-0.skein-brokers.prod")
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() { _ = e.Run(t.Context()) })
	t.Cleanup(running.Wait)
	endWatch := sync.OnceFunc(func() { close(s.events) })
	defer endWatch()

	await := func(pod, want string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for {
			addresses, err := e.LookupHost(ctx, pod+".skein-brokers.prod")
			if strings.Contains(fmt.Sprint(addresses, err), want) {
				return
			} else if !wait.Sleep(ctx, 5*time.Millisecond) {
				t.Fatalf("%s: %v, %v, want %s", pod, addresses, err, want)
			}
		}
	}
	await("skein-0", "[127.0.0.1] <nil>")
	await("skein-1", "the pod has no address")
	s.events <- event("ADDED", slice("b", "skein-1", "127.0.0.1"))
	await("skein-1", "[127.0.0.1] <nil>")
	s.events <- event("DELETED", slice("a", "skein-0", "127.0.0.1"))
	await("skein-0", "the pod has no address")
	if asked.Load() > 0 {
		t.Error("DNS was asked while the API server responded")
	}
	forbidden.Store(true) // as with the Role of an older chart
	endWatch()
	await("skein-1", "no DNS in this test")
}

func TestInterimHostIsOnlyWhatClientsCanUse(t *testing.T) {
	for want, cert := range map[string]*x509.Certificate{
		"10.0.1.7 <nil>":                nil,
		"lacks the DNS name *.prod.pod": {DNSNames: []string{"*.skein-brokers.prod"}},
		"has no pod records":            {DNSNames: []string{"*.prod.pod"}},
	} {
		host, err := InterimHost(t.Context(), noDNS(new(atomic.Int32)), "skein-0.skein-brokers.prod", netip.MustParseAddr("10.0.1.7"), cert)
		if got := fmt.Sprintf("%s %v", host, err); !strings.Contains(got, want) || err != nil && host != "" {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
