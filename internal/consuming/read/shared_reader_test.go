package read

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// client is the connection of a stream. Its writes block while it is stalled.
type client struct {
	ctx context.Context

	mu      sync.Mutex
	text    strings.Builder
	resumed chan struct{} // nil unless it is stalled
	err     error         // of every write
}

func (*client) Header() http.Header { return http.Header{} }

func (*client) WriteHeader(int) {}

func (c *client) Write(p []byte) (int, error) {
	if resumed := c.resumed; resumed != nil {
		select {
		case <-resumed:
		case <-c.ctx.Done():
			return 0, c.ctx.Err()
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return 0, c.err
	}
	return c.text.Write(p)
}

var offsetField = regexp.MustCompile(`"offset":(\d+)`)

// offsets returns those of the records that c has received, separated by spaces.
func (c *client) offsets() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var list []string
	for _, match := range offsetField.FindAllStringSubmatch(c.text.String(), -1) {
		list = append(list, match[1])
	}
	return strings.Join(list, " ")
}

// openKeys opens streams for the keys 0 to n-1.
func (w *testBroker) openKeys(n int) []*client {
	keys := make([]int, n)
	for i := range keys {
		keys[i] = i
	}
	return w.open(keys)
}

// open opens a stream of "activity" for each key, and waits until they share a reader.
func (w *testBroker) open(keys []int) (clients []*client) {
	var running sync.WaitGroup
	w.t.Cleanup(running.Wait)
	for _, key := range keys {
		c := &client{ctx: w.t.Context()}
		request := httptest.NewRequestWithContext(c.ctx, "GET", fmt.Sprint("/v1/topic/activity/stream?key=", key), nil)
		running.Go(func() { w.h.ServeHTTP(c, request) })
		clients = append(clients, c)
	}
	settle()
	return clients
}

func (w *testBroker) onlyShared() *sharedReader { return slices.Collect(maps.Values(w.s.shared))[0] }

// settle lets every stream that has caught up join its shared reader.
func settle() {
	time.Sleep(2 * StreamCheckInterval)
	synctest.Wait()
}

func (r *testCluster) produceKey(log topology.LogID, key, size int) {
	r.logs.Add(log, recordbatch.Record{Key: fmt.Append(nil, key), Value: []byte(strings.Repeat("x", size))})
	settle()
}

func TestRecordCrossesTheNetworkOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		r.leaders = [3]topology.Ordinal{1, 1, 1}
		topic := r.topics.Create("activity", 1)
		w := r.brokers[0]
		clients := w.openKeys(200)

		before := w.forwarded.Load()
		r.produceKey(topic.Log(0), 7, 10)
		if n := w.forwarded.Load() - before; n != 1 {
			t.Errorf("a record caused %d requests to its leader, want 1", n)
		}
		for key, c := range clients {
			want := map[int]string{7: "0"}[key]
			if got := c.offsets(); got != want {
				t.Errorf("the stream of key %d got the offsets %q, want %q", key, got, want)
			}
		}
	})
}

func TestStalledClientsDelayNoOtherReaderOfTheirKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestBroker(t)
		log := new(w.topics.Create("activity", 1)).Log(0)
		clients := w.open(slices.Repeat([]int{0}, 100))
		fast, stalled := clients[:20], clients[20:]
		resumed := make(chan struct{})
		for _, c := range stalled {
			c.resumed = resumed
		}
		expect := func(clients []*client, want string) {
			t.Helper()
			synctest.Wait() // no time passes
			for _, c := range clients {
				if got := c.offsets(); got != want {
					t.Fatalf("a stream got the offsets %q, want %q", got, want)
				}
			}
		}
		for _, want := range []string{"0", "0 1", "0 1 2"} {
			w.logs.Add(log, recordbatch.Record{Key: []byte("0")})
			expect(fast, want)
		}
		close(resumed)
		expect(clients, "0 1 2")
	})
}

func TestFailedWriteEndsAJoinedStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestBroker(t)
		log := new(w.topics.Create("activity", 1)).Log(0)
		broken := w.openKeys(sharingWeight + 1)[0]
		broken.err = io.ErrClosedPipe
		w.produceKey(log, 0, 10)
		if open, queued := w.s.streams.Used(), w.s.queued.Used(); open != sharingWeight || queued != 0 {
			t.Errorf("%d streams are open, and their queues hold %d bytes", open, queued)
		}
	})
}

// A reader can be stopped and replaced before its goroutine has run. The stream that stops it waits for it.
func TestOvertakenReaderStopsWhileItsSuccessorRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestBroker(t)
		log := new(w.topics.Create("activity", 1)).Log(0)
		clients := w.openKeys(sharingWeight)

		stop := start(t.Context(), func(ctx context.Context) { w.onlyShared().run(ctx, nil) })
		synctest.Wait()
		stop()

		w.produceKey(log, 0, 10)
		if got := clients[0].offsets(); got != "0" {
			t.Errorf("the stream got the offsets %q, want 0", got)
		}
	})
}

func TestFullPoolOfQueuesLosesNoRecord(t *testing.T) {
	const poolBytes = 100 << 10
	synctest.Test(t, func(t *testing.T) {
		w := newTestBroker(t)
		w.s.queued = fair.NewPool("test", poolBytes)
		topic := w.topics.Create("activity", 1)
		log := topic.Log(0)
		clients := w.openKeys(sharingWeight)
		stalled, fast := clients[0], clients[1]

		stalled.resumed = make(chan struct{})
		for range 3 {
			w.produceKey(log, 0, poolBytes/4)
		}
		w.produceKey(log, 1, poolBytes/4)
		if used := w.s.queued.Used(); used > poolBytes/3 {
			t.Errorf("queues hold %d bytes; want only the record that the stalled stream is writing", used)
		}
		w.produceKey(log, 1, 2*poolBytes)
		w.produceKey(log, 1, 10)
		if got := fast.offsets(); got != "3 4 5" {
			t.Errorf("beside a stalled stream, another got the offsets %q", got)
		}

		close(stalled.resumed)
		w.produceKey(log, 0, 10)
		if got := stalled.offsets(); got != "0 1 2 6" {
			t.Errorf("the stalled stream got the offsets %q", got)
		}
		if used := w.s.queued.Used(); used != 0 {
			t.Errorf("empty queues hold %d bytes", used)
		}
	})
}

func TestLaggingSharedReaderDelaysNoStream(t *testing.T) {
	for _, streams := range []int{sharingWeight, crowdWeight} {
		t.Run(fmt.Sprint(streams), func(t *testing.T) { testLaggingSharedReader(t, streams) })
	}
}

func testLaggingSharedReader(t *testing.T, streams int) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		r.leaders = [3]topology.Ordinal{1, 1, 1}
		log := new(r.topics.Create("activity", 1)).Log(0)
		w := r.brokers[0]
		w.latency = 200 * time.Millisecond
		w.s.streams = fair.NewPool("test", 10*maxLaggingWeight)
		if err := w.s.streams.Reserve("the readers of other topics", maxLaggingWeight); err != nil {
			t.Fatal(err)
		}
		clients := w.openKeys(streams)
		settle()

		other := recordbatch.Record{Key: []byte("other"), Value: make([]byte, StreamBatch/6)} // JSON takes six times that
		for i := range 200 {
			r.logs.Add(log, other, recordbatch.Record{Key: []byte("0")})
			time.Sleep(w.latency / 2)
			isAfterFallback := i >= 50
			if received := len(strings.Fields(clients[0].offsets())); isAfterFallback && received < i-5 {
				t.Fatalf("the stream has %d of %d records", received, i+1)
			}
		}

		time.Sleep(pauseTime + 3*lagInterval)
		settle()
		if n := len(w.onlyShared().audiences.members); n != streams {
			t.Errorf("the shared reader has %d subscribers after the load has ended", n)
		}
	})
}

