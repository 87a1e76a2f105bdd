package httpd_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/transport/httpd"
	"golang.org/x/net/http2"
)

type socket struct{ closed bool }

func (s *socket) Close() error { s.closed = true; return nil }

func TestOldestUnauthenticatedConnectionIsEvicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		set := httpd.NewPendingConns(2, 1<<20, nil)
		var client, oldest, probe, silent, newcomer socket
		set.Add(&client).Authenticated()
		probing := set.Add(&probe)
		set.Add(&oldest)
		set.Add(&silent)
		if probe.closed {
			t.Error("a burst of connections was evicted before it could log in")
		}
		time.Sleep(time.Minute)
		probing.Begin()
		probing.End()
		set.Add(&newcomer)
		if !oldest.closed || !silent.closed || client.closed || probe.closed || newcomer.closed {
			t.Errorf("closed: %v", []socket{client, oldest, probe, silent, newcomer})
		}
	})
}

// A feed token protects its connection only while its request runs.
func TestIdleConnectionOfAVisitorCountsAsUnauthenticated(t *testing.T) {
	registry := prometheus.NewRegistry()
	unauthenticated := func() (n float64) {
		families, _ := registry.Gather()
		for _, family := range families {
			for _, m := range family.Metric {
				if family.GetName() == "skein_pool_used" && m.Label[0].GetValue() == "unauthenticated_connections" {
					n = m.Gauge.GetValue()
				}
			}
		}
		return n
	}
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		caller := core.Caller{Principal: "User:feed"}
		if r.URL.Path == "/visit" {
			caller.Feed = &core.FeedScope{}
		}
		if err := httpd.Admit(w, r.WithContext(core.WithCaller(r.Context(), caller)), caller.Principal, 0); err != nil || unauthenticated() != 0 {
			t.Errorf("%s: %v, or the connection could be evicted during its request", r.URL.Path, err)
		}
	})
	s := start(t, httpd.Config{Handler: handler, Pools: httpd.Pools{Pending: httpd.NewPendingConns(10, 1<<20, registry)}})
	nc := sendRaw(t, s.Addr(), "")
	for i, step := range []struct {
		path string
		want float64
	}{{"/visit", 1}, {"/visit", 1}, {"/login", 0}, {"/visit", 0}} {
		fmt.Fprintf(nc, "GET %s HTTP/1.1\r\nHost: broker\r\n\r\n", step.path)
		statusOf(t, nc) // an empty response is sent after its request has finished
		if got := unauthenticated(); got != step.want {
			t.Errorf("step %d: %v connections are unauthenticated, want %v", i, got, step.want)
		}
	}
}

// sendRaw writes text to a new connection.
func sendRaw(t *testing.T, addr, text string) net.Conn {
	t.Helper()
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = nc.Close() })
	_ = nc.SetDeadline(time.Now().Add(time.Minute))
	_, _ = io.WriteString(nc, text) // fails if the connection is evicted
	return nc
}

func statusOf(t *testing.T, nc net.Conn) int {
	t.Helper()
	resp, err := http.ReadResponse(bufio.NewReader(nc), nil)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode
}

func TestUnfinishedHeadsAreEvicted(t *testing.T) {
	for name, fields := range map[string]string{"long": "A: " + strings.Repeat("a", 60_000), "many": strings.Repeat("A: a\r\n", 500)} {
		t.Run(name, func(t *testing.T) {
			s := start(t, httpd.Config{
				Pools: httpd.Pools{Pending: httpd.NewPendingConns(100, 100_000, nil)}, ReadHeaderTimeout: time.Hour, ReadTimeout: time.Hour,
				Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}),
			})
			ended := make(chan error, 2)
			for range 2 {
				nc := sendRaw(t, s.Addr(), "GET / HTTP/1.1\r\nHost: h\r\n"+fields)
				go func() {
					_, err := io.Copy(io.Discard, nc)
					ended <- err
				}()
			}
			if err, ok := (<-ended).(net.Error); ok && err.Timeout() {
				t.Error("both connections stayed open")
			}
			if status := statusOf(t, sendRaw(t, s.Addr(), "GET / HTTP/1.1\r\nHost: h\r\n\r\n")); status != http.StatusOK {
				t.Errorf("a complete request got %d", status)
			}
		})
	}
}

