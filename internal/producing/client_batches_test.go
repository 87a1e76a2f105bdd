package producing

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/recordjson"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/dedup"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// batchProducer is an endpoint whose clock stands where aBatch is made.
func batchProducer(t testing.TB) *testProducer {
	return newTestProducer(t, CoalescerConfig{Now: func() time.Time { return time.UnixMilli(fixture.BatchTime) }}, func(c *ProducerConfig) { c.MaxRequestBytes = 1 << 20 })
}

func (d *testProducer) batches(query string, body []byte, headers ...string) *httptest.ResponseRecorder {
	return d.do(fixture.Call{Query: query, Body: string(body), Headers: append([]string{"Content-Type: " + typeBatches, "Accept: application/json"}, headers...)})
}

// batchReceipt is one of an answer.
type batchReceipt struct {
	Topic                                  string
	Partition, Offset, Records, Generation int64
	Duplicate                              bool
}

func receiptsOf(t testing.TB, w *httptest.ResponseRecorder) []batchReceipt {
	t.Helper()
	var list []batchReceipt
	if err := json.Unmarshal(w.Body.Bytes(), &list); err != nil || w.Code != 200 {
		t.Fatalf("%d %s", w.Code, w.Body)
	}
	return list
}

// What a client sent is stored as it came but for offset and generation, and answered batch by batch.
func TestBatchesAreStoredAsTheyCame(t *testing.T) {
	d := batchProducer(t)
	packed := fixture.SealBatch(fixture.BatchTime, 7, 3, 100, slices.Repeat([]string{strings.Repeat("x", 50)}, 40)...)
	if h, _ := recordbatch.ParseHeader(packed); !h.Compressed() {
		t.Fatal("the batch is not compressed")
	}
	recordbatch.SetPosition(packed, 12345, 99) // means nothing
	plain := fixture.SealBatch(fixture.BatchTime, 7, 3, 140, "y")
	sent := slices.Concat(packed, plain)
	w := d.batches("?partition=4", sent)
	want := []batchReceipt{{"a", 4, 0, 40, 7, false}, {"a", 4, 40, 1, 7, false}}
	if got := receiptsOf(t, w); !slices.Equal(got, want) || w.Header().Get(headerDuplicate) != "" || w.Header().Get(headerLeader) != "0" {
		t.Errorf("%v, %v", got, w.Header())
	}
	stored := slices.Concat(d.store.Logs[fixture.TopicA.Log(4)]...)
	recordbatch.SetPosition(packed, 0, 7)
	recordbatch.SetPosition(plain, 40, 7)
	if !bytes.Equal(stored, slices.Concat(packed, plain)) {
		t.Error("other bytes are stored than were sent")
	}
	w = d.do(fixture.Call{Query: "?partition=4", Body: string(sent), Headers: []string{"Content-Type: " + typeBatches}})
	if w.Code != 200 || w.Body.String() != "OK" || w.Header().Get(headerDuplicate) != "true" {
		t.Errorf("the repetition: %d %s %v", w.Code, w.Body, w.Header())
	}
	if n := len(d.store.Records(t, fixture.TopicA.Log(4))); n != 41 {
		t.Errorf("%d records are stored, want 41", n)
	}
	fixture.Until(t, "nothing of the budget is held at rest", func() bool { return d.budget.Used() == 0 })
}