func TestOnlyACrowdSharesABusyTopicThatItDoesNotWant(t *testing.T) {
	for _, c := range []struct {
		name     string
		streams  int
		key      string
		interval time.Duration // between records of StreamBatch bytes
		isShared bool
	}{
		{"a few streams", sharingWeight, "other", 0, false},
		{"a crowd", crowdWeight, "other", 0, true},
		{"wanted records", sharingWeight, "0", 0, true},
		{"a slower topic", sharingWeight, "other", lagInterval / 2, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newTestCluster(t)
				r.leaders = [3]topology.Ordinal{1, 1, 1}
				log := new(r.topics.Create("activity", 1)).Log(0)
				w := r.brokers[0]
				clients := w.openKeys(c.streams)
				for range 12 {
					r.logs.Add(log, recordbatch.Record{Key: []byte(c.key), Value: []byte(strings.Repeat("x", StreamBatch))})
					time.Sleep(c.interval)
					synctest.Wait()
				}
				if isShared := len(w.onlyShared().audiences.members) > 0; isShared != c.isShared {
					t.Errorf("the streams share a reader: %v, want %v", isShared, c.isShared)
				}
				r.produceKey(log, 1, 10)
				if got := clients[1].offsets(); got != "12" {
					t.Errorf("a stream got the offsets %q", got)
				}
			})
		})
	}
}

func TestSharedReaderPausesForStalledStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t)
		r.leaders = [3]topology.Ordinal{1, 1, 1}
		log := new(r.topics.Create("activity", 1)).Log(0)
		w := r.brokers[0]
		stalled := w.openKeys(sharingWeight)[0]
		stalled.resumed = make(chan struct{})

		const records = 30
		shared := w.onlyShared()
		for range records {
			r.logs.Add(log, recordbatch.Record{Key: []byte("0"), Value: []byte(strings.Repeat("x", StreamBatch))})
			synctest.Wait()
		}
		if read := shared.readBytes.Load(); read > 3*maxQueued {
			t.Errorf("the shared reader read %d bytes for too few streams", read)
		}

		close(stalled.resumed)
		time.Sleep(pauseTime)
		settle()
		if n := len(strings.Fields(stalled.offsets())); n != records || len(shared.audiences.members) != sharingWeight {
			t.Errorf("afterwards the stream has %d of %d records, and the shared reader %d subscribers", n, records, len(shared.audiences.members))
		}
	})
}

func TestAdvanceOfAFormerSourceRepeatsNoRecord(t *testing.T) {
	r := &partitionReader{id: core.StreamPosition{Partitions: position{{Next: 15}}}}
	r.Moved(core.Event{Kind: core.EventAdvance, Offset: 10})
	if r.Take(core.Event{Kind: core.EventRecord, Offset: 12}) {
		t.Error("a record below the position was taken again")
	}
}

// slowQuorum takes a second to return the start that a log had when the query began.
type slowQuorum struct {
	*testBroker
	start, queries atomic.Int64
}

func (q *slowQuorum) LogStart(context.Context, topology.LogID, token.Token) (topology.Offset, error) {
	q.queries.Add(1)
	start := q.start.Load()
	time.Sleep(time.Second)
	return topology.Offset(start), nil
}

func TestResumingStreamsShareOnlyLaterQueries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		quorum := &slowQuorum{}
		r := newTestCluster(t, func(c *testConfig) { c.Quorum = quorum })
		r.leaders = [3]topology.Ordinal{1, 1, 1}
		topic := r.topics.Create("activity", 1)
		r.produce(topic, 0, "0", "1")
		results := make([]error, 50)
		var resuming sync.WaitGroup
		for i := range results {
			resuming.Go(func() { results[i] = r.brokers[0].s.checkResumed(t.Context(), &topic, position{{Next: 0}}) })
			synctest.Wait()
			quorum.start.Store(1) // a deletion is acknowledged after the first query began
		}
		resuming.Wait()
		if results[0] != nil || slices.Contains(results[1:], nil) {
			t.Errorf("only the stream that came before the deletion may resume; got %v", results)
		}
		if n := quorum.queries.Load(); n > 3 {
			t.Errorf("%d streams made %d queries", len(results), n)
		}
	})
}
