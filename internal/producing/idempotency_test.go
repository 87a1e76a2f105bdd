package producing

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/producing/dedup"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// fakeClock is set by hand.
type fakeClock struct {
	mu sync.Mutex
	t  time.Time
}

func (c *fakeClock) now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.t
}

func (c *fakeClock) add(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.t = c.t.Add(d)
}

// idempotentProducer is an endpoint with idempotency over a store that may have been filled by an earlier one.
func idempotentProducer(t testing.TB, store *fixture.Store, clock *fakeClock, change func(*ProducerConfig)) *testProducer {
	t.Helper()
	return newTestProducer(t, CoalescerConfig{Replicator: fixture.Replicate(store), Now: clock.now, BatchBytes: 500}, change)
}

func newClock() *fakeClock { return &fakeClock{t: time.UnixMilli(1_000_000_000)} }

func TestIdempotencyKey(t *testing.T) { // docs/internals/producing.md
	store, clock := fixture.NewStore(), newClock()
	d := idempotentProducer(t, store, clock, nil)
	c := fixture.Call{Query: "?partitionKey=k", Headers: []string{"Idempotency-Key: one", "Accept: application/json", "Content-Type: application/x-ndjson"},
		Body: "1\n2\n\"" + strings.Repeat("x", 600) + "\"\n4\n"} // in three batches
	first := d.do(c)
	if first.Code != 200 || first.Header().Get(headerDuplicate) != "" {
		t.Fatalf("first: %d %v", first.Code, first.Header())
	}
	other := c
	other.Headers = slices.Clone(c.Headers)
	other.Headers[0] = "Idempotency-Key: two"
	if w := d.do(other); w.Code != 200 || w.Header().Get(headerDuplicate) != "" {
		t.Fatalf("another key: %d %v", w.Code, w.Header())
	}
	again := func(what string) {
		t.Helper()
		clock.add(time.Second)
		w := d.do(c)
		if w.Code != 200 || w.Body.String() != first.Body.String() || w.Header().Get(headerDuplicate) != "true" {
			t.Fatalf("%s: %d %v %s; want the first answer %s", what, w.Code, w.Header(), w.Body, first.Body)
		}
	}
	again("repeated")

	for name, change := range map[string]func(*fixture.Call){
		"body":          func(c *fixture.Call) { c.Body = "1\n2\n" },
		"header":        func(c *fixture.Call) { c.Headers = append(slices.Clone(c.Headers), "Skein-Header: a=b") },
		"content type":  func(c *fixture.Call) { c.Headers = []string{c.Headers[0], "Content-Type: text/plain"} },
		"timestamp":     func(c *fixture.Call) { c.Query += "&timestamp=5000" },
		"line feeds":    func(c *fixture.Call) { c.Body += "\n" },
		"another topic": nil,
	} {
		changed := c
		if change == nil {
			changed.Path = "/v1/topic/b/messages" // another log: nothing to do with the first
			if w := d.do(changed); w.Code != 200 || w.Header().Get(headerDuplicate) != "" {
				t.Errorf("%s: %d", name, w.Code)
			}
			continue
		}
		change(&changed)
		if w := d.do(changed); w.Code != 422 || fixture.Detail(w) != core.ErrKeyReused.Error() {
			t.Errorf("the same key with another %s: %d %s", name, w.Code, fixture.Detail(w))
		}
	}
	records := len(d.store.Records(t, fixture.TopicA.Log(fixture.TopicA.PartitionOf(token.OfString("k")))))
	if records != 8 {
		t.Errorf("%d records stored, want 8", records)
	}
	// The next run reads the keys from the log.
	d.testCoalescer.stop()
	d = idempotentProducer(t, store, clock, nil)
	again("after a restart")
	changed := c
	changed.Body = "1\n"
	if w := d.do(changed); w.Code != 422 {
		t.Errorf("after a restart, another body: %d", w.Code)
	}
	// Keys are forgotten after the window.
	clock.add(10 * time.Minute)
	if w := d.do(c); w.Code != 200 || w.Header().Get(headerDuplicate) != "" {
		t.Errorf("after the window: %d %v", w.Code, w.Header())
	}
}

