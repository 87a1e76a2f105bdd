package consuming

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/consuming/deliveries"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/sse"
)

const explicitStream = "/v1/topic/t/stream?group=g&consumerId=c"

type pipedResponse struct {
	http.ResponseWriter
	body io.Writer
}

func (p pipedResponse) Write(b []byte) (int, error) { return p.body.Write(b) }

// pipeStream opens a stream without a network, for use in a synctest bubble. Like a buffering proxy,
// the reader accepts everything at once.
func (w *testBroker) pipeStream(target, lastEventID string) (_ *reader, disconnect func()) {
	ctx, cancel := context.WithCancel(w.t.Context())
	req := httptest.NewRequestWithContext(ctx, "GET", target, nil)
	req.Header.Set("Last-Event-ID", lastEventID)
	in, out := io.Pipe()
	r := &reader{t: w.t, body: in, events: make(chan event, 10_000)}
	go r.read()
	done := make(chan struct{})
	go func() {
		defer close(done)
		w.h.ServeHTTP(pipedResponse{httptest.NewRecorder(), out}, req)
		_ = out.Close()
	}()
	w.t.Cleanup(func() { <-done })
	return r, cancel
}

// arrived returns the record events that arrive within a few seconds of bubble time.
func (r *reader) arrived() (list []event) {
	time.Sleep(3 * time.Second)
	synctest.Wait()
	for len(r.events) > 0 {
		if e := <-r.events; e.hasContent() {
			list, r.last = append(list, e), e.id
		}
	}
	return list
}

func (w *testBroker) wantAck(status int, verb, id, body string) {
	w.t.Helper()
	if rep := w.do(w.t.Context(), "POST", "/v1/consumer/"+verb+"?consumerId=c&ack="+id, "", body); rep.status != status {
		w.t.Fatalf("%s %s: %d %s, want %d", verb, id, rep.status, rep.body, status)
	}
}

func TestExplicitStreamWindowAndReconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestBroker(t)
		topic := w.topics.Create("t", 1)
		w.produce(topic, 0, "0", "1", "2", "3", "4", "5")
		r, _ := w.pipeStream(explicitStream+"&maxUnacked=3", "")
		events := r.arrived()
		if at := w.committed("g", topic, 0); len(events) != 3 || at > 0 {
			t.Fatalf("without acks: %d events, committed offset %d", len(events), at)
		}
		w.wantAck(409, "commit", events[2].id+"0", "") // not sent yet
		w.wantAck(400, "commit", events[2].id, `{"positions":[{"topic":"t","partition":0,"offset":1}]}`)
		w.wantAck(204, "commit", events[1].id, "")
		w.wantAck(204, "commit", events[0].id, "")
		w.wantAck(409, "nack", events[0].id, "")
		if n, at := len(r.arrived()), w.committed("g", topic, 0); n != 2 || at != 2 {
			t.Fatalf("after an ack of 2 events: %d more events, committed offset %d", n, at)
		}
		next, _ := w.pipeStream(explicitStream, r.last)
		next.want("0@2=2", "0@3=3", "0@4=4", "0@5=5")
		w.wantAck(409, "commit", r.last, "")
		if at := w.committed("g", topic, 0); at != 2 {
			t.Errorf("reconnecting moved the committed offset to %d", at)
		}
	})
}

func TestExplicitStreamNack(t *testing.T) {
	for broker := range 2 { // the leader, and a broker that proxies
		synctest.Test(t, func(t *testing.T) {
			ring := newTestCluster(t)
			defer ring.run()()
			w, other := ring.brokers[broker], ring.brokers[2]
			w.produce(ring.topics.Create("t", 1), 0, "0", "1")
			r, _ := w.pipeStream(explicitStream+"&maxUnacked=1", "")
			other.wantAck(204, "nack", r.next().id, `{"delay":"2s"}`)
			r.want("0@1=1")
			other.wantAck(204, "commit", r.last, "")
			if e := r.next(); !strings.Contains(e.data, `"deliveries":2,"offset":0`) {
				t.Fatalf("redelivery: %s", e.data)
			}
			other.wantAck(204, "commit", r.last, "")
			r, _ = other.pipeStream(explicitStream, "")
			if events := r.arrived(); len(events) > 0 {
				t.Errorf("acknowledged records were redelivered: %v", events)
			}
		})
	}
}

// Source brokers merge old open responses, after which those cannot be committed by id alone.
func TestExplicitStreamAckFarBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestBroker(t)
		topic := w.topics.Create("t", 1)
		r, _ := w.pipeStream(explicitStream, "")
		var ids []string
		for range 2 * deliveries.MaxPrefetched {
			w.produce(topic, 0, "1")
			ids = append(ids, r.next().id)
		}
		for i, id := range ids {
			w.wantAck(204, "commit", id, "")
			if at := w.committed("g", topic, 0); at != topology.Offset(i+1) {
				t.Fatalf("committed offset %d after %d acks", at, i+1)
			}
		}
	})
}