// F15.3: what is remembered exactly is answered as the first time, an older one is rejected, a gap is held and rejected.
func TestSequencesOfClients(t *testing.T) {
	d := batchProducer(t)
	d.cfg.ProduceTimeout = 50 * time.Millisecond
	send := func(epoch int16, seq int32, values ...string) *httptest.ResponseRecorder {
		return d.batches("?partition=0", fixture.SealBatch(fixture.BatchTime, 9, epoch, seq, values...))
	}
	expect := func(what string, w *httptest.ResponseRecorder, status int, reason string) {
		t.Helper()
		if w.Code != status || w.Header().Get("Skein-Reason") != reason || w.Header().Get(headerLeader) != "0" {
			t.Errorf("%s: %d %v %s", what, w.Code, w.Header(), w.Body)
		}
	}
	expect("any first sequence", send(0, 2147483646, "1", "2", "3"), 200, "")
	expect("wrapped", send(0, 1, "4"), 200, "")
	if r := receiptsOf(t, send(0, 2147483646, "1", "2", "3")); !r[0].Duplicate || r[0].Offset != 0 {
		t.Errorf("repeated: %v", r)
	}
	expect("gap", send(0, 3, "6"), 503, "sequence-gap")
	expect("older", send(0, 2147483000, "0"), 409, "stale-sequence")
	expect("cut otherwise", send(0, 2147483646, "1", "2"), 409, "stale-sequence")
	expect("next epoch", send(1, 55, "5"), 200, "")
	expect("epoch before", send(0, 2, "x"), 409, "stale-sequence")
	w := d.batches("?partition=0", slices.Concat(fixture.SealBatch(fixture.BatchTime, 9, 1, 55, "5"), fixture.SealBatch(fixture.BatchTime, 9, 1, 56, "6")))
	if r := receiptsOf(t, w); !r[0].Duplicate || r[0].Offset != 4 || r[1].Duplicate || r[1].Offset != 5 || w.Header().Get(headerDuplicate) != "" {
		t.Errorf("half repeated: %v, %v", r, w.Header())
	}
	if got := d.store.Values(t, fixture.TopicA)[0]; !slices.Equal(got, []string{"1", "2", "3", "4", "5", "6"}) {
		t.Errorf("stored %v", got)
	}
}

// A gap is held: what comes in time before it lets it pass.
func TestGapIsHeld(t *testing.T) {
	d := batchProducer(t)
	send := func(seq int32, value string) *httptest.ResponseRecorder {
		return d.batches("?partition=0", fixture.SealBatch(fixture.BatchTime, 9, 0, seq, value))
	}
	send(0, "0")
	held := make(chan *httptest.ResponseRecorder, 1)
	go func() { held <- send(2, "2") }()
	fixture.Until(t, "the gap is held", func() bool { return testutil.ToFloat64(d.metrics.retried) > 0 })
	send(1, "1")
	if r := receiptsOf(t, <-held); r[0].Offset != 2 || r[0].Duplicate {
		t.Errorf("%v", r)
	}
}

// An Idempotency-Key stands for batches as for other bodies.
func TestKeyOfBatches(t *testing.T) {
	d := batchProducer(t)
	body := slices.Concat([]byte(fixture.Batch(0, "x", "y")), []byte(fixture.Batch(0, "z")))
	first := receiptsOf(t, d.batches("?partition=3", body, "Idempotency-Key: k"))
	again := d.batches("?partition=3", body, "Idempotency-Key: k")
	if r := receiptsOf(t, again); r[0].Offset != first[0].Offset || r[1].Offset != first[1].Offset || again.Header().Get(headerDuplicate) != "true" {
		t.Errorf("%v, then %v", first, r)
	}
	for what, other := range map[string][]byte{"other value": []byte(fixture.Batch(0, "x", "Y")), "fewer records": []byte(fixture.Batch(0, "x"))} {
		if w := d.batches("?partition=3", other, "Idempotency-Key: k"); w.Code != 422 {
			t.Errorf("%s: %d %s", what, w.Code, w.Body)
		}
	}
	if r := receiptsOf(t, d.batches("?partition=3", body)); r[0].Duplicate {
		t.Errorf("without a key: %v", r)
	}
	if n := len(d.store.Records(t, fixture.TopicA.Log(3))); n != 6 {
		t.Errorf("%d records", n)
	}
}

