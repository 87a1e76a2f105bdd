package producing

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/fixture"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// post sends a request to the HTTP endpoint of a broker.
func (n *testBroker) post(query, key, body string, headers ...string) *httptest.ResponseRecorder {
	r := httpd.NewRouter()
	handlerOf(n.producer).Register(r)
	hr := httptest.NewRequest(http.MethodPost, "/v1/topic/a/messages"+query, strings.NewReader(body))
	if key != "" {
		hr.Header.Set("Idempotency-Key", key)
	}
	hr.Header.Set("Accept", "application/json")
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		hr.Header.Set(name, value)
	}
	w := httptest.NewRecorder()
	r.ServeHTTP(w, hr)
	return w
}

// An idempotency key is known at the leader of its partition, whichever broker the request and its repetition come to, and
// whoever leads by then (docs/internals/producing.md).
func TestKeysAtAnyBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		p := w.led(1)
		query := "?partitionKey=" + fixture.KeyOf(t, fixture.TopicA, p)
		first := w.nodes[0].post(query, "key", "x")
		if first.Code != 200 || first.Header().Get(headerDuplicate) != "" {
			t.Fatalf("%d %s", first.Code, first.Body)
		}
		check := func(what string) {
			t.Helper()
			for i, n := range w.nodes {
				time.Sleep(time.Second) // timestamps would differ
				again := n.post(query, "key", "x")
				if again.Code != 200 || again.Header().Get(headerDuplicate) != "true" || again.Body.String() != first.Body.String() {
					t.Errorf("%s, broker %d: %d %s, duplicate %q; the first was %s", what, i, again.Code, again.Body, again.Header().Get(headerDuplicate), first.Body)
				}
				if other := n.post(query, "key", "y"); other.Code != 422 {
					t.Errorf("%s, broker %d: another body: %d %s", what, i, other.Code, other.Body)
				}
			}
		}
		check("same leader")
		w.open(w.find(fixture.TopicA.PartitionToken(p)), 2)
		check("next leader")
		w.restart(2)
		time.Sleep(5 * time.Second)
		check("after a restart")
		if got := w.values(fixture.TopicA.Log(p)); !slices.Equal(got, []string{"x"}) {
			t.Errorf("stored %v", got)
		}
	})
}

// A request with records for ranges of several leaders is one request still: each part is written once.
func TestKeyOverSeveralLeaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		var body strings.Builder
		for i := range 30 {
			fmt.Fprintf(&body, "{\"key\":\"k%d\",\"value\":%d,\"headers\":{\"h\":\"%d\"}}\n", i, i, i)
		}
		first := w.nodes[0].post("", "key", body.String(), "Content-Type: "+typeRecords)
		if first.Code != 200 || first.Header().Get(headerDuplicate) != "" {
			t.Fatalf("%d %s", first.Code, first.Body)
		}
		again := w.nodes[2].post("", "key", body.String(), "Content-Type: "+typeRecords)
		if again.Code != 200 || again.Header().Get(headerDuplicate) != "true" || again.Body.String() != first.Body.String() {
			t.Errorf("%d %s, the first was %s", again.Code, again.Body, first.Body)
		}
		n := 0
		for p := range topology.Partition(12) {
			n += len(w.values(fixture.TopicA.Log(p)))
		}
		if n != 30 {
			t.Errorf("%d records stored, want 30", n)
		}
	})
}

