package api_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// session sends requests to a broker and holds the answers against the document.
type session struct {
	stored string // names a record
	t      *testing.T
	b      *nodetest.Broker
	url    string // requests go here; usually b.URL
	http   *http.Client
	doc    *openapi3.T
	seen   map[string]bool // "METHOD /path status"
}

// exchange is one request and what to expect.
type exchange struct {
	op     string // "METHOD /path" of the document
	target string // path and query to send; "" is the path of op
	header []string
	body   string
	status int
	has    string // a part of the body
}

func (s *session) do(e exchange) (*http.Response, string) {
	s.t.Helper()
	method, path, _ := strings.Cut(e.op, " ")
	if e.target == "" {
		e.target = path
	}
	base := s.url
	if path == "/metrics" {
		base = "http://" + s.b.MetricsAddr
	}
	req, err := http.NewRequest(method, base+e.target, strings.NewReader(e.body))
	if err != nil {
		s.t.Fatal(err)
	}
	for i := 0; i < len(e.header); i += 2 {
		req.Header.Add(e.header[i], e.header[i+1])
	}
	resp, err := s.http.Do(req)
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	if resp.StatusCode != e.status || !strings.Contains(string(body), e.has) {
		s.t.Errorf("%s %s: %d %s\nwant %d with %s", e.op, e.target, resp.StatusCode, body, e.status, e.has)
	}
	s.check(e, req, resp, body)
	return resp, string(body)
}

// check holds an answer, and the request where it was well, against the document.
func (s *session) check(e exchange, req *http.Request, resp *http.Response, body []byte) {
	s.t.Helper()
	method, path, _ := strings.Cut(e.op, " ")
	item := s.doc.Paths.Value(path)
	op := operations(s.doc)[e.op]
	if op == nil {
		s.t.Errorf("%s is not described", e.op)
		return
	}
	s.seen[e.op+" "+strconv.Itoa(resp.StatusCode)] = true
	if op.Responses.Value(strconv.Itoa(resp.StatusCode)) == nil {
		s.t.Errorf("%s: status %d is not described", e.op, resp.StatusCode)
		return
	}
	req.Body = io.NopCloser(strings.NewReader(e.body))
	in := &openapi3filter.RequestValidationInput{
		Request: req, PathParams: pathParams(path, req.URL.EscapedPath()),
		Route:   &routers.Route{Spec: s.doc, Path: path, PathItem: item, Method: method, Operation: op},
		Options: &openapi3filter.Options{AuthenticationFunc: openapi3filter.NoopAuthenticationFunc, ExcludeRequestBody: req.Header.Get("Content-Type") != "application/json", MultiError: true},
	}
	if resp.StatusCode < 300 {
		if err := openapi3filter.ValidateRequest(context.Background(), withSafeParameters(in)); err != nil {
			s.t.Errorf("%s %s: the request does not fit the document: %v", e.op, e.target, err)
		}
	}
	out := &openapi3filter.ResponseValidationInput{
		RequestValidationInput: in, Status: resp.StatusCode, Header: resp.Header, Body: io.NopCloser(bytes.NewReader(body)),
		Options: &openapi3filter.Options{IncludeResponseStatus: true, MultiError: true},
	}
	if err := openapi3filter.ValidateResponse(context.Background(), out); err != nil {
		s.t.Errorf("%s %s: %d %s does not fit the document: %v", e.op, e.target, resp.StatusCode, body, err)
	}
	if resp.StatusCode != http.StatusNoContent && resp.ContentLength != int64(len(body)) && path != "/metrics" && resp.Header.Get("Content-Type") != "text/event-stream" {
		s.t.Errorf("%s: Content-Length %d of %d bytes", e.op, resp.ContentLength, len(body))
	}
}

// withSafeParameters adds the parameters that the document requires to keep generated clients safe,
// and that brokers let other clients omit.
func withSafeParameters(in *openapi3filter.RequestValidationInput) *openapi3filter.RequestValidationInput {
	if !strings.HasPrefix(in.Route.Path, "/v1/consumer/") {
		return in
	}
	safe := *in
	safe.Request = in.Request.Clone(in.Request.Context())
	safe.QueryParams = in.Request.URL.Query()
	for name, value := range map[string]string{"ack": "none", "format": "json"} {
		if !safe.QueryParams.Has(name) {
			safe.QueryParams.Set(name, value)
		}
	}
	return &safe
}

