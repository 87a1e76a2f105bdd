package producehttp

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/klauspost/compress/zstd"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/producing"
	"github.com/skeinmq/skein/internal/producing/fixture"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

func TestHTTPProduceResponses(t *testing.T) { // docs/internals/wire.md 3.1
	d := newTestHandler(t, producing.CoalescerConfig{Now: func() time.Time { return time.UnixMilli(42) }}, nil)
	w := d.do(fixture.Call{Query: "?partitionKey=123", Body: `{"productId":123,"units":-5}`})
	if w.Code != 200 || w.Body.String() != "OK" || w.Header().Get("Content-Type") != "text/html; charset=utf-8" || w.Header().Get("Content-Length") != "2" {
		t.Fatalf("answered %d %v %q", w.Code, w.Header(), w.Body)
	}
	p := fixture.TopicA.PartitionOf(token.OfString("123"))
	if got, want := fixture.Show(d.Store.Records(t, fixture.TopicA.Log(p))), `"123"="{\"productId\":123,\"units\":-5}"@42;`; got != want {
		t.Fatalf("stored %s, want %s", got, want)
	}

	w = d.do(fixture.Call{Query: "?partitionKey=123&timestamp=1700000000123456", Headers: []string{"Accept: application/json", "Content-Type: application/x-ndjson; charset=utf-8",
		"Skein-Header: a=1", "Skein-Header: b=x=y"}, Body: "1\n2\r\n\n3"})
	want := fmt.Sprintf(`[{"topic":"a","partition":%d,"offset":1,"generation":7,"timestamp":1700000000123,"id":"a:%[1]d:1:1700000000123"},`+
		`{"topic":"a","partition":%[1]d,"offset":2,"generation":7,"timestamp":1700000000123,"id":"a:%[1]d:2:1700000000123"},`+
		`{"topic":"a","partition":%[1]d,"offset":3,"generation":7,"timestamp":1700000000123,"id":"a:%[1]d:3:1700000000123"}]`+"\n", p)
	if w.Code != 200 || w.Body.String() != want || w.Header().Get("Content-Type") != "application/json" {
		t.Fatalf("answered %d %v %s\nwant %s", w.Code, w.Header(), w.Body, want)
	}
	if got, want := fixture.Show(d.Store.Records(t, fixture.TopicA.Log(p))[1:2]), `"123"="1"@1700000000123 a:"1" b:"x=y";`; got != want {
		t.Errorf("stored %s, want %s", got, want)
	}
}

func TestHTTPBodies(t *testing.T) {
	for _, c := range []struct {
		name, contentType, body string
		want                    []string
	}{
		{"no type", "", "any\nbytes\xff", []string{"any\nbytes\xff"}},
		{"JSON is one record", "application/json", "{\"a\":\n1}", []string{"{\"a\":\n1}"}},
		{"JSON is not checked", "application/json", "{", []string{"{"}},
		{"text", "text/plain", "a\nb", []string{"a\nb"}},
		{"a wrong type", "x-ndjson;;;", "a\nb", []string{"a\nb"}},
		{"lines", "application/x-ndjson", "1\n2\n", []string{"1", "2"}},
		{"lines, type in capitals", "Application/X-NDJSON", "1\n2\n", []string{"1", "2"}},
		{"lines, type with parameters", "application/x-ndjson;charset=utf-8", "1\n2\n", []string{"1", "2"}},
		{"frames", "application/vnd.polar.producer.frames", "\x00\x00\x00\x01a\x00\x00\x00\x02bc", []string{"a", "bc"}},
		{"records", "application/vnd.skein.records+json", "{\"value\":1}\n{\"value\":{\"$text\":\"x\"}}", []string{"1", "x"}},
	} {
		d := newTestHandler(t, producing.CoalescerConfig{}, nil)
		if w := d.do(fixture.Call{Query: "?partitionKey=k", Headers: []string{"Content-Type: " + c.contentType}, Body: c.body}); w.Code != 200 {
			t.Errorf("%s: %d %s", c.name, w.Code, w.Body)
			continue
		}
		got := d.Store.Values(t, fixture.TopicA)[fixture.TopicA.PartitionOf(token.OfString("k"))]
		if fmt.Sprintf("%q", got) != fmt.Sprintf("%q", c.want) {
			t.Errorf("%s: stored %q, want %q", c.name, got, c.want)
		}
	}
}

