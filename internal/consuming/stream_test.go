package consuming

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/consuming/read"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
	"github.com/skeinmq/skein/internal/transport/sse"
)

// event is one event of a stream.
type event struct {
	id, name, data string
	comment        bool
}

// record is the data of an event.
type eventRecord struct {
	Topic     string
	Partition topology.Partition
	Offset    topology.Offset
	Value     json.RawMessage
}

func (e *event) record(t testing.TB) (r eventRecord) {
	t.Helper()
	if err := json.Unmarshal([]byte(e.data), &r); err != nil {
		t.Fatalf("event %+v: %v", *e, err)
	}
	return r
}

// reader reads a stream as a browser does (https://html.spec.whatwg.org, 9.2.6).
type reader struct {
	t      testing.TB
	body   io.ReadCloser
	events chan event // closed at the end of the stream
	last   string     // id of the last event that was taken
}

var streamClient = &http.Client{Transport: &http.Transport{DisableCompression: true, DisableKeepAlives: true}}

// openStream opens a stream, or answers with the refusal.
func openStream(t testing.TB, addr, path, last string) (*reader, reply) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), "GET", "http://"+addr+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	if last != "" {
		req.Header.Set("Last-Event-ID", last)
	}
	resp, err := streamClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	if resp.StatusCode != 200 {
		b, _ := io.ReadAll(resp.Body)
		_ = resp.Body.Close()
		return nil, reply{resp.StatusCode, resp.Header, b}
	}
	if ct := resp.Header.Get("Content-Type"); ct != sse.MediaType {
		t.Errorf("Content-Type %q", ct)
	}
	r := &reader{t: t, body: resp.Body, events: make(chan event, 10_000)}
	go r.read()
	t.Cleanup(r.close)
	return r, reply{status: 200, header: resp.Header}
}

func (r *reader) read() {
	defer close(r.events)
	in := bufio.NewReader(r.body)
	var e event
	for {
		line, err := in.ReadString('\n')
		if err != nil {
			return
		}
		field, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ":")
		switch value = strings.TrimPrefix(value, " "); field {
		case "id":
			e.id = value
		case "event":
			e.name = value
		case "data":
			e.data += value
		case "retry":
		case "":
			if line != "\n" { // a comment
				r.events <- event{comment: true, data: value}
				continue
			}
			if e != (event{}) {
				r.events <- e
			}
			e = event{}
		default:
			r.t.Errorf("line %q", line)
		}
	}
}

func (r *reader) close() { _ = r.body.Close() }

// hasContent reports whether e carries more than an id or a comment.
func (e *event) hasContent() bool { return e.data != "" && !e.comment && e.name != "position" }

// next returns the next event that has content.
func (r *reader) next() event {
	r.t.Helper()
	timeout := time.After(10 * time.Second)
	for {
		select {
		case e, ok := <-r.events:
			if !ok {
				r.t.Fatal("the stream has ended")
			}
			if e.id != "" {
				r.last = e.id
			}
			if e.hasContent() {
				return e
			}
		case <-timeout:
			r.t.Fatalf("no event comes; last %s", r.last)
		}
	}
}

// values are the values of the next n records, sorted: "partition@offset=value".
func (r *reader) values(n int) []string {
	r.t.Helper()
	var list []string
	for range n {
		e := r.next()
		rec := e.record(r.t)
		list = append(list, fmt.Sprintf("%d@%d=%s", rec.Partition, rec.Offset, rec.Value))
	}
	slices.Sort(list)
	return list
}

func (r *reader) want(values ...string) {
	r.t.Helper()
	if got := r.values(len(values)); !slices.Equal(got, values) {
		r.t.Errorf("got %v, want %v", got, values)
	}
}

// begun waits until the stream has told where it stands.
func (r *reader) begun() {
	r.t.Helper()
	select {
	case e := <-r.events:
		r.last = e.id
		if e.id == "" || e.hasContent() {
			r.t.Fatalf("a stream begins with %+v", e)
		}
	case <-time.After(10 * time.Second):
		r.t.Fatal("the stream does not begin")
	}
}

// ended waits for the end of the stream and returns the last comment.
func (r *reader) ended() (comment string) {
	r.t.Helper()
	timeout := time.After(10 * time.Second)
	for {
		select {
		case e, ok := <-r.events:
			if !ok {
				return comment
			}
			if e.comment {
				comment = e.data
			}
		case <-timeout:
			r.t.Fatal("the stream does not end")
		}
	}
}