// pathParams are the segments of an escaped path at the names of a pattern.
func pathParams(pattern, path string) map[string]string {
	params := map[string]string{}
	segments := strings.Split(path, "/")
	for i, p := range strings.Split(pattern, "/") {
		if name, ok := strings.CutPrefix(p, "{"); ok && i < len(segments) {
			params[strings.TrimSuffix(name, "}")] = segments[i]
		}
	}
	return params
}

func init() {
	asText := openapi3filter.RegisteredBodyDecoder("text/plain")
	for _, media := range []string{"text/html", "application/openmetrics-text", "application/vnd.polar.consumermessage", "application/vnd.skein.recordbatch", "text/event-stream"} {
		openapi3filter.RegisterBodyDecoder(media, asText)
	}
	for _, media := range []string{asRecords, "application/vnd.skein.poll+json"} {
		openapi3filter.RegisterBodyDecoder(media, openapi3filter.RegisteredBodyDecoder(asJSON))
	}
}

// Media types of answers.
const (
	asJSON    = "application/json"
	asRecords = "application/vnd.skein.records+json"
	asLines   = "application/x-ndjson"
	asBatches = "application/vnd.skein.recordbatch"
)

// What the handlers answer, success and refusal, fits the document.
func TestAnswers(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	s := &session{t: t, b: b, url: b.URL, doc: document(t), seen: map[string]bool{}}
	s.http = &http.Client{Transport: &http.Transport{DisableCompression: true}, Timeout: 20 * time.Second}
	defer s.http.CloseIdleConnections()
	t.Run("topics", func(t *testing.T) { s.t = t; s.topics() })
	t.Run("produce", func(t *testing.T) { s.t = t; s.produce() })
	t.Run("read", func(t *testing.T) { s.t = t; s.read() })
	t.Run("stream", func(t *testing.T) { s.t = t; s.stream() })
	t.Run("consume", func(t *testing.T) { s.t = t; s.consume() })
	t.Run("groups", func(t *testing.T) { s.t = t; s.groups() })
	t.Run("kafka transactions", func(t *testing.T) { s.t = t; s.kafkaTransactions() })
	t.Run("lag", func(t *testing.T) { s.t = t; s.lag() })
	t.Run("transactions", func(t *testing.T) { s.t = t; s.transactions() })
	t.Run("dead letters", func(t *testing.T) { s.t = t; s.deadLetters() })
	t.Run("queues", func(t *testing.T) { s.t = t; s.queues() })
	t.Run("schedules", func(t *testing.T) { s.t = t; s.schedules() })
	t.Run("cluster", func(t *testing.T) { s.t = t; s.cluster() })
	t.Run("backups", func(t *testing.T) { s.t = t; s.backups() })
	t.Run("restore", func(t *testing.T) { s.t = t; s.restore() })
	t.Run("links", func(t *testing.T) { s.t = t; s.links() })
	t.Run("schemas", func(t *testing.T) { s.t = t; s.schemas() })
	t.Run("accounts", func(t *testing.T) { s.t = t; s.accounts() })
	s.t = t
	s.everySuccessWasSeen()
}

// everySuccessWasSeen makes sure that no success is described that no exchange got.
func (s *session) everySuccessWasSeen() {
	for _, name := range slices.Sorted(maps.Keys(operations(s.doc))) {
		for status := range operations(s.doc)[name].Responses.Map() {
			if status < "300" && !s.seen[name+" "+status] {
				s.t.Errorf("%s: no answer had the status %s", name, status)
			}
		}
	}
}