func TestHTTPRejections(t *testing.T) {
	d := newTestHandler(t, producing.CoalescerConfig{ProduceTimeout: time.Millisecond}, func(cfg *Config) { cfg.MaxRequestBytes = 2000 })
	d.Topics.Limit = 1000
	for p, err := range map[topology.Partition]error{0: topology.ErrNotLeader, 1: topology.ErrUnavailable} {
		d.Router.Set(fixture.TopicA.PartitionToken(p), err)
	}
	d.Store.Fail = func(a *data.Append) error {
		if a.Log.Topic != fixture.TopicA.ID {
			return nil
		}
		return map[topology.Partition]error{2: topology.ErrDiskFull, 3: topology.ErrUnavailable, 4: topology.ErrOutcomeUnknown,
			5: io.ErrUnexpectedEOF, 6: topology.ErrUnknownTopic}[a.Log.Partition]
	}
	at := func(p topology.Partition) string { return "?partitionKey=" + fixture.KeyOf(t, fixture.TopicA, p) }
	x := "x"
	for _, c := range []struct {
		name   string
		call   fixture.Call
		status int
		detail string
		retry  string
	}{
		{"empty topic", fixture.Call{Path: "/v1/topic//messages", Body: x}, 400, "Invalid topic", ""},
		{"topic ..", fixture.Call{Path: "/v1/topic/../messages", Body: x}, 400, `invalid topic: ".." is not allowed`, ""},
		{"topic a/b", fixture.Call{Path: "/v1/topic/a%2Fb/messages", Body: x}, 400, "outside A-Z", ""},
		{"reserved topic", fixture.Call{Path: "/v1/topic/__topics/messages", Body: x}, 400, "reserved", ""},
		{"topic of 300 characters", fixture.Call{Path: "/v1/topic/" + strings.Repeat("t", 300) + "/messages", Body: x}, 400, "300 characters", ""},
		{"GET", fixture.Call{Method: "GET"}, 405, "Producer server doesn't allow getting topic messages", ""},
		{"empty body", fixture.Call{}, 400, "greater than 0", ""},
		{"nothing but blank lines", fixture.Call{Headers: []string{"Content-Type: application/x-ndjson"}, Body: "\n\n"}, 400, "no records", ""},
		{"record too large", fixture.Call{Body: strings.Repeat("x", 1001)}, 413, "the record has 1001 bytes; the limit is 1000", ""},
		{"request too large", fixture.Call{Body: strings.Repeat("x", 2001)}, 413, "2001 bytes; the limit is 2000", ""},
		{"a line too large", fixture.Call{Headers: []string{"Content-Type: application/x-ndjson"}, Body: "1\n" + strings.Repeat("2", 1001)}, 413, "line 2", ""},
		{"a line that is no JSON", fixture.Call{Headers: []string{"Content-Type: application/x-ndjson"}, Body: "1\nx\n2"}, 400, "invalid JSON on line 2", ""},
		{"frames cut short", fixture.Call{Headers: []string{"Content-Type: application/vnd.polar.producer.frames"}, Body: "abc"}, 400, "message 1", ""},
		{"records", fixture.Call{Headers: []string{"Content-Type: application/vnd.skein.records+json"}, Body: "{}"}, 400, "invalid line 1", ""},
		{"key no UTF-8", fixture.Call{Query: "?partitionKey=%ff", Body: x}, 400, "invalid partitionKey: not valid UTF-8", ""},
		{"key wrongly escaped", fixture.Call{Query: "?partitionKey=%2", Body: x}, 400, "invalid partitionKey", ""},
		{"key with a control character", fixture.Call{Query: "?partitionKey=a%00", Body: x}, 400, "control character", ""},
		{"key too long", fixture.Call{Query: "?partitionKey=" + strings.Repeat("k", 256), Body: x}, 400, "256 bytes", ""},
		{"timestamp no number", fixture.Call{Query: "?timestamp=now", Body: x}, 400, "invalid timestamp", ""},
		{"timestamp negative", fixture.Call{Query: "?timestamp=-1", Body: x}, 400, "invalid timestamp", ""},
		{"header without =", fixture.Call{Headers: []string{"Skein-Header: a"}, Body: x}, 400, "Skein-Header", ""},
		{"header without a name", fixture.Call{Headers: []string{"Skein-Header: =a"}, Body: x}, 400, "record header", ""},
		{"hidden header", fixture.Call{Headers: []string{"Skein-Header: __skein.idem=a"}, Body: x}, 400, "reserved", ""},
		{"idempotency key too long", fixture.Call{Headers: []string{"Idempotency-Key: " + strings.Repeat("k", 256)}, Body: x}, 400, "Idempotency-Key", ""},
		{"two idempotency keys", fixture.Call{Headers: []string{"Idempotency-Key: a", "Idempotency-Key: b"}, Body: x}, 400, "expected once", ""},
		{"unknown encoding", fixture.Call{Headers: []string{"Content-Encoding: br"}, Body: x}, 415, "gzip, zstd", ""},
		{"no gzip", fixture.Call{Headers: []string{"Content-Encoding: gzip"}, Body: x}, 400, "not valid gzip", ""},
		{"no zstd", fixture.Call{Headers: []string{"Content-Encoding: zstd"}, Body: x}, 400, "not valid zstd", ""},
		{"no leader", fixture.Call{Query: at(0), Body: x}, 421, fmt.Sprintf("Leader for token %d could not be found", token.OfString(fixture.KeyOf(t, fixture.TopicA, 0))), ""},
		{"between generations", fixture.Call{Query: at(1), Body: x}, 503, "unavailable", "1"},
		{"disk full", fixture.Call{Query: at(2), Body: x}, 507, "disk is full", "10"},
		{"storage unavailable", fixture.Call{Query: at(3), Body: x}, 503, "unavailable", "1"},
		{"outcome unknown", fixture.Call{Query: at(4), Body: x}, 504, "outcome unknown", ""},
		{"our fault", fixture.Call{Query: at(5), Body: x}, 500, "internal error", ""},
		{"dropped meanwhile", fixture.Call{Query: at(6), Body: x}, 404, "unknown topic", ""},
	} {
		w := d.do(c.call)
		if w.Code != c.status || !strings.Contains(fixture.Detail(w), c.detail) || w.Header().Get("Retry-After") != c.retry {
			t.Errorf("%s: %d %q, Retry-After %q; want %d with %q, %q", c.name, w.Code, fixture.Detail(w), w.Header().Get("Retry-After"), c.status, c.detail, c.retry)
		}
	}
	again := fixture.TopicA
	again.ID = uuid.New()
	d.Topics.Recreated = map[string]topology.Topic{again.Name: again}
	for _, want := range []int{503, 200} {
		if w := d.do(fixture.Call{Query: at(6), Body: x}); w.Code != want {
			t.Errorf("dropped and made anew meanwhile: %d %s, want %d", w.Code, fixture.Detail(w), want)
		}
	}
	d.Topics.Known[fixture.TopicA.Name] = fixture.TopicA
	if used := d.Budget().Used(); used != 0 {
		t.Errorf("%d bytes of the budget are held at rest", used)
	}
	stored := d.Store.Values(t, fixture.TopicA)
	if delete(stored, 4); len(stored) != 0 {
		t.Errorf("refused and stored: %v", stored)
	}
	if w := d.do(fixture.Call{Path: "/v1/topic/new/messages", Body: strings.Repeat("x", 1001)}); w.Code != 413 || len(d.Topics.Known) != 1 {
		t.Errorf("%d, %d topics: a request that is refused makes no topic", w.Code, len(d.Topics.Known))
	}
	d.Topics.EnsureErr = topology.ErrUnknownTopic
	if w := d.do(fixture.Call{Path: "/v1/topic/new/messages", Body: x}); w.Code != 404 || fixture.Detail(w) != "topic new: unknown topic" {
		t.Errorf("topic that may not be created: %d %s", w.Code, fixture.Detail(w))
	}
	d.Topics.EnsureErr = context.DeadlineExceeded
	if w := d.do(fixture.Call{Path: "/v1/topic/new/messages", Body: x}); w.Code != 503 {
		t.Errorf("topic that could not be created in time: %d %s", w.Code, fixture.Detail(w))
	}
}