// While frames and answers are lost and leaders change, a client that repeats what was not acknowledged gets each request
// stored once.
func TestKeysUnderFaults(t *testing.T) {
	for seed := range uint64(15) {
		synctest.Test(t, func(t *testing.T) {
			w := newTestCluster(t, 3, seed)
			defer w.end()
			closes := w.overlapIf(seed%2 == 1)
			w.appendFault = func(topology.Ordinal) appendFault {
				if w.rng.IntN(40) == 0 {
					return closes
				}
				return appendFine
			}
			w.forwardFault = func(_, _ topology.Ordinal) forwardFault {
				if r := w.rng.IntN(20); r < 4 {
					return forwardFault(r)
				}
				return forwardFine
			}
			var all sync.WaitGroup
			for client := range 4 {
				all.Go(func() {
					for i := range 25 {
						value := fmt.Sprintf("%d/%d", client, i)
						for try := 0; ; try++ {
							a := w.nodes[(client+i+try)%3].post(fmt.Sprint("?partitionKey=k", i), value, value)
							if a.Code == 200 {
								break
							}
							if a.Code != 503 && a.Code != 504 || try == 20 {
								t.Errorf("seed %d: %s: %d %s", seed, value, a.Code, a.Body)
								break
							}
							time.Sleep(time.Duration(w.intN(300)) * time.Millisecond)
						}
					}
				})
			}
			all.Wait()
			seen := map[string]int{}
			for p := range topology.Partition(12) {
				for _, v := range w.values(fixture.TopicA.Log(p)) {
					seen[v]++
				}
			}
			for client := range 4 {
				for i := range 25 {
					if v := fmt.Sprintf("%d/%d", client, i); seen[v] != 1 {
						t.Errorf("seed %d: %s is stored %d times", seed, v, seen[v])
					}
				}
			}
		})
	}
}

// A key is held while its range is between generations, for the produce timeout.
func TestKeyIsHeld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		p := w.led(1)
		query := "?partitionKey=" + fixture.KeyOf(t, fixture.TopicA, p)
		i := w.find(fixture.TopicA.PartitionToken(p))
		w.seal(i)
		began := time.Now()
		if a := w.nodes[0].post(query, "key", "x"); a.Code != 503 || time.Since(began) != 4*time.Second {
			t.Errorf("%d %s after %s", a.Code, a.Body, time.Since(began))
		}
		time.AfterFunc(50*time.Millisecond, func() { w.open(i, 2) })
		began = time.Now()
		if a := w.nodes[0].post(query, "key", "x"); a.Code != 200 || time.Since(began) > 100*time.Millisecond {
			t.Errorf("%d %s after %s", a.Code, a.Body, time.Since(began))
		}
		w.forwardFault = func(_, _ topology.Ordinal) forwardFault { return forwardLost }
		if a := w.nodes[0].post(query, "other", "x"); a.Code != 504 || !strings.Contains(a.Body.String(), "outcome unknown") {
			t.Errorf("answers lost: %d %s", a.Code, a.Body)
		}
		w.forwardFault = nil
		if err := w.nodes[0].co.Receive([]byte{frameIdempotent, 1, 2}, func(a []byte) {
			if _, code := decodeResultAt(a, 0, 1); code != codeInvalid {
				t.Errorf("malformed: code %d", code)
			}
		}); err != nil {
			t.Error(err)
		}
	})
}

// The records of a request with an idempotency key go into one batch of each partition, here and at another leader: a
// failover cannot leave a part of them, which a repetition would store a second time.
func TestKeyedRequestIsOneBatch(t *testing.T) {
	d := newTestProducer(t, CoalescerConfig{}, nil)
	line := `"` + strings.Repeat("x", 1000) + `"`
	body := strings.Repeat(line+"\n", 300)
	lines := "Content-Type: application/x-ndjson"
	for i, c := range []fixture.Call{
		{Query: "?partition=1", Body: line, Headers: []string{"Idempotency-Key: small"}},
		{Query: "?partition=1", Body: body, Headers: []string{lines, "Idempotency-Key: large"}},
		{Query: "?partition=2", Body: body, Headers: []string{lines}},
	} {
		if w := d.do(c); w.Code != 200 {
			t.Fatalf("request %d: %d %s", i, w.Code, w.Body)
		}
	}
	if n := len(d.store.Logs[fixture.TopicA.Log(1)]); n != 2 {
		t.Errorf("two requests with keys are %d chunks", n)
	}
	if n := len(d.store.Logs[fixture.TopicA.Log(2)]); n < 4 {
		t.Errorf("300 KB without a key are %d chunks", n)
	}
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		p := w.led(1)
		if r := w.nodes[0].post(fmt.Sprintf("?partition=%d", p), "key", strings.Repeat("1\n", 40_000), lines); r.Code != 200 { // more than a batch
			t.Fatalf("%d %s", r.Code, r.Body)
		}
		if h, err := recordbatch.Check(w.logs[fixture.TopicA.Log(p)]); err != nil || h.Records != 40_000 {
			t.Errorf("the first chunk has %d records, %v", h.Records, err)
		}
	})
}