func (s *session) topics() {
	const all, one = "/v1/topics", "/v1/topics/{topic}"
	json := []string{"Content-Type", asJSON}
	for _, e := range []exchange{
		{"GET " + all, "", nil, "", 200, `{"topics":[]}`},
		{"POST " + all, "", json, `{"name":"orders","partitions":3,"config":{"retentionMs":3600000}}`, 201, `"partitions":3`},
		{"POST " + all, "", json, `{"name":"dry","dryRun":true}`, 204, ""},
		{"GET " + one, "/v1/topics/dry", nil, "", 404, "unknown topic"},
		{"PATCH " + one, "/v1/topics/orders", json, `{"config":{"retentionMs":1000},"dryRun":true}`, 200, `"recordsToDelete":0`},
		{"POST " + all, "", json, `{"name":"orders"}`, 200, `"partitions":3`},
		{"POST " + all, "//v1//topics/", json, `{"name":"other"}`, 201, `"partitions":12`},
		{"POST " + all, "", json, `{"name":"orders","partitions":6}`, 409, "exists with 3 partitions"},
		{"POST " + all, "", json, `{"name":"orders","config":{"retentionMs":5}}`, 409, "exists with the settings"},
		{"POST " + all, "", json, `{"name":"a/b"}`, 400, "outside A-Z a-z"},
		{"POST " + all, "", json, strings.Repeat("x", 65<<10), 413, "the limit is 65536"},
		{"POST " + all, "", []string{"Content-Encoding", "br"}, `{}`, 415, "use one of gzip"},
		{"GET " + all, "", nil, "", 200, `"name":"other"`},
		{"GET " + one, "/v1/topics/orders", nil, "", 200, `"logs":[`},
		{"GET " + one, "/v1/topics/__topics", nil, "", 200, `"__topics"`},
		{"GET " + one, "/v1/topics/nothing", nil, "", 404, "unknown topic"},
		{"GET " + one, "/v1/topics/..", nil, "", 400, "not allowed"},
		{"PUT " + one, "/v1/topics/fresh", nil, "", 200, `"logs":[`},
		{"PUT " + one, "/v1/topics/fresh", nil, "", 200, `"logs":[`},
		{"PUT " + one, "/v1/topics/__skein.fresh", nil, "", 400, "reserved"},
		{"PATCH " + one, "/v1/topics/orders", json, `{"config":{"retentionMs":null,"retentionBytes":1000000}}`, 200, `"config":{"retentionBytes":1000000,"partitioner":"murmur2"}`},
		{"PATCH " + one, "/v1/topics/orders", json, `{"config":{"retentionBytes":0}}`, 400, "must be -1"},
		{"PATCH " + one, "/v1/topics/nothing", json, `{"config":{}}`, 404, "unknown topic"},
		{"DELETE " + one, "/v1/topics/other", nil, "", 204, ""},
		{"DELETE " + one, "/v1/topics/other", nil, "", 404, "unknown topic"},
		{"DELETE " + one, "/v1/topics/__topics", nil, "", 400, "reserved"},
	} {
		s.do(e)
	}
}

func (s *session) produce() {
	const op = "POST /v1/topic/{topic}/messages"
	const to = "/v1/topic/orders/messages?partitionKey=k"
	const of0 = "/v1/topic/orders/messages?partition=0"
	long := strings.Repeat("x", 1<<20+1)
	for _, e := range []exchange{
		{op, to, nil, `{"a":1}`, 200, "OK"},
		{op, to, []string{"Content-Type", "text/plain"}, "plain", 200, "OK"},
		{op, to, []string{"Accept", asJSON}, `{"a":2}`, 200, `"offset":2`},
		{op, to, []string{"Content-Type", asLines, "Accept", asJSON}, "{\"a\":3}\n\n[4]\n", 200, `"offset":4`},
		{op, to + "&timestamp=1700000000000000", []string{"Content-Type", asRecords, "Accept", asJSON}, `{"key":{"$base64":"/w=="},"value":{"$text":"hi"},"headers":{"h":"v","n":null}}` + "\n" +
			`{"value":null,"timestamp":5,"headers":[["h",{"$base64":"/w=="}]]}`, 200, `"timestamp":5`},
		{op, to, []string{"Content-Type", "application/vnd.polar.producer.frames"}, "\x00\x00\x00\x01\xff", 200, "OK"},
		{op, to + "&partition=2", nil, `{"a":5}`, 200, "OK"},
		{op, to + "&partition=3", nil, `{"a":5}`, 400, "numbered 0 to 2"},
		{op, of0, []string{"Content-Type", asBatches, "Accept", asJSON}, batch(1, 0), 200, `"records":1,`},
		{op, of0, []string{"Content-Type", asBatches}, batch(1, 1), 200, "OK"},
		{op, of0, []string{"Content-Type", asBatches}, batch(0, 1), 409, "epoch"},
		{op, of0, []string{"Content-Type", asBatches}, "no batch", 400, "truncated"},
		{op, to, []string{"Idempotency-Key", "i1", "Skein-Header", "trace=1"}, `{"once":true}`, 200, "OK"},
		{op, to, []string{"Idempotency-Key", "i1", "Skein-Header", "trace=1"}, `{"once":true}`, 200, "OK"},
		{op, to, []string{"Idempotency-Key", "i1"}, `{"once":false}`, 422, "another request"},
		{op, to, nil, "", 400, "empty"},
		{op, to, []string{"Content-Type", asLines}, "{}\n{", 400, "line 2"},
		{op, "/v1/topic/__topics/messages", nil, "x", 400, "reserved"},
		{op, to + "%00", nil, "x", 400, "control character"},
		{op, to, nil, long, 413, "the limit is 1048576"},
		{op, to, []string{"Content-Encoding", "br"}, "x", 415, "use one of gzip"},
	} {
		resp, _ := s.do(e)
		if again := e.has == "OK" && s.seen["once"]; again != (resp.Header.Get("Skein-Duplicate") == "true") {
			s.t.Errorf("%v: Skein-Duplicate is %q", e.header, resp.Header.Get("Skein-Duplicate"))
		}
		s.seen["once"] = e.body == `{"once":true}` && !s.seen["once"]
	}

	const writes = `[{"record":{"value":1},"partition":2,"idempotencyKey":"w"},{"record":{"value":1},"partition":3}]`
	s.do(exchange{"POST /v1/topic/{topic}/writes", "/v1/topic/orders/writes", []string{"Content-Type", asJSON}, writes, 200, `"status":400`})
}