func TestIdempotencyHeadersAreHidden(t *testing.T) {
	store := fixture.NewStore()
	d := idempotentProducer(t, store, newClock(), nil)
	if w := d.do(fixture.Call{Query: "?partitionKey=k", Headers: []string{"Idempotency-Key: x", "Skein-Header: a=1"}, Body: "v"}); w.Code != 200 {
		t.Fatal(w.Code)
	}
	log := fixture.TopicA.Log(fixture.TopicA.PartitionOf(token.OfString("k")))
	r := store.Records(t, log)[0]
	var names []string
	for h := range r.VisibleHeaders() {
		names = append(names, h.Key)
	}
	if !slices.Equal(names, []string{"a"}) || len(r.Headers) != 2 {
		t.Errorf("visible headers %v of %v", names, r.Headers)
	}
	if h, _ := recordbatch.ParseHeader(store.Logs[log][0]); !h.Idempotent() {
		t.Error("the chunk is not marked: a reader would pass it over")
	}
}

func TestIdempotencyWithoutKeyGoesByIdempotencyKey(t *testing.T) {
	store := fixture.NewStore()
	d := idempotentProducer(t, store, newClock(), nil)
	for i := range 5 {
		w := d.do(fixture.Call{Headers: []string{"Idempotency-Key: same"}, Body: "v"})
		if w.Code != 200 || (w.Header().Get(headerDuplicate) == "true") != (i > 0) {
			t.Fatalf("%d: %d %v", i, w.Code, w.Header())
		}
	}
	if got := store.Values(t, fixture.TopicA); len(got) != 1 || len(got[fixture.TopicA.PartitionOf(token.OfString("same"))]) != 1 {
		t.Errorf("stored %v", got)
	}
}

// Of requests with one key that come at once, one is written; the others wait for it.
func TestIdempotencyAtOnce(t *testing.T) {
	store, g := fixture.NewStore(), fixture.NewGate(t)
	store.Before = g.Before
	d := idempotentProducer(t, store, newClock(), nil)
	c := fixture.Call{Query: "?partitionKey=k", Headers: []string{"Idempotency-Key: x", "Accept: application/json"}, Body: "v"}
	type result struct {
		body      string
		duplicate bool
	}
	results := make(chan result, 10)
	for range cap(results) {
		go func() {
			w := d.do(c)
			results <- result{w.Body.String(), w.Header().Get(headerDuplicate) == "true"}
		}()
	}
	<-g.Entered
	changed := c
	changed.Body = "other"
	if w := d.do(changed); w.Code != 422 {
		t.Errorf("another body while the first is on its way: %d", w.Code)
	}
	close(g.Open)
	duplicates := 0
	first := ""
	for range cap(results) {
		r := <-results
		if r.duplicate {
			duplicates++
		}
		if first == "" {
			first = r.body
		}
		if r.body != first {
			t.Errorf("answered %s and %s", first, r.body)
		}
	}
	if duplicates != cap(results)-1 {
		t.Errorf("%d duplicates, want %d", duplicates, cap(results)-1)
	}
}

func TestIdempotencyAfterFailures(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	store, clock := fixture.NewStore(), newClock()
	d := idempotentProducer(t, store, clock, nil)
	c := fixture.Call{Query: "?partitionKey=k", Headers: []string{"Idempotency-Key: x"}, Body: "v"}
	var fail error
	store.Fail = func(*data.Append) error { return fail }
	want := func(what string, status int, duplicate bool, stored int) {
		t.Helper()
		w := d.do(c)
		got := len(store.Values(t, fixture.TopicA)[fixture.TopicA.PartitionOf(token.OfString("k"))])
		if w.Code != status || (w.Header().Get(headerDuplicate) == "true") != duplicate || got != stored {
			t.Fatalf("%s: %d, duplicate %q, %d stored", what, w.Code, w.Header().Get(headerDuplicate), got)
		}
	}
	fail = topology.ErrDiskFull
	want("not written", 507, false, 0)
	fail = topology.ErrOutcomeUnknown // the fake store has it all the same
	want("unknown", 504, false, 1)
	fail = nil
	want("after an unknown outcome the log knows", 200, true, 1)
	fail = topology.ErrUnavailable
	want("repeated although the log cannot be written", 200, true, 1)

	store.ReadErr = errors.New("broken")
	d = idempotentProducer(t, store, newClock(), nil) // a restart drops the keys in memory
	want("the keys cannot be read", 503, false, 1)
	store.ReadErr, fail = nil, nil
	want("and then they can", 200, true, 1)
}