func TestStreamWithoutGroup(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("orders", 3)
	w.produce(topic, 0, "0", "1")
	w.produce(topic, 2, "{\n\"a\":\r\n2}")
	addr := w.listen()

	r, _ := openStream(t, addr, "/v1/topic/orders/stream", "")
	r.begun()
	start := r.last
	w.produce(topic, 1, "10")
	r.want("1@0=10")
	w.produce(topic, 0, "2")
	e := r.next()
	equalJSON(t, []byte(e.data), `{"topic":"orders","partition":0,"generation":1,"offset":2,"timestamp":1700000000000,"key":"k","headers":[],"value":2}`)

	// Who goes on behind an event gets all that comes behind it, and nothing else.
	r.close()
	w.produce(topic, 0, "3", "4")
	r2, _ := openStream(t, addr, "/v1/topic/orders/stream", r.last)
	r2.want("0@3=3", "0@4=4")
	r3, _ := openStream(t, addr, "/v1/topic/orders/stream?lastEventId="+start, "")
	r3.want("0@2=2", "0@3=3", "0@4=4", "1@0=10")

	r4, _ := openStream(t, addr, "/v1/topic/orders/stream?from=earliest&partition=0&partition=2", "")
	r4.want("0@0=0", "0@1=1", "0@2=2", "0@3=3", "0@4=4", `2@0={ "a":  2}`)
	r5, _ := openStream(t, addr, "/v1/topic/orders/stream?partition=0&offset=3", "")
	r5.want("0@3=3", "0@4=4")
	r6, _ := openStream(t, addr, "/v1/topic/orders/stream?time=0", "")
	r6.want("0@0=0", "0@1=1", "0@2=2", "0@3=3", "0@4=4", "1@0=10", `2@0={ "a":  2}`)
}

func TestStreamRejections(t *testing.T) {
	w := newTestBroker(t, func(c *testConfig) { c.Streams.Partitions, c.Streams.Max = 6, 1 })
	topic := w.topics.Create("orders", 6)
	w.topics.Create("wide", 12)
	w.produce(topic, 0, "0")
	other := (&core.StreamPosition{Topic: [4]byte{1, 2, 3, 4}}).String()
	for _, c := range []struct {
		query, last string
		status      int
		says        string
	}{
		{"/v1/topic/none/stream", "", 404, "none"},
		{"/v1/topic/wide/stream", "", 400, "12 partitions and the limit per stream is 6"},
		{"/v1/topic/orders/stream?partition=6", "", 400, "0 to 5"},
		{"/v1/topic/orders/stream?partition=x", "", 400, "0 to 5"},
		{"/v1/topic/orders/stream?from=here", "", 400, "earliest or latest"},
		{"/v1/topic/orders/stream?from=latest&time=0", "", 400, "use one of"},
		{"/v1/topic/orders/stream?offset=0", "", 400, "partition=0"},
		{"/v1/topic/orders/stream?partition=0&offset=2", "", 416, "offset 2"},
		{"/v1/topic/orders/stream?partition=0&offset=-1", "", 400, "non-negative integer"},
		{"/v1/topic/orders/stream?time=noon", "", 400, "RFC 3339"},
		{"/v1/topic/orders/stream?heartbeat=10ms", "", 400, "between 1s and 10m"},
		{"/v1/topic/orders/stream", "rubbish!", 400, "Last-Event-ID"},
		{"/v1/topic/orders/stream", other, 400, "another topic"},
		{"/v1/topic/orders/stream?group=g&offset=1", "", 400, "offset cannot be combined with group"},
		{"/v1/topic/orders/stream?group=g&from=x", "", 400, "earliest or latest"},
		{"/v1/topic/orders/stream?consumerId=c&group=%00", "", 400, "group"},
		{"/v1/topic/orders/stream?group=g&consumerId=" + strings.Repeat("c", 300), "", 400, "consumer id"},
	} {
		req, err := http.NewRequest("GET", c.query, nil)
		if err != nil {
			t.Fatal(err)
		}
		if c.last != "" {
			req.Header.Set("Last-Event-ID", c.last)
		}
		rep := w.send(req)
		if rep.status != c.status || !strings.Contains(rep.detail(), c.says) {
			t.Errorf("%s: %d %s, want %d and %q", c.query, rep.status, rep.body, c.status, c.says)
		}
	}
	if rep := w.do(t.Context(), "HEAD", "/v1/topic/orders/stream", "", ""); rep.status != 405 || rep.header.Get("Allow") == "" {
		t.Errorf("HEAD: %d %v", rep.status, rep.header)
	}
	if rep := w.do(t.Context(), "GET", "/v1/topic/orders/stream", "application/json", ""); rep.status != 406 {
		t.Errorf("JSON: %d %s", rep.status, rep.body)
	}

	addr := w.listen()
	r, _ := openStream(t, addr, "/v1/topic/orders/stream", "")
	r.begun()
	_, rep := openStream(t, addr, "/v1/topic/orders/stream", "")
	if rep.status != 429 || rep.header.Get("Retry-After") == "" || rep.header.Get(httpd.ReasonHeader) != httpd.ReasonBusy {
		t.Errorf("one stream too many: %d %s", rep.status, rep.body)
	}
}