func TestRequestsAndResponsesHaveAShare(t *testing.T) {
	const size = 16 << 20 // more than the socket buffers
	pools := httpd.Pools{Requests: fair.NewPool("requests", 8), Responses: fair.NewPool("responses", 4*size)}
	admitted, text := make(chan struct{}, 16), strings.Repeat("x", size)
	s := start(t, httpd.Config{Pools: pools, DrainTimeout: time.Millisecond, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := httpd.Admit(w, r, r.Host, 0); err != nil {
			httpd.RefuseError(w, err)
			return
		}
		if r.URL.Path == "/poll" {
			admitted <- struct{}{}
			<-r.Context().Done()
			return
		}
		httpd.WriteText(w, http.StatusOK, "", text)
	})})
	get := func(principal, path string) net.Conn {
		return sendRaw(t, s.Addr(), fmt.Sprintf("GET %s HTTP/1.1\r\nHost: %s\r\n\r\n", path, principal))
	}
	for range 8 {
		get("a", "/poll")
		<-admitted
	}
	if status := statusOf(t, get("a", "/list")); status != http.StatusTooManyRequests {
		t.Errorf("beyond its share, a principal got %d", status)
	}
	if status := statusOf(t, get("b", "/list")); status != http.StatusOK {
		t.Errorf("another principal got %d", status)
	}
	if held := pools.Responses.Held("b"); held != size {
		t.Errorf("an unread response holds %d bytes, want %d", held, size)
	}
}

func TestUnreadErrorHoldsNoPoolAndIsCutOff(t *testing.T) {
	long := strings.Repeat("<", 50_000) // more than net/http buffers, also when it is shortened
	for name, respond := range map[string]func(http.ResponseWriter){
		"problem": func(w http.ResponseWriter) { httpd.Refuse(w, http.StatusBadRequest, long) },
		"text":    func(w http.ResponseWriter) { httpd.WriteText(w, http.StatusNotFound, "", long) },
		"marked": func(w http.ResponseWriter) {
			httpd.MarkError(w)
			_, _ = io.WriteString(w, long)
		},
	} {
		// request returns a connection whose client grants no flow control window.
		request := func(t *testing.T, cfg httpd.Config) *framer {
			cfg.DrainTimeout = time.Millisecond
			cfg.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if err := httpd.Admit(w, r, "a", fair.Unknown); err != nil {
					t.Error(err)
				}
				respond(w)
			})
			f := dialFrames(t, start(t, cfg).Addr())
			if err := f.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize}); err != nil {
				t.Fatal(err)
			}
			f.get(t, 1, "/")
			return f
		}
		t.Run(name, func(t *testing.T) {
			pools := httpd.Pools{Requests: fair.NewPool("requests", 8), Responses: fair.NewPool("responses", 1<<20)}
			f := request(t, httpd.Config{Pools: pools, ErrorTimeout: time.Hour})
			f.until(t, func(fr http2.Frame) bool { return fr.Header().Type == http2.FrameHeaders })
			if requests, bytes := pools.Requests.Used(), pools.Responses.Used(); requests != 0 || bytes != 0 {
				t.Errorf("an unread error holds %d requests and %d bytes", requests, bytes)
			}
			f = request(t, httpd.Config{ErrorTimeout: time.Millisecond})
			f.until(t, func(fr http2.Frame) bool { return fr.Header().Type == http2.FrameRSTStream })
		})
	}
}

func TestLongDetailKeepsItsEnds(t *testing.T) {
	w := httptest.NewRecorder()
	httpd.Refuse(w, http.StatusBadRequest, "invalid from "+strings.Repeat("x", 50_000)+": must be a time")
	body := w.Body.String()
	if len(body) > 5000 || !strings.Contains(body, "invalid from") || !strings.Contains(body, "must be a time") {
		t.Errorf("got %d bytes: %.100s", len(body), body)
	}
}

func TestAVisitorLeavesRequestsForOthers(t *testing.T) {
	const limit = 100
	pools := httpd.Pools{Requests: fair.NewPool("requests", limit)}
	admitted := make(chan error, limit)
	s := start(t, httpd.Config{Pools: pools, DrainTimeout: time.Millisecond, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var caller core.Caller
		if key := r.URL.Query().Get("key"); key != "" {
			caller.Feed = &core.FeedScope{Key: key}
		}
		err := httpd.Admit(w, r.WithContext(core.WithCaller(r.Context(), caller)), "User:feed", 0)
		admitted <- err
		if err == nil {
			<-r.Context().Done()
		}
	})})
	f := dialFrames(t, s.Addr())
	stream := uint32(1)
	admit := func(path string) error {
		stream += 2
		f.get(t, stream, path)
		return <-admitted
	}
	for range limit {
		_ = admit("/?key=ann")
	}
	if visitor, backend := admit("/?key=bob"), admit("/"); visitor != nil || backend != nil {
		t.Errorf("another visitor got %v, and the backend got %v", visitor, backend)
	}
	if err := f.WriteRSTStream(3, http2.ErrCodeCancel); err != nil {
		t.Fatal(err)
	}
	eventually(t, func() bool { return admit("/?key=ann") == nil }) // in place of the canceled request
}