// A request of which one partition failed is completed by its repetition; no record is stored twice.
func TestIdempotencySeveralPartitions(t *testing.T) {
	store, clock := fixture.NewStore(), newClock()
	d := idempotentProducer(t, store, clock, nil)
	bad := fixture.TopicA.PartitionOf(token.OfString("k4"))
	failing := true
	store.Fail = func(a *data.Append) error {
		if failing && a.Log.Partition == bad {
			return topology.ErrDiskFull
		}
		return nil
	}
	var body strings.Builder
	for i := range 30 {
		if i%7 == 0 {
			fmt.Fprintf(&body, "{\"value\":%d}\n", i)
		} else {
			fmt.Fprintf(&body, "{\"key\":\"k%d\",\"value\":%d,\"timestamp\":%d}\n", i%9, i, i)
		}
	}
	c := fixture.Call{Headers: []string{"Idempotency-Key: x", "Content-Type: " + typeRecords, "Accept: application/json"}, Body: body.String()}
	if w := d.do(c); w.Code != 504 {
		t.Fatalf("one partition fails: %d %s", w.Code, w.Body)
	}
	failing = false
	clock.add(time.Second)
	second := d.do(c)
	if second.Code != 200 || second.Header().Get(headerDuplicate) != "true" {
		t.Fatalf("repeated: %d %v", second.Code, second.Header())
	}
	clock.add(time.Second)
	third := d.do(c)
	if third.Code != 200 || third.Body.String() != second.Body.String() {
		t.Errorf("the third answer differs:\n%s%s", third.Body, second.Body)
	}
	n := 0
	for _, v := range store.Values(t, fixture.TopicA) {
		n += len(v)
	}
	if n != 30 {
		t.Errorf("%d records stored, want 30", n)
	}
	var receipts []struct {
		Partition topology.Partition
		Offset    int
		Timestamp int64
	}
	if err := json.Unmarshal(second.Body.Bytes(), &receipts); err != nil {
		t.Fatal(err)
	}
	for i, r := range receipts {
		rec := store.Records(t, fixture.TopicA.Log(r.Partition))[r.Offset]
		if string(rec.Value) != fmt.Sprint(i) || rec.Timestamp != r.Timestamp {
			t.Errorf("receipt %d names %q@%d", i, rec.Value, rec.Timestamp)
		}
	}
}

func TestIdempotencyBounds(t *testing.T) {
	store, clock := fixture.NewStore(), newClock()
	const limit = 10 // each partition and owner takes two of these
	d := idempotentProducer(t, store, clock, func(cfg *ProducerConfig) { cfg.Idempotency.MemoryBytes = limit * 80 })
	idem := d.producer.keys
	do := func(partitionKey, key string) bool {
		t.Helper()
		clock.add(time.Millisecond)
		w := d.do(fixture.Call{Query: "?partitionKey=" + partitionKey, Headers: []string{"Idempotency-Key: " + key}, Body: "v"})
		if w.Code != 200 {
			t.Fatalf("%d %s", w.Code, w.Body)
		}
		return w.Header().Get(headerDuplicate) == "true"
	}
	do("k", "receipt-7")
	for i := range 7 {
		do("k", fmt.Sprint("skein-", i))
	}
	if keys, _ := idem.Len(); keys != 6 {
		t.Errorf("%d keys held, want 6", keys)
	}
	if do("k", "skein-0") {
		t.Error("the oldest generated key is remembered beyond the bound")
	}
	if !do("k", "skein-6") || !do("k", "skein-4") || !do("k", "receipt-7") {
		t.Error("a key within the bound is forgotten")
	}
	// Old ones go by themselves.
	clock.add(time.Hour)
	idem.Sweep()
	if keys, logs := idem.Len(); keys != 0 || logs != 0 {
		t.Errorf("%d keys in %d tables after an hour", keys, logs)
	}
}

func TestIdempotencyLoadsOnlyWhatEarlierRunsWrote(t *testing.T) {
	store, clock := fixture.NewStore(), newClock()
	d := idempotentProducer(t, store, clock, nil)
	clock.add(2 * dedup.ClockSlack)
	for i := range 50 {
		d.do(fixture.Call{Query: "?partitionKey=k", Body: fmt.Sprint(i)})
	}
	if w := d.do(fixture.Call{Query: "?partitionKey=k", Headers: []string{"Idempotency-Key: x"}, Body: "v"}); w.Code != 200 {
		t.Fatal(w.Code)
	}
	if store.Reads != 0 {
		t.Errorf("%d reads of chunks that this run wrote without keys", store.Reads)
	}
}

