package api_test

import (
	"bufio"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/node/nodetest"
)

const (
	produceOp = "POST /v1/topic/{topic}/messages"
	readOp    = "GET /v1/topic/{topic}/partitions/{partition}/records"
	streamOp  = "GET /v1/topic/{topic}/stream"
	pollOp    = "POST /v1/consumer/poll"
)

// newSession starts a broker that has the topic t, with one partition.
func newSession(t *testing.T) *session {
	b := nodetest.Start(t)
	b.Create("t", 1)
	s := &session{t: t, b: b, url: b.URL, doc: document(t), seen: map[string]bool{}}
	s.http = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 20 * time.Second}
	return s
}

func TestWebhookKeepsItsSignatureAndBytes(t *testing.T) {
	s := newSession(t)
	const hook, read = "/v1/topic/t/messages?keepHeaders=X-Signature,x-event", "/v1/topic/t/partitions/0/records"
	const body = "\ufeff{\"n\": 1.10}\r\n"
	signed := func(signature string) []string {
		return []string{"Content-Type", "application/json; charset=utf-8", "X-Signature", signature, "X-Event", "a", "X-Event", "b", "X-Other", "c", "Idempotency-Key", "1"}
	}
	for _, e := range []exchange{
		{produceOp, hook, signed("first"), body, 200, "OK"},
		{produceOp, hook, signed("a retry is signed anew"), body, 200, "OK"},
		{produceOp, "/v1/topic/t/messages", nil, "1.10\n", 200, "OK"},
		{produceOp, "/v1/topic/t/messages", nil, "\xff", 200, "OK"},
		{readOp, read + "?raw=true", nil, "", 200, `"headers":[["x-signature","first"],["x-event","a"],["x-event","b"]],"value":"` + "\ufeff" + `{\"n\": 1.10}\r\n","text":true},{"offset":1`},
		{readOp, read + "?raw=true&offset=1", nil, "", 200, `"value":"1.10\n","text":true}`},
		{readOp, read + "?raw=true&offset=2", nil, "", 200, `"value":{"$base64":"/w=="}}`},
		{readOp, read + "?offset=1", nil, "", 200, "\"value\":1.10\n}"},
		{readOp, read + "?raw=true&decode=true", nil, "", 400, "cannot be combined"},
		{"PUT /v1/consumer/register", "/v1/consumer/register?consumerId=c&topic=t&from=earliest", nil, "", 200, ""},
		{pollOp, "/v1/consumer/poll?consumerId=c&ack=none&raw=true", nil, "", 200, `"value":"1.10\n","text":true}`},
		{pollOp, "/v1/consumer/poll?consumerId=c&ack=none&raw=true&chunks=all", []string{"Accept", asRecords}, "", 200, `"1.10\n"`},
		{produceOp, hook + ",Authorization", nil, "1", 400, "credentials"},
		{produceOp, hook + "&keep_header=cookie", nil, "1", 200, "OK"}, // the documented name takes precedence
		{produceOp, hook + "&bodySHA256=00", nil, "1", 200, "OK"},      // as Twilio adds it
		{produceOp, hook + "&keepHeaders=cookie", nil, "1", 400, "credentials"},
		{produceOp, hook + ",webhook-*", nil, "1", 400, "header names"},
	} {
		s.do(e)
	}
	if resp, _ := s.do(exchange{produceOp, hook, []string{"X-Event", "a"}, "1", 200, "OK"}); !strings.Contains(resp.Header.Get("Skein-Warning"), `no header "x-signature"`) {
		t.Errorf("warning %q", resp.Header.Get("Skein-Warning"))
	}
}