// batch is a stored batch of one record, of a producer.
func batch(epoch int16, seq int32) string {
	var b recordbatch.Builder
	now := time.Now().UnixMilli()
	b.Reset(now)
	b.SetProducer(5, epoch, seq)
	b.Append(&recordbatch.Record{Timestamp: now, Value: []byte("{}")})
	return string(b.Seal(nil))
}

func (s *session) read() {
	const op = "GET /v1/topic/{topic}/partitions/{partition}/records"
	const first = "POST /v1/topic/{topic}/messages"
	_, receipts := s.do(exchange{first, "/v1/topic/orders/messages?partitionKey=k", []string{"Accept", asJSON}, "last", 200, ""})
	var list []struct{ Partition, Offset int }
	if err := json.Unmarshal([]byte(receipts), &list); err != nil || len(list) != 1 {
		s.t.Fatalf("receipts %s: %v", receipts, err)
	}
	of := "/v1/topic/orders/partitions/" + strconv.Itoa(list[0].Partition) + "/records"
	end := strconv.Itoa(list[0].Offset + 1)
	s.stored = fmt.Sprintf(`{"topic":"orders","partition":%d,"offset":%d}`, list[0].Partition, list[0].Offset)
	for _, e := range []exchange{
		{op, of, nil, "", 200, `"$base64"`},
		{op, of + "?last=1", nil, "", 200, `"value":"last","text":true`},
		{op, of + "?offset=2&maxRecords=1", nil, "", 200, `"next":3`},
		{op, of + "?time=2020-01-01T00:00:00Z&maxBytes=1", nil, "", 200, `"next":1,`},
		{op, of + "?offset=" + end + "&wait=10ms", nil, "", 200, `"records":[]`},
		{op, of, []string{"Accept", asBatches}, "", 200, ""},
		{op, of + "?offset=1000", nil, "", 416, `"highWatermark":` + end},
		{op, of + "?offset=1&last=1", nil, "", 400, "use one of"},
		{op, "/v1/topic/orders/partitions/3/records", nil, "", 400, "0 to 2"},
		{op, "/v1/topic/nothing/partitions/0/records", nil, "", 404, "unknown topic"},
	} {
		s.do(e)
	}
}

func (s *session) stream() {
	const op = "GET /v1/topic/{topic}/stream"
	for _, e := range []exchange{
		{op, "/v1/topic/orders/stream?from=here", nil, "", 400, "earliest or latest"},
		{op, "/v1/topic/nothing/stream", nil, "", 404, "unknown topic"},
		{op, "/v1/topic/orders/stream", []string{"Accept", asJSON}, "", 406, "text/event-stream"},
		{op, "/v1/topic/orders/stream?partition=0&offset=1000000", nil, "", 416, "offset"},
	} {
		s.do(e)
	}
	e := exchange{op: op, target: "/v1/topic/orders/stream?from=earliest&heartbeat=1s"}
	req, err := http.NewRequest(http.MethodGet, s.url+e.target, nil)
	if err != nil {
		s.t.Fatal(err)
	}
	resp, err := s.http.Do(req)
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	var body []byte
	for lines := bufio.NewScanner(resp.Body); lines.Scan() && !bytes.Contains(body, []byte("data: {")); {
		body = append(body, lines.Bytes()...)
	}
	s.check(e, req, resp, body)
}

