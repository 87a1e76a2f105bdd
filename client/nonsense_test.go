package client

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
)

// nonsense are ways in which a server answers that is none, or that something between here and it has spoilt.
var nonsense = map[string]http.HandlerFunc{
	"a page":       func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html>Welcome to nginx!</html>") },
	"nothing":      func(http.ResponseWriter, *http.Request) {},
	"no content":   func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) },
	"null":         func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "null") },
	"another JSON": func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"names":7,"partitions":[],"logs":"x"}`) },
	"a list":       func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `[{"partition":-1,"records":1e9},{}]`) },
	"a redirect": func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, "https://elsewhere.invalid"+r.URL.Path, http.StatusPermanentRedirect)
	},
	"bad gateway":   func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "no upstream", http.StatusBadGateway) },
	"a reset":       func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
	"long headers":  func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("X", strings.Repeat("x", 1<<20)) },
	"a huge answer": func(w http.ResponseWriter, _ *http.Request) { _, _ = io.CopyN(w, zeros{}, 3<<20) },
	"half an answer": func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "1000000")
		fmt.Fprint(w, `[{"partition":0,`)
	},
	"byte by byte": func(w http.ResponseWriter, r *http.Request) {
		for r.Context().Err() == nil {
			fmt.Fprint(w, "{")
			w.(http.Flusher).Flush()
			time.Sleep(10 * time.Millisecond)
		}
	},
	"items that are none": func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", itemsMedia+"; framing=items")
		w.Header().Set("Skein-Poll-Id", "0.x-1")
		fmt.Fprint(w, "\x01t and so on, which is no item")
	},
	"items without an id": func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", itemsMedia+"; framing=items")
	},
	"items of another topic": func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", itemsMedia+"; framing=items")
		w.Header().Set("Skein-Poll-Id", "0.x-1")
		_, _ = w.Write(appendItem(nil, &item{topic: []byte("other"), first: 0, next: 1, deliveries: 1}))
	},
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { clear(p); return len(p), nil }

// A server that answers nonsense to everything is told apart from a broker, and neither hangs nor breaks anything.
func TestNonsenseInsteadOfABroker(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	for name, answer := range nonsense {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := httptest.NewServer(answer)
			defer s.Close()
			c := newTestClient(t, Config{Servers: []string{s.URL}, RequestTimeout: 300 * time.Millisecond, MaxAnswerBytes: 2 << 20})
			p, err := c.Producer(ProducerConfig{Timeout: 500 * time.Millisecond})
			if err != nil {
				t.Fatal(err)
			}
			if _, err = p.Send(inTime(t, 20*time.Second), Record{Topic: "t", Value: []byte("a")}); !errors.Is(err, ErrNotWritten) {
				t.Errorf("send: %v", err)
			}
			k, err := c.Consumer(ConsumerConfig{Group: "g", Topics: []string{"t"}, MaxWait: 300 * time.Millisecond})
			if err != nil {
				t.Fatal(err)
			}
			if list, err := k.Poll(inTime(t, 20*time.Second), 10); len(list) > 0 {
				t.Errorf("poll: %v, %v", list, err)
			}
			for r, err := range c.Read(inTime(t, 500*time.Millisecond), "t", 0, FromLast(1)) {
				if r != nil || err == nil {
					t.Errorf("read: %v", r)
				}
			}
			start := time.Now()
			_ = k.Close(inTime(t, time.Second))
			_ = c.Close()
			if took := time.Since(start); took > 10*time.Second {
				t.Errorf("close took %v", took)
			}
		})
	}
}

// What a proxy spoils for a while, of produce requests and of polls, is made up for: all is stored once, all is consumed.
func TestNonsenseForAWhile(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	for name, spoil := range nonsense {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var left atomic.Int32
			spoiling := func(h func(int, http.ResponseWriter, *http.Request), what string) *httptest.Server {
				return httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					if strings.HasSuffix(r.URL.Path, what) && left.Add(-1) >= 0 {
						h(0, httptest.NewRecorder(), r) // it is done, and the answer spoilt
						spoil(w, r)
						return
					}
					h(0, w, r)
				}))
			}
			f := newProduceFake(t, 1)
			f.create("orders", 3)
			proxy := spoiling(f.answer, "/messages")
			defer proxy.Close()
			c := newTestClient(t, Config{Servers: []string{proxy.URL}, Via: Through, RequestTimeout: time.Second, MaxAnswerBytes: 2 << 20})
			p, err := c.Producer(ProducerConfig{})
			if err != nil {
				t.Fatal(err)
			}
			left.Store(3)
			l := runLoad(t, p, "orders", 100, 10)
			if err := p.Close(inTime(t, 20*time.Second)); err != nil {
				t.Fatal(err)
			}
			if name == "a huge answer" { // by its size alone it may be one that is understood
				return
			}
			l.check(t, f.records("orders"), 100)

			g := newGroupFake(t, 1)
			g.create("t", 3)
			n := g.fill("t", 3, 20)
			proxy2 := spoiling(g.serve, "/poll")
			defer proxy2.Close()
			left.Store(3)
			k := g.consumer(g.client(func(c *Config) { c.Servers, c.Via, c.RequestTimeout = []string{proxy2.URL}, Through, time.Second }))
			led := newLedger(g)
			led.take(k, n)
			if err := k.Close(inTime(t, 5*time.Second)); err != nil {
				t.Error(err)
			}
		})
	}
}

// Long answers are read whole, and short ones are not waited for, whatever they announce.
func TestAnswersOfAllSizes(t *testing.T) {
	for _, n := range []int{0, 1, maxPreallocBytes - 1, maxPreallocBytes, maxPreallocBytes + 1, 2 * maxPreallocBytes, 5*maxPreallocBytes + 7} {
		want := bytes.Repeat([]byte("skein"), n/5+1)[:n]
		for _, announced := range []int64{int64(n), -1} {
			got, err := readBounded(&http.Response{ContentLength: announced, Body: io.NopCloser(bytes.NewReader(want))}, 64<<20)
			if err != nil || !slices.Equal(got, want) {
				t.Errorf("%d bytes, %d announced: %d, %v", n, announced, len(got), err)
			}
		}
		short := &http.Response{ContentLength: int64(n) + 1, Body: io.NopCloser(bytes.NewReader(want))}
		if _, err := readBounded(short, 64<<20); !errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, io.EOF) {
			t.Errorf("%d bytes of one more: %v", n, err)
		}
	}
}
