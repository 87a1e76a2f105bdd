package consuming

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/transport/consumehttp"
)

// wantMemoryReleased fails the test if a reservation outlives its request.
func (w *testBroker) wantMemoryReleased() {
	w.t.Helper()
	for deadline := time.Now().Add(5 * time.Second); w.reservedMemory() != 0; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			w.t.Errorf("%d bytes are still reserved", w.reservedMemory())
			return
		}
	}
}

func occupy(m *fetch.Budget, size int64) *fetch.Reservation {
	var r *fetch.Reservation
	_ = m.Run(context.Background(), func(got *fetch.Reservation) bool { r = got; return true })
	r.Resize(int(size))
	return r
}

// stalledClient accepts no records until it is resumed or its write deadline is set to the past.
type stalledClient struct {
	*httptest.ResponseRecorder
	ctx        context.Context
	disconnect context.CancelFunc
	resume     <-chan struct{}
}

func (c *stalledClient) Write(p []byte) (int, error) {
	if len(p) < 1000 {
		return c.ResponseRecorder.Write(p)
	}
	select {
	case <-c.resume:
		return c.ResponseRecorder.Write(p)
	case <-c.ctx.Done():
		return 0, os.ErrDeadlineExceeded
	}
}

func (c *stalledClient) SetWriteDeadline(at time.Time) error {
	if !at.IsZero() && at.Before(time.Now()) {
		c.disconnect()
	}
	return nil
}

// stall starts a request and returns once it is blocked.
func (w *testBroker) stall(wg *sync.WaitGroup, request string, resume <-chan struct{}) *stalledClient {
	method, target, _ := strings.Cut(request, " ")
	c := &stalledClient{ResponseRecorder: httptest.NewRecorder(), resume: resume}
	c.ctx, c.disconnect = context.WithCancel(w.t.Context())
	req := httptest.NewRequestWithContext(c.ctx, method, target, nil)
	wg.Go(func() { w.h.ServeHTTP(c, req) })
	synctest.Wait()
	return c
}

func TestEveryReaderReservesMemory(t *testing.T) {
	value := strings.Repeat("x", 100_000)
	for name, request := range map[string]string{
		"poll":         "POST /v1/consumer/poll?consumerId=c&ack=none",
		"long poll":    "POST /v1/consumer/poll?consumerId=c&ack=none&wait=10s",
		"read":         "GET /v1/topic/t/partitions/0/records?offset=0",
		"stream":       "GET /v1/topic/t/stream?from=earliest",
		"group stream": "GET /v1/topic/t/stream?from=earliest&group=s&consumerId=s",
	} {
		for broker, route := range []string{"local", "proxied"} {
			t.Run(route+" "+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					r := newTestCluster(t)
					r.set(func() { r.brokers[1].bare = true })
					w := r.brokers[broker]
					w.produce(r.topics.Create("t", 1), 0, value)
					w.register("c", "g", earliest, "t")
					m := []*fetch.Budget{w.s.reader.Memory, w.s.reads.Proxied}[broker]
					others := occupy(m, m.Limit)
					var wg sync.WaitGroup
					defer wg.Wait()
					resume := make(chan struct{})
					c := w.stall(&wg, request, resume)
					defer c.disconnect()
					if held := w.reservedMemory() - m.Limit; m.Queued() != 1 || held != 0 {
						t.Errorf("%d requests are queued and hold %d bytes, want 1 and 0", m.Queued(), held)
					}
					others.Release()
					synctest.Wait()
					if used := m.Used(); used < int64(len(value)) {
						t.Errorf("%d bytes are reserved while %d are written", used, len(value))
					}
					close(resume)
					synctest.Wait()
					if n := strings.Count(c.Body.String(), value); n != 1 || w.reservedMemory() != 0 {
						t.Errorf("the record arrived %d times; %d bytes remain reserved", n, w.reservedMemory())
					}
				})
			})
		}
	}
}

func TestPollWithoutMemoryIsRejectedAndSkipsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestBroker(t)
		w.produce(w.topics.Create("t", 1), 0, "1")
		w.register("c", "g", earliest, "t")
		others := occupy(w.s.reader.Memory, w.s.reader.Memory.Limit)
		rep := w.poll("c")
		if rep.status != http.StatusTooManyRequests || rep.header.Get("Retry-After") == "" || !strings.Contains(rep.detail(), "read-memory-budget") {
			t.Errorf("%d %v %s", rep.status, rep.header, rep.body)
		}
		others.Release()
		w.want(w.poll("c"), "t@0=1")
	})
}

func TestStalledReadersDoNotStarveOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestBroker(t, func(c *testConfig) { c.ResponseMemory = 8 << 20 })
		w.produce(w.topics.Create("large", 1), 0, strings.Repeat("x", 200_000))
		w.produce(w.topics.Create("small", 1), 0, "1")
		const large = "/v1/topic/large/partitions/0/records"
		var wg sync.WaitGroup
		defer wg.Wait()
		resume := make(chan struct{})
		defer close(resume)
		first := w.stall(&wg, "GET "+large, resume)
		time.Sleep(10 * consumehttp.StallTimeout)
		if first.ctx.Err() != nil {
			t.Error("a slow client was disconnected although memory was free")
		}
		for range 32 {
			w.stall(&wg, "GET "+large, resume)
		}
		if w.queuedForMemory() == 0 || w.reservedMemory() > w.s.reader.Memory.Limit {
			t.Errorf("%d requests queued, %d bytes reserved", w.queuedForMemory(), w.reservedMemory())
		}
		began := time.Now()
		if rep := w.do(t.Context(), "GET", "/v1/topic/small/partitions/0/records", "", ""); rep.status != http.StatusOK || time.Since(began) != 0 {
			t.Errorf("small read: status %d after %v", rep.status, time.Since(began))
		}
		if rep := w.do(t.Context(), "GET", large, "", ""); rep.status != http.StatusOK || first.ctx.Err() == nil {
			t.Errorf("large read: status %d; stalled client: %v", rep.status, first.ctx.Err())
		}
	})
}