func (s *session) consume() {
	const put, post = "PUT /v1/consumer/register", "POST /v1/consumer/register"
	const poll, commit, goodbye = "POST /v1/consumer/poll", "POST /v1/consumer/commit", "POST /v1/consumer/goodbye"
	const nack = "POST /v1/consumer/nack"
	const me = "?consumerId=c1"
	plain := []string{"Accept", asJSON}
	records := []string{"Accept", asRecords}
	for _, e := range []exchange{
		{poll, "/v1/consumer/poll" + me, records, "", 409, "Consumer not registered"},
		{put, "/v1/consumer/register" + me + "&group=billing&topic=orders&onNewGroup=startFromEarliest", nil, "", 200, "OK"},
		{put, "/v1/consumer/register" + me + "&group=billing&topic=orders", nil, "", 200, "Already registered"},
		{post, "/v1/consumer/register" + me + "&group=other&topic=orders", nil, "", 400, "different parameters"},
		{put, "/v1/consumer/register" + me, nil, "", 400, "can not be empty"},
		{put, "/v1/consumer/register?consumerId=c2&topic=orders&onNewGroup=sometimes", nil, "", 400, "Invalid offset reset policy value"},
		{post, "", []string{"Content-Type", asJSON}, `{"id":"bound","group":"bound","topics":["orders"],"onNewGroup":1}`, 200, "OK"},
		{post, "", []string{"Content-Type", asJSON}, `{"id":1}`, 400, "Invalid ConsumerInfo payload"},
		{poll, "/v1/consumer/poll" + me + "&maxRecords=2&wait=2s", plain, "", 400, "would omit keys"},
		{poll, "/v1/consumer/poll" + me + "&maxRecords=2&wait=2s", nil, "", 200, `"records":[`},
		{poll, "/v1/consumer/poll" + me + "&ack=none", records, "", 200, `"records":[`},
		{poll, "/v1/consumer/poll" + me + "&wait=forever", records, "", 400, "use a number and a unit"},
	} {
		s.do(e)
	}
	resp, _ := s.do(exchange{poll, "/v1/consumer/poll" + me + "&ack=none&maxRecords=1", records, "", 200, ""})
	id := resp.Header.Get("Skein-Poll-Id")
	if resp, _ = s.do(exchange{poll, "/v1/consumer/poll" + me + "&wait=1s&ack=" + id, nil, "", 200, ""}); resp.Header.Get("Skein-Ack") != "committed" {
		s.t.Errorf("Skein-Ack is %q", resp.Header.Get("Skein-Ack"))
	}
	id = resp.Header.Get("Skein-Poll-Id")
	for _, e := range []exchange{
		{poll, "/v1/consumer/poll" + me, nil, "", 400, "ack=none"},
		{put, "/v1/consumer/register?consumerId=c2&topic=orders&ackMode=implicit", nil, "", 400, "9252"},
		{commit, "/v1/consumer/commit" + me, nil, "", 400, "Skein-Poll-Id"},
		{commit, "/v1/consumer/commit" + me, []string{"Content-Type", asJSON}, `{"positions":[]}`, 400, "names no positions"},
		{nack, "/v1/consumer/nack" + me, []string{"Content-Type", asJSON}, `{"records":[{"topic":"orders","partition":0,"offset":9999}]}`, 400, "not among this consumer's unacknowledged records"},
		{nack, "/v1/consumer/nack" + me, []string{"Content-Type", asJSON}, `{"ack":"0.abc-1"}`, 409, "ack"},
		{nack, "/v1/consumer/nack" + me + "&ack=" + id, []string{"Content-Type", asJSON}, `{"delay":"0","reason":"not now"}`, 204, ""},
		{nack, "/v1/consumer/nack?consumerId=nobody", nil, "", 409, "not registered"},
		{commit, "/v1/consumer/commit" + me + "&ack=" + id, nil, "", 204, ""},
		{commit, "/v1/consumer/commit" + me + "&ack=0.abc-1", nil, "", 409, "ack"},
		{commit, "/v1/consumer/commit?consumerId=nobody", nil, "", 409, "not registered"},
		{"POST /v1/consumer/heartbeat", "/v1/consumer/heartbeat" + me, nil, "", 204, ""},
		{"POST /v1/consumer/heartbeat", "/v1/consumer/heartbeat?consumerId=nobody", nil, "", 409, "not registered"},
		{goodbye, "/v1/consumer/goodbye?consumerId=nobody", nil, "", 409, "not registered"},
	} {
		s.do(e)
	}
	for range 20 { // until nothing is left
		resp, _ := s.http.Post(s.url+"/v1/consumer/poll"+me+"&ack="+id, "", nil)
		if resp == nil {
			break
		}
		resp.Body.Close()
		id = resp.Header.Get("Skein-Poll-Id")
		if resp.StatusCode == 204 {
			break
		}
	}
	s.do(exchange{poll, "/v1/consumer/poll" + me, nil, "", 204, ""})
}