func TestBatchesThatAreRejected(t *testing.T) {
	d := batchProducer(t)
	d.topics.Limit = 1000
	good := []byte(fixture.Batch(0, "x"))
	change := func(f func(b *recordbatch.Builder)) []byte {
		var b recordbatch.Builder
		b.Reset(fixture.BatchTime)
		f(&b)
		return b.Seal(nil)
	}
	one := func(r recordbatch.Record) []byte {
		return change(func(b *recordbatch.Builder) { b.Append(&r) })
	}
	flipped := slices.Clone(good)
	flipped[len(flipped)-1] ^= 1
	stamped := slices.Clone(good)
	recordbatch.SetAppendTime(stamped, fixture.BatchTime+1, 0)
	marked := change(func(b *recordbatch.Builder) { b.SetIdempotent(); b.Append(&recordbatch.Record{}) })
	for _, c := range []struct {
		name, query string
		body        []byte
		headers     []string
		status      int
		detail      string
	}{
		{"no partition", "", good, nil, 400, "requires the partition"},
		{"partition that is no number", "?partition=x", good, nil, 400, "must be a partition number"},
		{"partition that the topic has not", "?partition=12", good, nil, 400, "numbered 0 to 11"},
		{"expected offset", "?partition=0&expectedOffset=0", good, nil, 400, "expectedOffset: not supported with record batches"},
		{"no body", "?partition=0", nil, nil, 400, "empty"},
		{"cut short", "?partition=0", good[:len(good)-1], nil, 400, "truncated"},
		{"something behind", "?partition=0", append(slices.Clone(good), 0), nil, 400, "batch 1 of the body"},
		{"checksum", "?partition=0", flipped, nil, 400, "CRC"},
		{"rubbish", "?partition=0", bytes.Repeat([]byte("rubbish"), 20), nil, 400, "magic"},
		{"a flag of brokers", "?partition=0", marked, nil, 400, "attributes 0x4000"},
		{"hidden header", "?partition=0", one(recordbatch.Record{Headers: []recordbatch.RecordHeader{{Key: "__skein.idem"}}}), nil, 400, "reserved for the broker"},
		{"header name", "?partition=0", one(recordbatch.Record{Headers: []recordbatch.RecordHeader{{Key: "a\n"}}}), nil, 400, "control"},
		{"too many headers", "?partition=0", one(recordbatch.Record{Headers: slices.Repeat([]recordbatch.RecordHeader{{Key: "a"}}, 101)}), nil, 400, "limit of 100"},
		{"record too large", "?partition=0", one(recordbatch.Record{Value: make([]byte, 1001)}), nil, 413, "limit of 1000"},
		{"batch too large once unpacked", "?partition=0", change(func(b *recordbatch.Builder) {
			for range 1200 {
				b.Append(&recordbatch.Record{Value: make([]byte, 1000)})
			}
		}), nil, 413, "uncompressed"},
		{"base timestamp before the epoch", "?partition=0", fixture.SealBatch(-1, 0, 0, 0, "x"), nil, 400, "must be 0 to 9223372036854775"},
		{"base timestamp beyond that of records", "?partition=0", fixture.SealBatch(recordjson.MaxTimestamp+1, 0, 0, 0, "x"), nil, 400, "must be 0 to 9223372036854775"},
		{"timestamp beyond that of records", "?partition=0", one(recordbatch.Record{Timestamp: recordjson.MaxTimestamp + 1}), nil, 400, "must be 0 to 9223372036854775"},
		{"a stamp", "?partition=0", stamped, nil, 400, "attributes 0x2000"},
		{"producer of a broker", "?partition=0", fixture.SealBatch(fixture.BatchTime, 1<<62|5, 0, 0, "x"), nil, 400, "producer id"},
		{"producer of a key", "?partition=0", fixture.SealBatch(fixture.BatchTime, 1<<61|5, 0, 0, "x"), nil, 400, "producer id"},
		{"negative epoch", "?partition=0", fixture.SealBatch(fixture.BatchTime, 5, -1, 0, "x"), nil, 400, "epoch"},
		{"negative sequence", "?partition=0", fixture.SealBatch(fixture.BatchTime, 5, 0, -1, "x"), nil, 400, "sequence"},
		{"two producers", "?partition=0", slices.Concat([]byte(fixture.Batch(5, "x")), []byte(fixture.Batch(6, "x"))), nil, 400, "must match"},
		{"producer and key", "?partition=0", []byte(fixture.Batch(5, "x")), []string{"Idempotency-Key: k"}, 400, "Idempotency-Key"},
		{"partitionKey", "?partition=0&partitionKey=k", good, nil, 400, "partitionKey"},
		{"Skein-Header", "?partition=0", good, []string{"Skein-Header: a=b"}, 400, "Skein-Header"},
		{"too many batches", "?partition=0", bytes.Repeat(good, dedup.MaxInFlight+1), nil, 400, "more than 64"},
	} {
		w := d.batches(c.query, c.body, c.headers...)
		if w.Code != c.status || !strings.Contains(fixture.Detail(w), c.detail) {
			t.Errorf("%s: %d %s, want %d and %q", c.name, w.Code, w.Body, c.status, c.detail)
		}
	}
	if n := d.store.BatchCount(fixture.TopicA); n != 0 {
		t.Errorf("%d chunks are stored", n)
	}
	if w := d.batches("?partition=0", bytes.Repeat(good, dedup.MaxInFlight)); w.Code != 200 {
		t.Errorf("as many batches as are allowed: %d %s", w.Code, w.Body)
	}
	fixture.Until(t, "nothing of the budget is held at rest", func() bool { return d.budget.Used() == 0 })
}