// A request that is rejected after a part of it was claimed leaves no trace: the key can be used in that partition.
func TestIdempotencyRejectedRequestsClaimNothing(t *testing.T) {
	store, clock := fixture.NewStore(), newClock()
	d := idempotentProducer(t, store, clock, nil)
	a, b := fixture.KeyOf(t, fixture.TopicA, 3), fixture.KeyOf(t, fixture.TopicA, 9)
	line := func(key string) string { return fmt.Sprintf("{\"key\":%q,\"value\":1}\n", key) }
	c := fixture.Call{Headers: []string{"Idempotency-Key: x", "Content-Type: " + typeRecords}}
	do := func(what, body string, status int) {
		t.Helper()
		c.Body = body
		if w := d.do(c); w.Code != status {
			t.Fatalf("%s: %d %s", what, w.Code, w.Body)
		}
	}
	do("one partition", line(b), 200)
	do("another request with that key, new in one partition and not in the other", line(a)+line(b), 422)
	if got := store.Values(t, fixture.TopicA); len(got) != 1 {
		t.Errorf("stored %v", got)
	}
	do("the partition where it was new", line(a), 200)
	d.testCoalescer.stop()
	c.Headers[0] = "Idempotency-Key: y"
	for range 2 { // the second does not wait for the first
		do("shutting down", line(a)+line(b), 503)
	}
}

// slowLoadingProducer has started again over records with the keys 0 to 4, and gives nobody the time that it takes to read them.
func slowLoadingProducer(t *testing.T) (*testProducer, *fixture.Store) {
	store, clock := fixture.NewStore(), newClock()
	d := idempotentProducer(t, store, clock, nil)
	for i := range 5 {
		d.do(fixture.Call{Query: "?partitionKey=k", Headers: []string{fmt.Sprint("Idempotency-Key: ", i)}, Body: "v"})
	}
	d.testCoalescer.stop()
	d = idempotentProducer(t, store, clock, func(cfg *ProducerConfig) { cfg.Idempotency.LoadWait = time.Millisecond })
	store.ReadDelay, d.cfg.ProduceTimeout = 2*time.Millisecond, time.Nanosecond
	return d, store
}

func TestIdempotencyLoadIsBounded(t *testing.T) {
	d, _ := slowLoadingProducer(t)
	c := fixture.Call{Query: "?partitionKey=k", Headers: []string{"Idempotency-Key: 2"}, Body: "v"}
	if w := d.do(c); w.Code != 503 || w.Header().Get("Retry-After") == "" || !strings.Contains(fixture.Detail(w), "are being read") {
		t.Errorf("keys that cannot be read in time: %d %s", w.Code, fixture.Detail(w))
	}
	d.cfg.ProduceTimeout = time.Minute
	if w := d.do(c); w.Code != 200 || w.Header().Get(headerDuplicate) != "true" {
		t.Errorf("when they can: %d %s", w.Code, w.Body)
	}
}

// Retention removes the beginning of what is being read, while requests wait for that: it goes on with what is left, and the partition
// takes requests with a key again.
func TestIdempotencyLoadGoesOnBehindRetention(t *testing.T) {
	d, store := slowLoadingProducer(t)
	c := fixture.Call{Query: "?partitionKey=k", Headers: []string{"Idempotency-Key: 4"}, Body: "v"}
	if w := d.do(c); w.Code != 503 {
		t.Fatalf("keys that cannot be read in time: %d %s", w.Code, fixture.Detail(w))
	}
	store.Mu.Lock()
	store.Start = 3
	store.Mu.Unlock()
	d.cfg.ProduceTimeout = time.Minute
	if w := d.do(c); w.Code != 200 || w.Header().Get(headerDuplicate) != "true" {
		t.Errorf("one that is still there: %d %s", w.Code, w.Body)
	}
	c.Headers[0] = "Idempotency-Key: 5"
	if w := d.do(c); w.Code != 200 || w.Header().Get(headerDuplicate) != "" {
		t.Errorf("a new one: %d %s", w.Code, w.Body)
	}
}