func TestHTTPShuttingDown(t *testing.T) {
	d := newTestHandler(t, producing.CoalescerConfig{}, nil)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := d.Producer.Run(ctx); err != nil {
		t.Fatal(err)
	}
	if w := d.do(fixture.Call{Body: "x"}); w.Code != 503 || w.Header().Get("Retry-After") == "" || w.Header().Get(httpd.ReasonHeader) != httpd.ReasonShuttingDown {
		t.Errorf("%d %v", w.Code, w.Header())
	}
}

func TestHTTPBusy(t *testing.T) { // memory budget
	store, g := fixture.NewStore(), fixture.NewGate(t)
	store.Before = g.Before
	d := newTestHandler(t, producing.CoalescerConfig{Replicator: fixture.Replicate(store), MemoryBudget: 1000}, nil)
	first := make(chan int)
	go func() { first <- d.do(fixture.Call{Body: strings.Repeat("x", 900)}).Code }()
	<-g.Entered
	w := d.do(fixture.Call{Body: strings.Repeat("x", 900)})
	if w.Code != 429 || w.Header().Get("Retry-After") != "1" || w.Header().Get(httpd.ReasonHeader) != httpd.ReasonBusy {
		t.Errorf("past the budget: %d %v", w.Code, w.Header())
	}
	close(g.Open)
	if code := <-first; code != 200 {
		t.Errorf("the first: %d", code)
	}
	if w := d.do(fixture.Call{Body: strings.Repeat("x", 900)}); w.Code != 200 {
		t.Errorf("when there is room again: %d", w.Code)
	}
}

