package api_test

import (
	"fmt"
	"net/http"
	"net/http/httputil"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
)

// expect sends "METHOD /path" and checks that the raw response contains each of want.
func expect(t *testing.T, b *nodetest.Broker, request, body string, want ...string) http.Header {
	t.Helper()
	method, path, _ := strings.Cut(request, " ")
	req, err := http.NewRequestWithContext(t.Context(), method, b.URL+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Accept", "application/json, */*")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	raw, err := httputil.DumpResponse(resp, true)
	for _, part := range want {
		if err != nil || !strings.Contains(string(raw), part) {
			t.Errorf("%s %s: want %q in %s (%v)", request, body, part, raw, err)
		}
	}
	return resp.Header
}

// secondRecord ends a poll response that has both records of startWithRecords.
const secondRecord = `"value":2}]`

func startWithRecords(t *testing.T) *nodetest.Broker {
	b := nodetest.Start(t)
	b.Create("t", 3)
	b.Do("POST /v1/topic/t/messages?partition=0&split=lines", "1\n2", nil)
	return b
}

func TestInputOfRegistration(t *testing.T) {
	b := startWithRecords(t)
	const register = "PUT /v1/consumer/register"
	expect(t, b, register, `{"consumer_id":"c","group.id":"g","topic":"t","ack_mode":"explicit","autoOffsetReset":"earliest","idle_timeout":3600000}`,
		"Skein-Ack-Mode: explicit", "idleTimeout 1h exceeds")
	expect(t, b, "POST /v1/consumer/poll?consumerId=c", "", secondRecord)
	expect(t, b, register+"?consumerId=d&topic=t&idleTimeout=1h", `{"group":"g"}`, "400 Bad", "in the body belong next to")
	expect(t, b, register+"?consumerId=e&topic=t", `{"ackMode":`, "400 Bad", "malformed body")
	expect(t, b, register+"?group=h", `{"id":"f","topics":["t"],"ackMode":"explicit"}`, "400 Bad", "in the query belong next to")
	expect(t, b, register, `{"id":"j","topic":"t","grup":"g"}`, "400 Bad", `did you mean \"group\"?`)
	b.Create("u", 1)
	if h := expect(t, b, register+"?consumerId=i&topic=t&topic=u&idleTimeout=2m", "", "200 OK"); h.Get("Skein-Warning") != "" {
		t.Errorf("unexpected warning: %v", h)
	}
}

func TestInputInConsumerBodies(t *testing.T) {
	b := startWithRecords(t)
	for i, c := range []struct {
		route, body, response string
		committed             int
	}{
		{"goodbye?ack=ID", `{"commit":false}`, "200 OK", 0},
		{"goodbye?ack=ID", `commit=false`, "200 OK", 0},
		{"goodbye?", "", "200 OK", 0},
		{"goodbye?", `{"ack":"none"}`, "200 OK", 0},
		{"goodbye?", `{"dryRun":true}`, "400 Bad", 0},
		{"goodbye?ack=ID&commit=true", `{"commit":false}`, "query also sets", 2},
		{"goodbye?ack=ID", `bye`, "400 Bad", 0},
		{"poll?", `{"ack":"none","limit":1}`, `"value":1}]`, 0},
		{"commit?", `{"ack":"ID"}`, "204 No", 2},
		{"commit?", `{"ack":"0.abc-1"}`, "409 Conflict", 0},
		{"commit?", `{"ack":"ID","positions":[]}`, "400 Bad", 0},
		{"commit?", `{"ack":"ID","positions":null}`, "400 Bad", 0},
		{"commit?", `{"ack":"ID","positions":[{"topic":"t","partition":0,"offset":1}]}`, "204 No", 1},
	} {
		name := fmt.Sprint("c", i)
		b.Join(name, name, "t")
		id := expect(t, b, "POST /v1/consumer/poll?consumerId="+name, "", secondRecord).Get("Skein-Poll-Id")
		expect(t, b, "POST /v1/consumer/"+strings.ReplaceAll(c.route, "ID", id)+"&consumerId="+name, strings.ReplaceAll(c.body, "ID", id), c.response)
		if got := b.Committed(name, "t", 0); got != c.committed {
			t.Errorf("%s %s: committed %d, want %d", c.route, c.body, got, c.committed)
		}
	}
}

func TestAckThatCannotBeAnID(t *testing.T) {
	b := startWithRecords(t)
	b.Join("g", "c", "t")
	const poll = "POST /v1/consumer/poll?consumerId=c&ack="
	id := expect(t, b, poll+"none", "", secondRecord).Get("Skein-Poll-Id")
	for _, ack := range []string{"undefined", "null", "None", "$id", "1", id + "%0D", "%22" + id + "%22"} {
		for _, route := range []string{"poll", "commit", "nack", "goodbye"} {
			expect(t, b, "POST /v1/consumer/"+route+"?consumerId=c&ack="+ack, "", "400 Bad", "must be the Skein-Poll-Id")
		}
		expect(t, b, poll+"none&ahead="+ack, "", "400 Bad", "must be the Skein-Poll-Id")
	}
	expect(t, b, poll+"0.sABC234-1", "", "400 Bad", "or none") // the id of a stream's event
	for _, unknown := range []string{"0.0123456789ab-1", "0.0123456789ab-1@t/0:1"} {
		expect(t, b, poll+unknown, "", "200 OK", "Skein-Ack: unknown", secondRecord)
	}
}

func TestDefaultAcceptOfAxiosGetsRecords(t *testing.T) {
	s := newSession(t)
	s.do(exchange{produceOp, "/v1/topic/t/messages?partitionKey=ann", nil, "7", 200, "OK"})
	s.b.Join("g", "c", "t")
	const poll = "/v1/consumer/poll?consumerId=c&ack=none"
	s.do(exchange{pollOp, poll, []string{"Accept", "application/json, text/plain, */*"}, "", 200, `"key":"ann"`})
	s.do(exchange{pollOp, poll, []string{"Accept", asJSON}, "", 400, asRecords})
}

func TestInputThatLimitsAWrite(t *testing.T) {
	b := startWithRecords(t)
	const seek, toEnd = "POST /v1/groups/g/seek", `{"topic":"t","to":"latest"}`
	expect(t, b, seek, `{"topic":"t","to":"earliest"}`, "200 OK")
	expect(t, b, seek+"?partition=1", toEnd, "200 OK", `"partition":1`)
	for request, body := range map[string]string{
		"DELETE /v1/topics/t?dryRun=true":    "",
		"DELETE /v1/topics/t?dry-run":        "",
		"DELETE /v1/topics/t":                `{"dry_run":true}`,
		"DELETE /v1/topics/t?partition=1":    "",
		"DELETE /v1/groups/g?topic=u":        "",
		"POST /v1/topic/t/messages?dryRun=1": "3",
		seek + "?dryRun=All":                 toEnd,
		seek + "?partition=":                 toEnd,
		seek + "?partitions=1,2":             toEnd,
		seek + "?partition=1":                `{"topic":"t","to":"latest","partition":0}`,
	} {
		expect(t, b, request, body, "400 Bad")
	}
	if n, committed := b.Count("t"), b.Committed("g", "t", 0); n != 2 || committed != 0 {
		t.Errorf("%d records and committed offset %d, want 2 and 0", n, committed)
	}
	expect(t, b, "DELETE /v1/topics/t", "{}", "204 No")
}