func (s *session) kafkaTransactions() {
	const list, one, abort = "GET /v1/transactions", "GET /v1/transactions/{id}", "POST /v1/transactions/{id}/abort"
	s.do(exchange{list, "", nil, "", 200, `{"transactions":[]}`})
	s.b.Begin("billing/0", "orders")
	for _, e := range []exchange{
		{list, "", nil, "", 200, `"state":"Ongoing"`},
		{list, "/v1/transactions?state=Ongoing", nil, "", 400, "must be"},
		{one, "/v1/transactions/billing%2F0", nil, "", 200, `"partitions":[{"topic":"orders","partition":0}]`},
		{one, "/v1/transactions/nothing", nil, "", 404, "unknown transactional id"},
		{abort, "/v1/transactions/nothing/abort", nil, "", 404, "unknown transactional id"},
		{abort, "/v1/transactions/billing%2F0/abort", nil, "", 200, `"id":"billing/0"`},
		{abort, "/v1/transactions/billing%2F0/abort", nil, "", 409, "no open transaction"},
		{list, "/v1/transactions?state=all", nil, "", 200, `Abort"`},
	} {
		s.do(e)
	}
}

func (s *session) groups() {
	const all, one, seek = "/v1/groups", "/v1/groups/{group}", "POST /v1/groups/{group}/seek"
	const config, redeliver = "/v1/groups/{group}/config", "POST /v1/groups/{group}/redeliver"
	json := []string{"Content-Type", asJSON}
	for _, e := range []exchange{
		{"GET " + all, "", nil, "", 200, `"name":"billing"`},
		{"GET " + one, "/v1/groups/billing", nil, "", 200, `"owner":"c1"`},
		{"GET " + one, "/v1/groups/nothing", nil, "", 404, "unknown group"},
		{"GET " + one, "/v1/groups/%01", nil, "", 400, "control character"},
		{seek, "/v1/groups/billing/seek", json, `{"topic":"orders","to":"earliest"}`, 409, ""},
		{seek, "/v1/groups/billing/seek", json, `{"topic":"orders","to":"nowhere"}`, 400, "must be one of"},
		{seek, "/v1/groups/billing/seek", json, `{"topic":"nothing","to":"latest","force":true}`, 404, "unknown topic"},
		{seek, "/v1/groups/billing/seek", json, `{"topic":"orders","to":"earliest","force":true}`, 200, `"positions":[`},
		{"GET " + config, "/v1/groups/billing/config", nil, "", 200, `"deadLetterTopic":"dlq.billing"`},
		{"PATCH " + config, "/v1/groups/billing/config", json, `{"maxDeliveries":3,"retryDelay":"2s"}`, 200, `"maxDeliveries":3`},
		{"PATCH " + config, "/v1/groups/billing/config", json, `{"maxDeliveries":-3}`, 400, "must be between"},
		{redeliver, "/v1/groups/billing/redeliver", json, `{"topic":"orders","partition":0,"offset":99999}`, 410, "gone"},
		{redeliver, "/v1/groups/nothing/redeliver", json, `{"topic":"nothing","partition":0,"offset":0}`, 404, "unknown topic"},
		{redeliver, "/v1/groups/billing/redeliver", json, s.stored, 204, ""},
		{"POST /v1/consumer/heartbeat", "/v1/consumer/heartbeat?consumerId=c1", json, `{"blocked":[{"topic":"orders","partition":0,"offset":0,"error":"e"}]}`, 204, ""},
		{"GET " + one + "/blocked", "/v1/groups/billing/blocked", nil, "", 200, `"error":"e"`},
		{"POST " + one + "/skip", "/v1/groups/billing/skip", json, s.stored, 204, ""},
		{"POST " + one + "/skip", "/v1/groups/billing/skip", json, s.stored, 409, "already passed"},
		{"DELETE " + one, "/v1/groups/billing", nil, "", 409, ""},
		{"DELETE " + one + "/topics/{topic}", "/v1/groups/billing/topics/orders", nil, "", 409, "subscribe"},
		{"POST /v1/consumer/goodbye", "/v1/consumer/goodbye?consumerId=c1&commit=false", nil, "", 200, "OK"},
		{seek, "/v1/groups/billing/seek", json, `{"topic":"orders","partition":0,"to":"time","time":"2020-01-01T00:00:00Z"}`, 200, `"to":0`},
		{seek, "/v1/groups/billing/seek", json, `{"topic":"orders","partition":0,"to":"offset","offset":0}`, 200, `"positions":[`},
		{"GET " + one, "/v1/groups/billing", nil, "", 200, `"members":[]`},
		{"DELETE " + one + "/topics/{topic}", "/v1/groups/billing/topics/orders", nil, "", 204, ""},
		{seek, "/v1/groups/billing/seek", json, `{"topic":"orders","to":"earliest"}`, 200, `"positions":[`},
		{"DELETE " + one, "/v1/groups/billing", nil, "", 204, ""},
		{"DELETE " + one, "/v1/groups/billing", nil, "", 404, "unknown group"},
	} {
		s.do(e)
	}
}