// day is how far the clocks of some clients are off.
const day = 24 * time.Hour

// docs/internals/storage.md: the append time of a batch is that of the leader, whatever clock made it. Nothing else of it changes, and it is known
// again.
func TestAppendTimeOfBatches(t *testing.T) {
	now := time.UnixMilli(1_700_000_000_000)
	for name, off := range map[string]time.Duration{"a day behind": -day, "a day ahead": day, "a millisecond ahead": 1, "years behind": -4000 * day} {
		d := newTestProducer(t, CoalescerConfig{Now: func() time.Time { return now }}, nil)
		log := fixture.TopicA.Log(4)
		made := now.Add(off).UnixMilli()
		sent := fixture.SealBatch(made, 7, 3, 100, slices.Repeat([]string{strings.Repeat("x", 50)}, 40)...)
		receiptsOf(t, d.batches("?partition=4", sent))
		if r := receiptsOf(t, d.batches("?partition=4", sent)); !r[0].Duplicate || r[0].Offset != 0 {
			t.Errorf("%s: repeated: %v", name, r)
		}
		receiptsOf(t, d.batches("?partition=4", fixture.SealBatch(made, 0, 0, 0, "y", "z"), "Idempotency-Key: k"))
		if r := receiptsOf(t, d.batches("?partition=4", fixture.SealBatch(made, 0, 0, 0, "y", "z"), "Idempotency-Key: k")); !r[0].Duplicate || r[0].Offset != 40 {
			t.Errorf("%s: repeated with a key: %v", name, r)
		}
		if w := d.batches("?partition=4", fixture.SealBatch(made, 0, 0, 0, "y", "Z"), "Idempotency-Key: k"); w.Code != 422 {
			t.Errorf("%s: other batches with the key: %d %s", name, w.Code, w.Body)
		}
		batches := d.store.Logs[log]
		if len(batches) != 2 {
			t.Fatalf("%s: %d chunks are stored", name, len(batches))
		}
		for _, c := range batches {
			h, err := recordbatch.Check(c)
			if err != nil || h.AppendTime() != now.UnixMilli() || h.BaseTimestamp != made {
				t.Errorf("%s: %+v, %v", name, h, err)
			}
		}
		if !bytes.Equal(batches[0][recordbatch.HeaderSize:], sent[recordbatch.HeaderSize:]) {
			t.Errorf("%s: other records are stored than were sent", name)
		}
		for _, r := range d.store.Records(t, log) {
			if r.Timestamp != made {
				t.Errorf("%s: the timestamp of a record is %d, sent was %d", name, r.Timestamp, made)
			}
		}
	}
}