func TestHTTPContentEncodings(t *testing.T) {
	d := newTestHandler(t, producing.CoalescerConfig{}, func(cfg *Config) { cfg.MaxRequestBytes = 100000 })
	text := strings.Repeat("compress me ", 8000)
	pack := func(encoding, s string) string {
		var b bytes.Buffer
		var w io.WriteCloser
		if encoding == "gzip" {
			w = gzip.NewWriter(&b)
		} else {
			w, _ = zstd.NewWriter(&b)
		}
		_, _ = io.WriteString(w, s)
		_ = w.Close()
		return b.String()
	}
	p := fixture.TopicA.PartitionOf(token.OfString("k"))
	for i, e := range []string{"gzip", "zstd", "GZIP", "x-gzip", "identity"} {
		body := text
		if e != "identity" {
			body = pack(strings.ToLower(strings.TrimPrefix(e, "x-")), text)
		}
		w := d.do(fixture.Call{Query: "?partitionKey=k", Headers: []string{"Content-Encoding: " + e}, Body: body})
		if w.Code != 200 {
			t.Fatalf("%s: %d %s", e, w.Code, fixture.Detail(w))
		}
		if got := d.Store.Values(t, fixture.TopicA)[p]; len(got) != i+1 || got[i] != text {
			t.Errorf("%s: stored something else", e)
		}
	}
	for _, e := range []string{"gzip", "zstd"} {
		w := d.do(fixture.Call{Headers: []string{"Content-Encoding: " + e}, Body: pack(e, strings.Repeat("x", 100001))})
		if w.Code != 413 || !strings.Contains(fixture.Detail(w), "decoded request body has more than 100000 bytes") {
			t.Errorf("%s too large once decoded: %d %s", e, w.Code, fixture.Detail(w))
		}
		whole := pack(e, text)
		w = d.do(fixture.Call{Headers: []string{"Content-Encoding: " + e}, Body: whole[:len(whole)-10]})
		if w.Code != 400 {
			t.Errorf("%s cut short: %d %s", e, w.Code, fixture.Detail(w))
		}
		if w = d.do(fixture.Call{Headers: []string{"Content-Encoding: " + e}, Body: pack(e, "")}); w.Code != 400 {
			t.Errorf("%s of nothing: %d %s", e, w.Code, fixture.Detail(w))
		}
	}
	if used := d.Budget().Used(); used != 0 {
		t.Errorf("%d bytes of the budget are held at rest", used)
	}
}

// Several partitions in one request: each record goes by its key, receipts come in the order of the request.
func TestHTTPSeveralPartitions(t *testing.T) {
	d := newTestHandler(t, producing.CoalescerConfig{}, nil)
	var body strings.Builder
	type line struct {
		key, value string
	}
	var lines []line
	for i := range 40 {
		l := line{fmt.Sprint("k", i%9), fmt.Sprint(i)}
		if i%10 == 9 {
			l.key = ""
			fmt.Fprintf(&body, "{\"value\":%s}\n", l.value)
		} else {
			fmt.Fprintf(&body, "{\"key\":%q,\"value\":%s}\n", l.key, l.value)
		}
		lines = append(lines, l)
	}
	w := d.do(fixture.Call{Headers: []string{"Content-Type: " + typeRecords, "Accept: text/html, application/json;q=0.5"}, Body: body.String()})
	var receipts []struct {
		Topic      string
		Partition  topology.Partition
		Offset     int
		Generation int
	}
	if err := json.Unmarshal(w.Body.Bytes(), &receipts); err != nil || w.Code != 200 || len(receipts) != len(lines) {
		t.Fatalf("%d %s, %v", w.Code, w.Body, err)
	}
	stored := map[topology.Partition][]recordbatch.Record{}
	for p := range topology.Partition(12) {
		stored[p] = d.Store.Records(t, fixture.TopicA.Log(p))
	}
	keyless := map[topology.Partition]bool{}
	for i, r := range receipts {
		rec := stored[r.Partition][r.Offset]
		if string(rec.Key) != lines[i].key || string(rec.Value) != lines[i].value || r.Generation != 7 {
			t.Errorf("receipt %d names %q=%q, want %q=%q", i, rec.Key, rec.Value, lines[i].key, lines[i].value)
		}
		if lines[i].key == "" {
			keyless[r.Partition] = true
		} else if r.Partition != fixture.TopicA.PartitionOf(token.OfString(lines[i].key)) {
			t.Errorf("record %d is in partition %d", i, r.Partition)
		}
	}
	if len(keyless) != 1 {
		t.Errorf("records without a key went to %d partitions, want one", len(keyless))
	}

	// One partition that another broker leads: nothing is written.
	before := len(d.Store.Commits)
	d.Router.Set(fixture.TopicA.PartitionToken(fixture.TopicA.PartitionOf(token.OfString("k3"))), topology.ErrNotLeader)
	if w := d.do(fixture.Call{Headers: []string{"Content-Type: " + typeRecords}, Body: body.String()}); w.Code != 421 || len(d.Store.Commits) != before {
		t.Errorf("%d, %d rounds written", w.Code, len(d.Store.Commits)-before)
	}
	d.Router.Set(fixture.TopicA.PartitionToken(fixture.TopicA.PartitionOf(token.OfString("k3"))), nil)

	// One partition fails: the outcome of the whole is unknown.
	d.Store.Fail = func(a *data.Append) error {
		if a.Log.Partition == fixture.TopicA.PartitionOf(token.OfString("k4")) {
			return topology.ErrDiskFull
		}
		return nil
	}
	if w := d.do(fixture.Call{Headers: []string{"Content-Type: " + typeRecords}, Body: body.String()}); w.Code != 504 || !strings.Contains(fixture.Detail(w), "some of the records were written") {
		t.Errorf("%d %s", w.Code, fixture.Detail(w))
	}
}