// events returns the lines of a stream, up to the first heartbeat.
func (s *session) events(query string, header ...string) (lines []string) {
	s.t.Helper()
	req, err := http.NewRequest(http.MethodGet, s.url+"/v1/topic/t/stream?heartbeat=1s&"+query, nil)
	if err != nil {
		s.t.Fatal(err)
	}
	for pair := range slices.Chunk(header, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	resp, err := s.http.Do(req)
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	for scanner := bufio.NewScanner(resp.Body); scanner.Scan(); lines = append(lines, scanner.Text()) {
		if scanner.Text() == ":" {
			return lines
		}
	}
	s.t.Fatalf("%s: no heartbeat in %q", query, lines)
	return nil
}

func TestStreamFilters(t *testing.T) {
	t.Parallel()
	s := newSession(t)
	s.do(exchange{produceOp, "/v1/topic/t/messages", []string{"Content-Type", asRecords}, `
		{"key":"ann","value":"a","headers":{"region":"eu"}} {"key":"anna","value":"b","headers":{"region":"eu","vip":""}}
		{"key":"ann","value":"c","headers":{"region":"us","vip":"1"}} {"value":"d"}`, 200, "OK"})
	values := func(lines []string) (all string) {
		for _, line := range lines {
			var record struct{ Value string }
			if json.Unmarshal([]byte(strings.TrimPrefix(line, "data: ")), &record) == nil {
				all += record.Value
			}
		}
		return all
	}
	lines := s.events("from=1h&key=ann")
	if got := values(lines); got != "ac" {
		t.Errorf("key=ann: %q", got)
	}
	// The heartbeat's id is past the last record, which did not match.
	if id, ok := strings.CutPrefix(lines[len(lines)-1], "id: "); !ok || values(s.events("lastEventId="+id)) != "" {
		t.Errorf("the heartbeat does not carry the position: %q", lines)
	}
	lines = s.events("from=earliest&header=region=eu&header=vip&r=7", "Accept", "text/event-stream", "Cache-Control", "no-cache", "Sec-Fetch-Mode", "cors")
	if values(lines) != "b" {
		t.Errorf("two headers and a polyfill's parameter: %q", lines)
	}
	for _, query := range []string{"key=", "header=", "key=a&key=b", "key=a&group=g", "header=__skein.x", "header=a&Header=b", "last=1", "filter=a", "header.region=eu", "keyPrefix=a", "customer=7"} {
		s.do(exchange{streamOp, "/v1/topic/t/stream?" + query, nil, "", 400, ""})
	}
	for _, e := range []exchange{
		{readOp, "/v1/topic/t/partitions/0/records?key=ann", nil, "", 400, "unknown"},
		{pollOp, "/v1/consumer/poll?consumerId=c&header=vip", nil, "", 400, "unknown"},
		{pollOp, "/v1/consumer/poll?consumerId=c", nil, `{"key":"ann"}`, 400, "unknown"},
		{"PUT /v1/consumer/register", "/v1/consumer/register?consumerId=c&topic=t&partitionKey=ann", nil, "", 400, "unknown"},
	} {
		s.do(e)
	}
}

// A generated client commits only the responses that it names.
func TestDocumentedPollCommitsNothingUnseen(t *testing.T) {
	s := newSession(t)
	const poll = "/v1/consumer/poll?consumerId=c&format=json"
	s.do(exchange{produceOp, "/v1/topic/t/messages", nil, "7", 200, "OK"})
	resp, _ := s.do(exchange{"PUT /v1/consumer/register", "/v1/consumer/register?consumerId=c&topic=t&topic=tpyo&from=earliest", nil, "", 200, ""})
	if warning := resp.Header.Get("Skein-Warning"); !strings.Contains(warning, `"tpyo" does not exist`) {
		t.Errorf("warning %q", warning)
	}
	var result struct{ PollID string }
	for range 2 {
		_, body := s.do(exchange{pollOp, poll + "&ack=none", []string{"Accept", asJSON}, "", 200, `"value":7`})
		if err := json.Unmarshal([]byte(body), &result); err != nil {
			t.Fatal(err)
		}
	}
	s.do(exchange{pollOp, poll + "&ack=" + result.PollID, nil, "", 204, ""})
	s.do(exchange{pollOp, "/v1/consumer/poll?consumerId=c&format=xml", nil, "", 400, "must be json"})
	for _, op := range []string{pollOp, "POST /v1/consumer/commit", "POST /v1/consumer/goodbye"} {
		if !operations(s.doc)[op].Parameters.GetByInAndName("query", "ack").Required {
			t.Errorf("%s: the document lets a client omit ack", op)
		}
	}
}