// Records of any form go to the partition that the request names; the key is stored.
func TestPartitionOfARequest(t *testing.T) {
	d := newTestProducer(t, CoalescerConfig{}, nil)
	for _, c := range []fixture.Call{
		{Query: "?partition=5&partitionKey=k", Body: "1"},
		{Query: "?partition=5", Body: "2\n3", Headers: []string{"Content-Type: application/x-ndjson"}},
		{Query: "?partition=5", Body: `{"key":"a","value":4}` + "\n" + `{"key":"b","value":5}`, Headers: []string{"Content-Type: application/vnd.skein.records+json"}},
		{Query: "?partition=5", Body: "6", Headers: []string{"Idempotency-Key: k"}},
		{Query: "?partition=5", Body: "6", Headers: []string{"Idempotency-Key: k"}},
	} {
		if w := d.do(c); w.Code != 200 || w.Header().Get(headerLeader) != "0" {
			t.Errorf("%s: %d %s %v", c.Query, w.Code, w.Body, w.Header())
		}
	}
	if w := d.do(fixture.Call{Query: "?partition=6", Body: "6", Headers: []string{"Idempotency-Key: k"}}); w.Code != 200 || w.Header().Get(headerDuplicate) != "" {
		t.Errorf("the same key in another partition: %d %s", w.Code, w.Body)
	}
	if w := d.do(fixture.Call{Query: "?partition=12", Body: "7"}); w.Code != 400 {
		t.Errorf("no such partition: %d", w.Code)
	}
	var keys []string
	for _, r := range d.store.Records(t, fixture.TopicA.Log(5)) {
		keys = append(keys, string(r.Key)+"="+string(r.Value))
	}
	if want := []string{"k=1", "=2", "=3", "a=4", "b=5", "=6"}; !slices.Equal(keys, want) {
		t.Errorf("stored %v, want %v", keys, want)
	}
}

// Clients send batches with sequences to any broker, again until they are answered, while frames and answers are lost,
// leaders change and a broker restarts: each batch is stored once, in order, where the answer says (F15).
func TestBatchesUnderFaults(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	for seed := range uint64(40) {
		if t.Failed() {
			return
		}
		synctest.Test(t, func(t *testing.T) { batchesUnderFaults(t, seed) })
	}
}

func batchesUnderFaults(t *testing.T, seed uint64) {
	w := newTestCluster(t, 3, seed)
	defer w.end()
	closes := w.overlapIf(seed%2 == 1)
	quiet := false
	w.appendFault = func(topology.Ordinal) appendFault {
		switch r := w.rng.IntN(40); {
		case quiet:
		case r == 0:
			return closes
		case r == 2:
			return appendUnable
		case r == 1 && seed%3 == 0:
			return appendInDoubt
		}
		return appendFine
	}
	w.forwardFault = func(from, to topology.Ordinal) forwardFault {
		if r := w.rng.IntN(20); !quiet && r < 6 {
			return forwardFault(r)
		}
		return forwardFine
	}
	var all sync.WaitGroup
	var mu sync.Mutex
	want := map[topology.Partition][]string{} // under mu: of each client, in the order of its partition
	for client := range int64(5) {
		all.Go(func() {
			p := topology.Partition(client)
			seq := int32(2147483647 - 30)
			for i := 0; i < 40; i++ {
				var body []byte
				var bases []int32
				var values []string
				for range 1 + w.intN(3) {
					v := []string{fmt.Sprint(i, "a"), fmt.Sprint(i, "b")}[:1+w.intN(2)]
					body = append(body, fixture.SealBatch(time.Now().UnixMilli(), client+1, 0, seq, v...)...)
					bases = append(bases, int32(len(values)))
					values = append(values, v...)
					seq = (seq + int32(len(v))) & math.MaxInt32
				}
				for try := 0; ; try++ {
					w.mu.Lock()
					n := w.nodes[w.rng.IntN(3)]
					w.mu.Unlock()
					rec := n.batches(fmt.Sprintf("?partition=%d", p), body)
					if rec.Code == 200 {
						mu.Lock()
						for j, r := range receiptsOf(t, rec) {
							if at := len(want[p]) + int(bases[j]); int(r.Offset) != at {
								t.Errorf("seed %d: partition %d, request %d: answered offset %d, want %d", seed, p, i, r.Offset, at)
							}
						}
						want[p] = append(want[p], values...)
						mu.Unlock()
						break
					}
					if rec.Code != 503 && rec.Code != 504 || try == 50 {
						t.Errorf("seed %d: partition %d: %d %s", seed, p, rec.Code, rec.Body)
						return
					}
					if rec.Header().Get("Skein-Reason") == reasonGap {
						t.Errorf("seed %d: partition %d: a gap without one: %s", seed, p, rec.Body)
					}
					time.Sleep(time.Duration(w.intN(300)) * time.Millisecond)
				}
				time.Sleep(time.Duration(w.intN(30)) * time.Millisecond)
			}
		})
	}
	if seed%4 == 1 {
		all.Go(func() {
			time.Sleep(700 * time.Millisecond)
			w.restart(1)
		})
	}
	all.Wait()
	w.mu.Lock()
	quiet = true
	w.mu.Unlock()
	time.Sleep(10 * time.Second) // late frames
	for p, list := range want {
		if got := w.values(fixture.TopicA.Log(p)); !slices.Equal(got, list) {
			t.Errorf("seed %d: partition %d holds %v, want %v", seed, p, got, list)
		}
	}
}