// lag uses its own broker, so that the monitor sees exactly one group and one topic.
func (s *session) lag() {
	b := nodetest.Start(s.t, "--lag-refresh=50ms")
	s.url = b.URL
	defer func() { s.url = s.b.URL }()
	b.Create("t", 1)
	for range 2 {
		b.Do("POST /v1/topic/t/messages", "{}", nil)
	}
	b.Do("POST /v1/groups/judged/seek", `{"topic":"t","to":"offset","offset":1}`, nil)
	nodetest.Await(s.t, "the monitor to see the group", func() bool {
		var list struct{ Consumers []string }
		b.Do("GET /v3/kafka/skein/consumer", "", &list)
		return len(list.Consumers) > 0
	})

	const cluster, group = "/v3/kafka/{cluster}", "/v3/kafka/{cluster}/consumer/{consumer}"
	for _, e := range []exchange{
		{"GET /v1/groups/{group}/lag", "/v1/groups/judged/lag", nil, "", 200, `"lag":1,`},
		{"GET /v1/groups/{group}/lag", "/v1/groups/nothing/lag", nil, "", 404, "unknown group"},
		{"GET /v3/kafka", "", nil, "", 200, `"clusters":["skein"]`},
		{"GET " + cluster, "/v3/kafka/skein", nil, "", 200, `"module":{`},
		{"GET " + cluster, "/v3/kafka/nothing", nil, "", 404, "cluster module not found"},
		{"GET " + cluster + "/topic", "/v3/kafka/skein/topic", nil, "", 200, `"topics":["t"]`},
		{"GET " + cluster + "/topic/{topic}", "/v3/kafka/skein/topic/t", nil, "", 200, `"offsets":[2]`},
		{"GET " + cluster + "/topic/{topic}/consumers", "/v3/kafka/skein/topic/t/consumers", nil, "", 200, `"consumers":["judged"]`},
		{"GET " + cluster + "/consumer", "/v3/kafka/skein/consumer", nil, "", 200, `"consumers":["judged"]`},
		{"GET " + group, "/v3/kafka/skein/consumer/judged", nil, "", 200, `"current-lag":1`},
		{"GET " + group + "/status", "/v3/kafka/skein/consumer/judged/status", nil, "", 200, `"partitions":[]`},
		{"GET " + group + "/lag", "/v3/kafka/skein/consumer/judged/lag", nil, "", 200, `"totallag":1`},
		{"GET " + group + "/lag", "/v3/kafka/skein/consumer/no%2Fthing/lag", nil, "", 404, `"group":"no/thing"`},
		{"DELETE " + group + "/topic/{topic}", "/v3/kafka/skein/consumer/judged/topic/other", nil, "", 200, "removed"},
		{"DELETE " + group, "/v3/kafka/skein/consumer/judged", nil, "", 200, "removed"},
	} {
		s.do(e)
	}
}

