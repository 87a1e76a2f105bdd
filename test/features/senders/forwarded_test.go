//go:build integration

package senders

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

const queuedMessages = "/v1/topic/queued/messages"

// queuedSenders write through one broker to a leader that does not respond for a while.
type queuedSenders struct {
	t       *testing.T
	c       *nodetest.Cluster
	url     string // of a broker that is not the leader
	running sync.WaitGroup
}

// fillWindow sends more than the 4 MiB that may be in flight, so that later writes are queued.
func (s *queuedSenders) fillWindow() {
	for i := range 5 {
		s.running.Go(func() {
			r, err := s.c.API(s.t).At(s.url).Try("POST "+queuedMessages, strings.Repeat("x", 900<<10), "Idempotency-Key", fmt.Sprint(i), "Content-Type", "text/plain")
			if err != nil || r.Status != http.StatusOK {
				s.t.Errorf("got status %d and error %v", r.Status, err)
			}
		})
	}
	synctest.Wait()
}

// giveUp sends a request, and disconnects after two seconds.
func (s *queuedSenders) giveUp(f framing, path, body string, header http.Header) {
	transport := newTransport(s.t, s.c, f)
	s.running.Go(func() {
		ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Second)
		defer cancel()
		request, _ := http.NewRequestWithContext(ctx, http.MethodPost, s.url+path, strings.NewReader(body))
		request.Header = header
		if _, err := transport.RoundTrip(request); !errors.Is(err, context.DeadlineExceeded) {
			s.t.Errorf("%s: got %v, want a timeout", body, err)
		}
	})
}

// converse lets send write requests to a connection, and requires that many successful responses.
func (s *queuedSenders) converse(requests int, send func(net.Conn)) {
	conn, err := s.c.Dial(s.t.Context(), "tcp", strings.TrimPrefix(s.url, "http://"))
	if err != nil {
		s.t.Fatal(err)
	}
	s.running.Go(func() {
		defer conn.Close()
		send(conn)
		responses := bufio.NewReader(conn)
		for range requests {
			response, err := http.ReadResponse(responses, nil)
			if err != nil || response.StatusCode != http.StatusOK {
				s.t.Errorf("got %v and error %v", response, err)
				return
			}
			response.Body.Close()
		}
	})
}

func writeIdempotent(conn net.Conn, value, moreHeader string) {
	const request = "POST %s HTTP/1.1\r\nHost: broker\r\nContent-Type: text/plain\r\nIdempotency-Key: %s\r\n%sContent-Length: %d\r\n\r\n%[2]s"
	fmt.Fprintf(conn, request, queuedMessages, value, moreHeader, len(value))
}

// Otherwise the retry of a sender with a short timeout would wait behind its own earlier attempts.
func TestQueuedWriteIsStoredOnlyIfItsSenderStays(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3, "--failure-timeout=10s", "--lease=10s", "--produce-timeout=10s")
		c.Broker(0).Create("queued", 1)
		var topic core.TopicInfo
		c.Broker(0).Do("GET /v1/topics/queued", "", &topic)
		forwarder := (int(*topic.Logs[0].Leader) + 1) % c.Size()
		s := &queuedSenders{t: t, c: c, url: c.URL(forwarder)}
		c.API(t).At(s.url).Want(http.StatusOK, "POST "+queuedMessages, "first", "Content-Type", "text/plain")
		c.Isolate(forwarder)
		s.fillWindow()

		http1, http2 := framing{}, framing{isHTTP2: true}
		s.giveUp(http1, queuedMessages, `"fast path"`, http.Header{"Idempotency-Key": {"a"}})
		s.giveUp(http1, queuedMessages, `"net/http"`, http.Header{"Idempotency-Key": {"b"}, "Traceparent": {"p"}})
		s.giveUp(http2, queuedMessages, `"HTTP/2"`, http.Header{"Idempotency-Key": {"c"}})
		s.giveUp(http1, "/v1/topic/queued/writes", `[{"idempotencyKey":"d","record":{"value":"writes"}}]`, http.Header{"Content-Type": {"application/json"}})
		for value, header := range map[string]string{"half-closed-fast": "", "half-closed": "Traceparent: p\r\n"} {
			s.converse(1, func(conn net.Conn) {
				writeIdempotent(conn, value, header)
				_ = conn.(interface{ CloseWrite() error }).CloseWrite() // or there is no response
			})
		}
		s.converse(2, func(conn net.Conn) {
			writeIdempotent(conn, "pipelined-1", "")
			time.Sleep(2 * time.Second)
			writeIdempotent(conn, "pipelined-2", "")
		})
		time.Sleep(3 * time.Second)
		c.Network.Heal()
		s.running.Wait()

		var stored []string
		for _, r := range c.Broker(0).Stored("queued", 0) {
			if len(r.Value) < 100 {
				stored = append(stored, string(r.Value))
			}
		}
		slices.Sort(stored)
		if want := []string{"first", "half-closed", "half-closed-fast", "pipelined-1", "pipelined-2"}; !slices.Equal(stored, want) {
			t.Errorf("stored %q, want %q", stored, want)
		}
	})
}