func (n *testBroker) batches(query string, body []byte) *httptest.ResponseRecorder {
	return n.post(query, "", string(body), "Content-Type: "+typeBatches)
}

// Ids of pipelines, of keys and of clients are never those of each other.
func TestProducerIDsAreApart(t *testing.T) {
	for range 1000 {
		if id := newSequencer().id; id <= dedup.MaxClientID || !dedup.IsBrokerID(id) || dedup.IsKeyID(id) {
			t.Fatalf("lane %x", id)
		}
	}
	for i := range 1000 {
		req := &request{in: &core.AppendRequest{IdempotencyKey: fmt.Sprint(i)}, batches: []clientBatch{{to: recordbatch.HeaderSize}}}
		sequenceByKey(req, make([]byte, recordbatch.HeaderSize))
		if id := req.batches[0].head.ProducerID; id <= dedup.MaxClientID || dedup.IsBrokerID(id) || !dedup.IsKeyID(id) {
			t.Fatalf("key %x", id)
		}
	}
	if !errors.Is(core.ErrSequenceGap, topology.ErrUnavailable) || !errors.Is(core.ErrStaleSequence, topology.ErrConflict) {
		t.Error("the errors of sequences have no status")
	}
}

// FuzzBatches: whatever the body, it is rejected for a reason of the client's, or each of its batches is stored as it came.
func FuzzBatches(f *testing.F) {
	f.Add([]byte(fixture.Batch(5, "x", "y")))
	f.Add([]byte(fixture.Batch(5, "x") + string(fixture.SealBatch(fixture.BatchTime, 5, 0, 1, "y"))))
	f.Add([]byte(fixture.Batch(0, strings.Repeat("x", 2000))))
	d := batchProducer(f)
	// The first batch waits for the producer state to load, which may outlast the short timeout.
	if w := d.batches("?partition=0", []byte(fixture.Batch(4, "warm-up"))); w.Code != 200 {
		f.Fatalf("%d %s", w.Code, w.Body)
	}
	d.cfg.ProduceTimeout = 5 * time.Millisecond // how long a gap is held
	f.Fuzz(func(t *testing.T, body []byte) {
		log := fixture.TopicA.Log(0)
		before := len(d.store.Logs[log])
		w := d.batches("?partition=0", body, "Content-Encoding: identity")
		stored := d.store.Logs[log][before:]
		if w.Code != 200 {
			if w.Code != 400 && w.Code != 413 && w.Code != 409 && w.Header().Get("Skein-Reason") != reasonGap || len(stored) > 0 && w.Code < 500 {
				t.Fatalf("%d %s, %d chunks stored", w.Code, w.Body, len(stored))
			}
			return
		}
		for _, r := range receiptsOf(t, w) {
			h, err := recordbatch.Check(body)
			if err != nil || int64(h.Records) != r.Records {
				t.Fatalf("answered %+v for %+v, %v", r, h, err)
			}
			if !r.Duplicate {
				recordbatch.SetPosition(body, topology.Offset(r.Offset), 7)
				if !bytes.Equal(stored[0], body[:h.Size()]) {
					t.Fatal("other bytes are stored than were sent")
				}
				stored = stored[1:]
			}
			body = body[h.Size():]
		}
		if len(body) > 0 || len(stored) > 0 {
			t.Fatalf("%d bytes and %d chunks are left", len(body), len(stored))
		}
	})
}
