package producehttp

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/producing"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

const writesPath = "/v1/topic/a/writes"

type reportedWrite struct {
	Status, Partition, Offset int
	Duplicate                 bool
	Detail                    string
}

func (d *testHandler) writes(t *testing.T, writes ...string) (outcomes []reportedWrite) {
	t.Helper()
	w := d.do(fixture.Call{Path: writesPath, Body: "[" + strings.Join(writes, ",") + "]"})
	if err := json.Unmarshal(w.Body.Bytes(), &outcomes); err != nil || len(outcomes) != len(writes) {
		t.Fatalf("status %d: %s", w.Code, w.Body)
	}
	return outcomes
}

func TestWritesKeepTheirOwnOutcomes(t *testing.T) {
	d := newTestHandler(t, producing.CoalescerConfig{}, nil)
	d.writes(t, `{"record":{"value":0},"partition":0,"idempotencyKey":"used"}`)
	cases := []struct {
		write  string
		status int
		detail string
	}{
		{`{"record":{"value":1},"partition":0}`, 200, ""},
		{`{"record":{"value":1},"partition":9999}`, 400, "partition 9999"},
		{`{"record":{"value":1},"partition":0,"idempotencyKey":"used"}`, 422, "another request"},
		{`{"record":{"value":1},"idempotencyKey":""}`, 400, "Idempotency-Key"},
		{`{"record":{"value":1},"delay":"soon"}`, 400, "delay"},
		{`{"record":{"value":1},"dealy":"1s"}`, 400, "dealy"},
		{`{"record":{"value":"` + strings.Repeat("x", 1<<20) + `"}}`, 413, "maxRecordBytes"},
		{`{"record":{"records":[{"value":1},{"value":2}]}}`, 400, "exactly one"},
		{`{}`, 400, "record"},
		{`7`, 400, "write"},
		{`{"record":{"value":2},"partition":0,"delay":null}`, 200, ""},
	}
	var writes []string
	for _, c := range cases {
		writes = append(writes, c.write)
	}
	for i, got := range d.writes(t, writes...) {
		if c := cases[i]; got.Status != c.status || !strings.Contains(got.Detail, c.detail) {
			t.Errorf("%.80s: got %+v, want status %d with %q", c.write, got, c.status, c.detail)
		}
	}
	if next := d.writes(t, cases[0].write)[0]; next.Offset != 3 {
		t.Errorf("the partition had %d records, want 3", next.Offset)
	}
	d.AwaitNoMemory(t)
}

func TestWriteIsStoredOnceOnEitherRoute(t *testing.T) {
	d := newTestHandler(t, producing.CoalescerConfig{}, nil)
	const write = `{"idempotencyKey":"k","record":{"value": 1}}`
	twice := d.writes(t, write, write)
	if twice[0].Duplicate == twice[1].Duplicate || twice[0].Offset != twice[1].Offset {
		t.Errorf("one key twice in a request: %+v", twice)
	}
	alone := d.do(fixture.Call{Body: `[{"value": 1}]`, Headers: []string{"Content-Type: " + typeRecords, "Idempotency-Key: k"}})
	if alone.Header().Get(headerDuplicate) != "true" {
		t.Errorf("alone, it is no duplicate: status %d: %s", alone.Code, alone.Body)
	}
}

func TestMalformedWritesStoreNothing(t *testing.T) {
	d := newTestHandler(t, producing.CoalescerConfig{}, nil)
	const write = `{"record":{"value":1},"partition":0}`
	for name, call := range map[string]fixture.Call{
		"empty":      {},
		"no array":   {Body: write},
		"truncated":  {Body: "[" + write + ","},
		"too many":   {Body: "[" + strings.Repeat(write+",", maxWrites) + write + "]"},
		"query":      {Body: "[" + write + "]", Query: "?delay=1h"},
		"ordered":    {Body: "[" + write + "]", Query: "?ordered=maybe"},
		"common key": {Body: "[" + write + "]", Headers: []string{"Idempotency-Key: k"}},
	} {
		call.Path = writesPath
		if w := d.do(call); w.Code != http.StatusBadRequest {
			t.Errorf("%s: status %d: %s", name, w.Code, w.Body)
		}
	}
	if first := d.writes(t, write)[0]; first.Status != http.StatusOK || first.Offset != 0 {
		t.Errorf("the first valid write got %+v", first)
	}
	d.AwaitNoMemory(t)
}

func TestBatchesAsWrites(t *testing.T) {
	d := newTestHandler(t, producing.CoalescerConfig{}, nil)
	const batch = `[{"value":1}, {"value":2}]`
	cases := []struct{ write, want string }{
		{`{"records":` + batch + `,"partition":0,"idempotencyKey":"k"}`, `"records":[{"partition":0,"offset":0,`},
		{`{"record":{"value":3},"partition":0}`, `"status":200,"partition":0,"offset":2,`},
		{`{"records":[{"value":4}],"partition":0}`, `"records":[{"partition":0,"offset":3,`},
		{`{"records":` + batch + `,"partition":0,"idempotencyKey":"k"}`, `}],"duplicate":true`},
		{`{"records":[]}`, "must be an array"},
		{`{"records":{"value":1}}`, "must be an array"},
		{`{"records":` + batch + `,"record":{"value":1}}`, "either record or records"},
		{`{"records":[{"records":` + batch + `}]}`, "exactly one"},
		{`{"records":[` + strings.Repeat(`{"value":1},`, maxWriteRecords) + `{"value":1}]}`, "in total"},
	}
	var writes []string
	for _, c := range cases {
		writes = append(writes, c.write)
	}
	w := d.do(fixture.Call{Path: writesPath, Query: "?ordered=true&batches=true", Body: "[" + strings.Join(writes, ",") + "]"})
	var outcomes []json.RawMessage
	if err := json.Unmarshal(w.Body.Bytes(), &outcomes); err != nil || len(outcomes) != len(cases) {
		t.Fatalf("status %d: %s", w.Code, w.Body)
	}
	for i, c := range cases {
		if !strings.Contains(string(outcomes[i]), c.want) {
			t.Errorf("%.80s: got %s, want %s", c.write, outcomes[i], c.want)
		}
	}

	headers := []string{"Content-Type: " + typeRecords, "Idempotency-Key: k"}
	alone := d.do(fixture.Call{Body: batch, Query: "?partition=0", Headers: headers})
	if alone.Header().Get(headerDuplicate) != "true" {
		t.Errorf("alone, the batch is no duplicate: status %d: %s", alone.Code, alone.Body)
	}
	if got := d.writes(t, cases[0].write)[0]; !strings.Contains(got.Detail, "batches=true") {
		t.Errorf("a batch without the parameter: %+v", got)
	}
	d.AwaitNoMemory(t)
}
