package consuming

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// wantMemoryReleased fails the test if a reservation outlives its request.
func (w *world) wantMemoryReleased() {
	w.t.Helper()
	for deadline := time.Now().Add(5 * time.Second); w.s.reservedMemory() != 0; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			w.t.Errorf("%d bytes are still reserved", w.s.reservedMemory())
			return
		}
	}
}

func occupy(m *memoryBudget, size int64) *reservation {
	r := &reservation{budget: m}
	r.resize(int(size))
	return r
}

func TestMemoryBudgetQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &memoryBudget{limit: 1000}
		request := func(ctx context.Context, size int, large bool) <-chan error {
			done := make(chan error, 1)
			go func() { done <- m.run(ctx, func(r *reservation) bool { return r.grow(size, large) }) }()
			synctest.Wait()
			return done
		}
		want := func(when string, used, queued int64) {
			t.Helper()
			synctest.Wait()
			if m.used.Load() != used || m.queued.Load() != queued {
				t.Fatalf("%s: %d bytes used and %d queued, want %d and %d", when, m.used.Load(), m.queued.Load(), used, queued)
			}
		}
		slow := occupy(m, 700)
		ctx, cancel := context.WithCancel(t.Context())
		first := request(ctx, 200, true)
		request(t.Context(), 10, true)
		want("large requests keep their order", 700, 2)
		request(t.Context(), 20, false)
		want("a small request passes them", 720, 2)
		cancel()
		want("a canceled request leaves the queue", 730, 0)
		if err := <-first; !errors.Is(err, context.Canceled) {
			t.Errorf("canceled request: %v", err)
		}
		request(t.Context(), 5000, true)
		second := request(t.Context(), 5000, true)
		slow.release()
		want("oversized requests run one at a time", 5030, 1)
		if err := <-second; !errors.Is(err, topology.ErrBusy) {
			t.Errorf("after the timeout: %v", err)
		}
		want("after the timeout", 5030, 0)
	})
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
func (w *world) stall(wg *sync.WaitGroup, request string, resume <-chan struct{}) *stalledClient {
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
		"group stream": "GET /v1/topic/t/stream?from=earliest&group=s",
	} {
		for broker, route := range []string{"local", "proxied"} {
			t.Run(route+" "+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					r := newRing(t)
					r.set(func() { r.brokers[1].bare = true })
					w := r.brokers[broker]
					w.produce(r.topics.create("t", 1), 0, value)
					w.register("c", "g", earliest, "t")
					m := []*memoryBudget{&w.s.memory, &w.s.proxyMemory}[broker]
					others := occupy(m, m.limit)
					var wg sync.WaitGroup
					defer wg.Wait()
					resume := make(chan struct{})
					c := w.stall(&wg, request, resume)
					defer c.disconnect()
					if held := w.s.reservedMemory() - m.limit; m.queued.Load() != 1 || held != 0 {
						t.Errorf("%d requests are queued and hold %d bytes, want 1 and 0", m.queued.Load(), held)
					}
					others.release()
					synctest.Wait()
					if used := m.used.Load(); used < int64(len(value)) {
						t.Errorf("%d bytes are reserved while %d are written", used, len(value))
					}
					close(resume)
					synctest.Wait()
					if n := strings.Count(c.Body.String(), value); n != 1 || w.s.reservedMemory() != 0 {
						t.Errorf("the record arrived %d times; %d bytes remain reserved", n, w.s.reservedMemory())
					}
				})
			})
		}
	}
}

func TestPollWithoutMemoryIsRejectedAndSkipsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.produce(w.topics.create("t", 1), 0, "1")
		w.register("c", "g", earliest, "t")
		others := occupy(&w.s.memory, w.s.memory.limit)
		rep := w.poll("c")
		if rep.status != http.StatusTooManyRequests || rep.header.Get("Retry-After") == "" || !strings.Contains(rep.detail(), "read-memory-budget") {
			t.Errorf("%d %v %s", rep.status, rep.header, rep.body)
		}
		others.release()
		w.want(w.poll("c"), "t@0=1")
	})
}

func TestStalledReadersDoNotStarveOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, func(c *Config) { c.AnswerMemory = 8 << 20 })
		w.produce(w.topics.create("large", 1), 0, strings.Repeat("x", 200_000))
		w.produce(w.topics.create("small", 1), 0, "1")
		const large = "/v1/topic/large/partitions/0/records"
		var wg sync.WaitGroup
		defer wg.Wait()
		resume := make(chan struct{})
		defer close(resume)
		first := w.stall(&wg, "GET "+large, resume)
		time.Sleep(10 * stallTimeout)
		if first.ctx.Err() != nil {
			t.Error("a slow client was disconnected although memory was free")
		}
		for range 32 {
			w.stall(&wg, "GET "+large, resume)
		}
		if w.s.queuedForMemory() == 0 || w.s.reservedMemory() > w.s.memory.limit {
			t.Errorf("%d requests queued, %d bytes reserved", w.s.queuedForMemory(), w.s.reservedMemory())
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

func TestReservationCoversDecodingAndEncoding(t *testing.T) {
	for name, records := range map[string][]recordbatch.Record{
		"control characters": {{Key: make([]byte, 1000), Value: make([]byte, 300_000)}},
		"binary":             {{Value: bytes.Repeat([]byte{0xff}, 300_000)}},
		"empty records":      make([]recordbatch.Record, 5000),
		"headers":            {{Headers: slices.Repeat([]recordbatch.RecordHeader{{Key: "\xff", Value: []byte{0xff}}}, 5000)}},
	} {
		var builder recordbatch.Builder
		builder.Reset(0)
		for i := range records {
			builder.Append(&records[i])
		}
		batch := builder.Seal(nil)
		recordbatch.SetPosition(batch, 1<<62, 1<<30)
		header, err := recordbatch.ParseHeader(batch)
		if err != nil {
			t.Fatal(err)
		}
		mem := &reservation{budget: &memoryBudget{limit: 64 << 20}}
		work := &scratch{out: &buffer{mem: mem}}
		decoded, err := work.decode(&data.Chunk{Header: header, Bytes: batch})
		forDecoding := mem.held
		if err != nil || forDecoding < int64(records[0].Bytes()+len(records)) || !work.reserveRecords(decoded) {
			t.Fatalf("%s: %d bytes reserved for decoding: %v", name, forDecoding, err)
		}
		var body []byte
		for i := range decoded {
			body = appendRecordItem(body, strings.Repeat("t", 255), 1<<30, 1<<30, 1000, &decoded[i])
		}
		if reserved := mem.held - forDecoding; int64(cap(body)) > reserved {
			t.Errorf("%s: encoded into %d bytes, reserved %d", name, cap(body), reserved)
		}
	}
}