func TestAcceptsJSON(t *testing.T) {
	for accept, want := range map[string]bool{
		"": false, "*/*": false, "application/*": false, "application/json": true, "Application/JSON; charset=utf-8": true,
		"text/html, application/json;q=0.9": true, "application/json;q=0": false, "application/json; q=0.0, text/html": false,
		"application/problem+json": false, "application/vnd.skein.records+json": false,
	} {
		if got := acceptsJSON(accept); got != want {
			t.Errorf("%q: %v", accept, got)
		}
	}
}

// A body that does not come is answered in time, by the server's own deadline; one that ends early is rejected.
func TestHTTPBrokenBodies(t *testing.T) {
	d := newTestHandler(t, producing.CoalescerConfig{}, nil)
	for _, c := range []struct {
		name   string
		body   io.Reader
		length int64
		status int
	}{
		{"ends early", strings.NewReader("abc"), 10, 400},
		{"breaks", io.MultiReader(strings.NewReader("abc"), errReader{io.ErrClosedPipe}), 10, 400},
		{"no length", strings.NewReader("abc"), -1, 200},
		{"no length and empty", strings.NewReader(""), -1, 400},
		{"no length and too long", io.LimitReader(zeros{}, 17<<20), -1, 413},
		{"no length, as long as allowed, record too large", io.LimitReader(zeros{}, 16<<20), -1, 413},
	} {
		r := httptest.NewRequest("POST", "/v1/topic/a/messages", c.body)
		r.ContentLength = c.length
		w := httptest.NewRecorder()
		d.router.ServeHTTP(w, r)
		if w.Code != c.status {
			t.Errorf("%s: %d %s, want %d", c.name, w.Code, w.Body, c.status)
		}
	}
	if used := d.Budget().Used(); used != 0 {
		t.Errorf("%d bytes of the budget are held at rest", used)
	}
}

type errReader struct{ err error }

func (r errReader) Read([]byte) (int, error) { return 0, r.err }

type zeros struct{}

func (zeros) Read(b []byte) (int, error) { return len(b), nil }

type countedWarnings struct{ count int }

func (w *countedWarnings) Report(_, _, _ string, _ bool) { w.count++ }

type fixedAuthorizer struct {
	core.Authorizer
	permits bool
}

func (a fixedAuthorizer) Permits(core.Caller, core.Operation, core.ResourceType, string) bool {
	return a.permits
}

func TestOnlyWritersLeaveARejectionInATopicsDescription(t *testing.T) {
	for permits, want := range map[bool]int{true: 1, false: 0} {
		warnings := new(countedWarnings)
		d := newTestHandler(t, producing.CoalescerConfig{}, func(cfg *Config) {
			cfg.Warnings = warnings
			cfg.Authorizer = fixedAuthorizer{permits: permits}
		})
		if w := d.do(fixture.Call{Query: "?split=words", Body: "1"}); w.Code != 400 || warnings.count != want {
			t.Errorf("permitted %v: status %d, and %d reports", permits, w.Code, warnings.count)
		}
	}
}
