package client

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strconv"
	"sync/atomic"
	"testing"
)

func TestProxy5xxLeavesTheOutcomeUnknown(t *testing.T) {
	const cloudflareTimeout = 524
	for _, status := range []int{http.StatusServiceUnavailable, cloudflareTimeout} {
		t.Run(strconv.Itoa(status), func(t *testing.T) { transactThroughFailingProxy(t, status) })
	}
}

func transactThroughFailingProxy(t *testing.T, status int) {
	broker := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: newProduceFake(t, 1).addr(0)})
	var attempts atomic.Int32
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodGet:
			broker.ServeHTTP(w, r)
		case attempts.Add(1) == 1:
			http.Error(w, "upstream reset", status)
		default:
			http.Error(w, "no route", http.StatusNotFound)
		}
	}))
	defer proxy.Close()
	c := newTestClient(t, Config{Servers: []string{proxy.URL}})
	if _, err := c.Transact(t.Context(), Record{Topic: "t"}); !errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("got %v, want an unknown outcome", err)
	}
}