// Every record is acknowledged in the end, and none is delivered after its ack succeeded, whichever
// brokers serve the stream, take the acks and lead the partitions.
func TestExplicitStreamRandomSequences(t *testing.T) {
	integration.Simulation(t)
	for seed := range uint64(30) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { runExplicitStream(t, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func runExplicitStream(t *testing.T, rng *rand.Rand) {
	ring := newTestCluster(t, func(c *testConfig) { c.RejoinGrace = time.Second })
	defer ring.run()()
	topic := ring.topics.Create("t", 6)
	broker := func() *clusterBroker { return ring.brokers[rng.IntN(3)] }
	target := fmt.Sprint(explicitStream, "&maxUnacked=", 1+rng.IntN(8))
	r, disconnect := broker().pipeStream(target, "")
	var queue []event
	produced, acked, committed := 0, map[string]bool{}, map[string]bool{}
	post := func(verb string, e event, body string) (ok bool) {
		rep := broker().do(t.Context(), "POST", "/v1/consumer/"+verb+"?consumerId=c&ack="+e.id, "", body)
		if rep.status != 204 && rep.status != 409 {
			t.Fatalf("%s: %d %s", verb, rep.status, rep.body)
		}
		return rep.status == 204
	}
	ack := func(n int) {
		ok := post("commit", queue[n-1], "")
		for _, e := range queue[:n] {
			value := string(e.record(t).Value)
			acked[value], committed[value] = true, ok
		}
		queue = queue[n:]
	}
	for step := 0; step < 40 || len(acked) < produced; step++ {
		for _, e := range r.arrived() {
			if committed[string(e.record(t).Value)] {
				t.Fatalf("step %d: redelivered after its ack: %s", step, e.data)
			}
			queue = append(queue, e)
		}
		switch action := rng.IntN(10); {
		case step >= 40 && len(queue) == 0:
			t.Fatalf("only %d of %d records were delivered and acknowledged", len(acked), produced)
		case step >= 40:
			ack(len(queue))
		case action == 0:
			disconnect()
			r, disconnect = broker().pipeStream(target, r.last)
			queue = nil
		case action == 1:
			ring.lead(rng.IntN(3), broker().self)
		case action < 5 || len(queue) == 0:
			ring.produceAll(topic, fmt.Sprint(step))
			produced += topic.Partitions
		case action == 5:
			post("nack", queue[0], `{"delay":"1s"}`)
			queue = queue[1:]
		default:
			ack(1 + rng.IntN(len(queue)))
		}
	}
}

func TestExplicitStreamRejectsBadParameters(t *testing.T) {
	w := newTestBroker(t)
	w.topics.Create("t", 1)
	for query, want := range map[string]string{
		"group=g":                       "requires a consumerId",
		"consumerId=c&ackMode=never":    "explicit or implicit",
		"consumerId=c&ackMode=implicit": "9252",
		"maxUnacked=1":                  "requires a group",
		"consumerId=c&maxUnacked=0":     "maxUnacked",
	} {
		if rep := w.do(t.Context(), "GET", "/v1/topic/t/stream?"+query, "", ""); rep.status != 400 || !strings.Contains(rep.detail(), want) {
			t.Errorf("%s: %d %s", query, rep.status, rep.body)
		}
	}
}

func TestLongHeartbeatIsCapped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestBroker(t, func(c *testConfig) { c.Streams.Heartbeat = 10 * time.Minute })
		w.topics.Create("t", 1)
		for _, query := range []string{"", "?heartbeat=5m"} {
			r, _ := w.pipeStream("/v1/topic/t/stream"+query, "")
			r.begun()
			opened := time.Now()
			e := <-r.events
			if silence := time.Since(opened); !e.comment || silence != time.Minute {
				t.Errorf("%q: got %+v after %s, want a heartbeat after a minute", query, e, silence)
			}
		}
	})
}

func TestEventSourceSurvivesTransientErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestBroker(t, func(c *testConfig) { c.Streams.Max = 2 })
		want := func(agent, query, last string, status int, text string) {
			t.Helper()
			req := httptest.NewRequest("GET", "/v1/topic/t/stream"+query, nil)
			req.Header = http.Header{"Accept": {sse.MediaType}, "Cache-Control": {"no-cache"}, "User-Agent": {agent}, "Last-Event-Id": {last}}
			if rep := w.send(req); rep.status != status || !strings.Contains(string(rep.body), text) {
				t.Errorf("%s: %d %s, want %d with %q", agent, rep.status, rep.body, status, text)
			}
		}
		const browser, script = "Mozilla/5.0", "python-requests/2.32"
		want(script, "", "", 404, "detail")
		want(browser, "", "", 200, "event: unavailable\nid: "+sse.AwaitedTopicID+"\n")

		w.produce(w.topics.Create("t", 1), 0, "0", "1")
		group, _ := w.pipeStream("/v1/topic/t/stream?group=g&consumerId=c&from=latest", sse.AwaitedTopicID)
		group.want("0@0=0", "0@1=1")
		free, _ := w.pipeStream("/v1/topic/t/stream", sse.AwaitedTopicID)
		free.want("0@0=0", "0@1=1")

		want(script, "", "", 429, "max-streams")
		want(browser, "", free.last, 200, "event: unavailable\nid: "+free.last+"\n")
		want(browser, "?partition=7", "", 400, "partition")
	})
}