func TestStreamSkipsWhatIsGone(t *testing.T) {
	t.Parallel()
	w := newTestBroker(t)
	topic := w.topics.Create("orders", 1)
	w.produce(topic, 0, "0", "1")
	w.produce(topic, 0, "2")
	w.produce(topic, 0, "3")
	addr := w.listen()
	first := (&core.StreamPosition{Topic: core.TopicPrefix(topic.ID), Partitions: []core.PartitionPosition{{Next: 1}}}).String()
	if err := w.logs.SetStart(topic.Log(0), 2); err != nil {
		t.Fatal(err)
	}
	w.logs.Damage(topic.Log(0), 2)
	r, _ := openStream(t, addr, "/v1/topic/orders/stream", first)
	for _, want := range []string{
		`{"topic":"orders","partition":0,"from":1,"to":2,"reason":"removed"}`, `{"topic":"orders","partition":0,"from":2,"to":3,"reason":"damaged"}`,
	} {
		if e := r.next(); e.name != "skipped" || e.data != want || e.id == "" {
			t.Errorf("%+v, want %s", e, want)
		}
	}
	r.want("0@3=3")

	// A position above the end, as after a disaster, begins at the end.
	above := (&core.StreamPosition{Topic: core.TopicPrefix(topic.ID), Partitions: []core.PartitionPosition{{Next: 100}}}).String()
	r2, _ := openStream(t, addr, "/v1/topic/orders/stream", above)
	if e := r2.next(); e.name != "skipped" || !strings.Contains(e.data, `"from":100,"to":4,"reason":"outside"`) {
		t.Errorf("%+v", e)
	}
	w.produce(topic, 0, "4")
	r2.want("0@4=4")

	w.topics.Delete(topic.ID)
	if why := r2.ended(); why != read.EndTopic {
		t.Errorf("the stream of a topic that is gone ends with %q", why)
	}
}

func TestStreamHeartbeatsAndDrain(t *testing.T) {
	integration.Test(t)
	w := newTestBroker(t)
	w.topics.Create("orders", 3)
	// A read timeout must not end a stream: the client sends nothing more.
	s, err := httpd.New(httpd.Config{Addr: "127.0.0.1:0", Handler: w.h, DrainTimeout: 5 * time.Second, ReadTimeout: 50 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Listen(); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	r, _ := openStream(t, s.Addr(), "/v1/topic/orders/stream?heartbeat=1s", "")
	g, _ := openStream(t, s.Addr(), "/v1/topic/orders/stream?heartbeat=1s&group=g&consumerId=c", "")
	r.begun()
	g.begun()
	for range 2 {
		for _, c := range []*reader{r, g} {
			select {
			case e, ok := <-c.events:
				if !ok || !e.comment {
					t.Errorf("%+v %v, want a heartbeat", e, ok)
				}
			case <-time.After(10 * time.Second):
				t.Fatal("no heartbeat")
			}
		}
	}
	began := time.Now()
	cancel()
	for _, c := range []*reader{r, g} {
		if why := c.ended(); !strings.Contains(why, "reconnect") {
			t.Errorf("a drained stream ends with %q", why)
		}
	}
	if err := <-done; err != nil {
		t.Error(err)
	}
	if d := time.Since(began); d > 4*time.Second {
		t.Errorf("the drain took %s", d)
	}
}

func TestStreamOverHTTP2(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("orders", 1)
	addr := w.listen()
	tr := &http.Transport{}
	tr.Protocols = new(http.Protocols)
	tr.Protocols.SetUnencryptedHTTP2(true)
	defer tr.CloseIdleConnections()
	before := streamClient
	streamClient = &http.Client{Transport: tr}
	defer func() { streamClient = before }()
	a, _ := openStream(t, addr, "/v1/topic/orders/stream", "")
	b, _ := openStream(t, addr, "/v1/topic/orders/stream?group=g&consumerId=c", "")
	a.begun()
	b.begun()
	w.produce(topic, 0, "0")
	a.want("0@0=0")
	b.want("0@0=0")
	a.close()
	b.close()
}

// A client that does not read holds one batch, and is cut off; others are not held up.
func TestStreamToOneThatDoesNotRead(t *testing.T) {
	integration.Test(t)
	w := newTestBroker(t).withWriteTimeout(time.Second)
	topic := w.topics.Create("orders", 1)
	w.fill(topic, 64, 4, 64<<10)
	addr := w.listen()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.(*net.TCPConn).SetReadBuffer(4096)
	if _, err := fmt.Fprintf(conn, "GET /v1/topic/orders/stream?from=earliest HTTP/1.1\r\nHost: x\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	r, _ := openStream(t, addr, "/v1/topic/orders/stream?from=earliest", "")
	for range 256 {
		r.next()
	}
	if held := w.reservedMemory(); held > 2*read.StreamBatch+256<<10 {
		t.Errorf("streams hold %d bytes", held)
	}
	deadline := time.Now().Add(10 * time.Second)
	for w.gauge("skein_consume_streams") > 1 {
		if time.Now().After(deadline) {
			t.Fatal("the one that does not read is not cut off")
		}
		time.Sleep(10 * time.Millisecond)
	}
}