func (s *session) cluster() {
	s.do(exchange{"GET /v1/brokers", "", nil, "", 200, `"names":["127.0.0.1"]`})
	s.do(exchange{"GET /v1/cluster", "", nil, "", 200, `"generations":[{`})
	s.do(exchange{"GET /v1/generations", "/v1/generations?key=a", nil, "", 200, `"reason":"genesis"`})
	s.do(exchange{"GET /v1/generations", "/v1/generations?token=x", nil, "", 400, "64-bit integer"})
	s.upkeep()
	s.do(exchange{"GET /v1/openapi.yaml", "", nil, "", 200, "openapi: 3.1.0"})
	s.do(exchange{"GET /metrics", "", nil, "", 200, ""})
	s.do(exchange{"GET /healthz/live", "", nil, "", 200, "ok"})
	s.do(exchange{"GET /healthz/ready", "", nil, "", 200, "true"})
	s.do(exchange{"GET /healthz/ready", "/healthz/ready?caughtUp=maybe", nil, "", 400, "caughtUp"})
	s.do(exchange{"GET /v1/cluster", "/v1/cluster?checkList=maybe", nil, "", 400, "checkList"})
	s.do(exchange{"GET /status", "", nil, "", 200, "Client discovery server listening on " + strings.TrimPrefix(s.b.ClientAddr, "127.0.0.1:") + "\n"})

	s.url = serveDegraded(s.t)
	s.do(exchange{"POST /v1/cluster/recover", "", []string{"Content-Type", asJSON},
		`{"lost":[{"ordinal":1,"disk":"11111111-1111-4111-8111-111111111111"}]}`, 200, `"gone":[{"start":"0","version":1}]`})
	s.do(exchange{"POST /v1/transactions", "", nil, `{"topic":"a","value":1}`, 202, `"status":"pending"`})
	s.do(exchange{"GET /healthz/ready", "", nil, "", 503, "test: not yet"})
	s.do(exchange{"GET /status", "", nil, "", 503, "unavailable"})
}

func (s *session) upkeep() {
	const one, logs, sum = "GET /v1/brokers/{ordinal}", "GET /v1/brokers/{ordinal}/logs", "GET /v1/brokers/{ordinal}/logs/{topic}/{partition}/sum"
	const recover = "POST /v1/cluster/recover"
	json := []string{"Content-Type", asJSON}
	topics := "/v1/brokers/0/logs/" + topology.TopicsTopic.ID.String()
	for _, e := range []exchange{
		{one, "/v1/brokers/0", nil, "", 200, `"size":1`},
		{one, "/v1/brokers/1", nil, "", 400, "must be from 0 to 0"},
		{logs, "/v1/brokers/0/logs?limit=2", nil, "", 200, `"more":true`},
		{logs, "/v1/brokers/0/logs?after=" + topology.TopicsTopic.ID.String() + "/3", nil, "", 200, `"logs":[`},
		{logs, "/v1/brokers/0/logs?after=x", nil, "", 400, "on the previous page"},
		{logs, "/v1/brokers/x/logs", nil, "", 400, "must be from"},
		{sum, topics + "/0/sum?from=0&to=5&maxBytes=100", nil, "", 200, `"sum":"`},
		{sum, topics + "/0/sum?from=5&to=0", nil, "", 400, "must be from 5 to"},
		{sum, topics + "/x/sum", nil, "", 400, "non-negative integer"},
		{sum, "/v1/brokers/0/logs/orders/0/sum", nil, "", 400, "must be a UUID"},
		{"POST /v1/cluster/upgrade", "", nil, "", 200, `"active":9`},
		{"PUT /v1/cluster/repair-rate", "", json, `{"bytesPerSecond":1048576}`, 200, `"confirmed":[0]`},
		{"PUT /v1/cluster/repair-rate", "", json, `{"bytesPerSecond":5}`, 400, "must be from 1024"},
		{"PUT /v1/cluster/repair-rate", "", json, `{}`, 400, "bytesPerSecond is required"},
		{recover, "", json, `{"lost":[]}`, 400, "no disk is named"},
		{"POST /v1/backups", "", nil, "", 409, "backups are off"},
		{"POST /v1/backups/adopt", "", nil, "", 409, "no archive-url"},
	} {
		s.do(e)
	}
}
