package producehttp

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

func TestExpansionAboveTheLimitIsRejected(t *testing.T) {
	header := "Skein-Header: h=" + strings.Repeat("x", 30_000)
	for _, c := range []struct{ name, query, media, header, body string }{
		{"lines", "", typeLines, "", strings.Repeat("1\n", 300_000)},
		{"array", "?split=array", typeJSON, "", "[1" + strings.Repeat(",1", 300_000) + "]"},
		{"frames", "", typeFrames, "", strings.Repeat("\x00\x00\x00\x011", 300_000)},
		{"records", "", typeRecords, "", strings.Repeat(`{"value":1}`, 150_000)},
		{"record headers", "", typeRecords, "", strings.Repeat(`{"value":1,"headers":[["a",1]`+strings.Repeat(`,["a",1]`, 99)+`]}`, 5000)},
		{"repeated key", "?partitionKey=" + strings.Repeat("k", 255), typeLines, "", strings.Repeat("1\n", 100_000)},
		{"repeated header", "", typeLines, header, strings.Repeat("1\n", 1000)},
	} {
		d := newTestHandler(t, producing.CoalescerConfig{MemoryBudget: 1 << 20}, nil)
		w := d.do(fixture.Call{Query: c.query, Headers: []string{"Content-Type: " + c.media, c.header}, Body: c.body})
		if w.Code != 413 || !strings.Contains(fixture.Detail(w), "send fewer records") {
			t.Errorf("%s: %d %s", c.name, w.Code, w.Body)
		}
		d.AwaitNoMemory(t)
	}
}

func TestLongReceiptListIsComplete(t *testing.T) {
	const n = 70_000 // costs more than singlePassCost
	for _, fast := range []bool{true, false} {
		s := servePublic(t, fast)
		response := s.talk(t, post(messages+"?split=lines", "Accept: application/json\r\n", strings.Repeat("1\n", n)))
		head, body, _ := strings.Cut(response, "\r\n\r\n")
		var receipts []struct{ Offset int }
		if err := json.Unmarshal([]byte(body), &receipts); err != nil || len(receipts) != n || receipts[n-1].Offset != n-1 ||
			!strings.Contains(head, fmt.Sprintf("Content-Length: %d\r", len(body))) {
			t.Errorf("fast=%v: %d receipts, %v after %q", fast, len(receipts), err, head)
		}
		s.AwaitNoMemory(t)
	}
}

// A large request is decoded twice, and the first pass reuses the decoder's memory.
func TestSecondPassKeepsJSONRecordsIntact(t *testing.T) {
	d := deterministicHandler(t)
	var body, want strings.Builder
	for i := range 40_000 {
		fmt.Fprintf(&body, `{"value":{"$text":"\t%d"},"headers":{"h":%[1]d}}`, i)
		fmt.Fprintf(&want, `null="\t%d"@42 h:"%[1]d";`, i)
	}
	d.handler.cfg.MaxRequestBytes = int64(body.Len())
	w := d.do(fixture.Call{Headers: []string{"Content-Type: " + typeRecords}, Body: body.String()})
	if w.Code != 200 || fixture.Show(d.Store.Records(t, fixture.TopicA.Log(0))) != want.String() {
		t.Errorf("%d %s: the stored records differ from the input", w.Code, w.Body)
	}
	d.AwaitNoMemory(t)
}

func TestTranscodedCopyIsChargedBeforeItIsMade(t *testing.T) {
	const size = 4 << 20
	d := newTestHandler(t, producing.CoalescerConfig{MemoryBudget: 1 << 20}, func(cfg *Config) { cfg.MaxRequestBytes = 4 * size })
	if err := d.Budget().Reserve(1); err != nil { // the only holder could exceed the budget
		t.Fatal(err)
	}
	defer d.Budget().Release(1)
	req := &request{body: bytes.Repeat([]byte{0xe9}, size), contentType: "text/plain; charset=latin1"}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := d.handler.toUTF8(req)
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; !errors.Is(err, topology.ErrBusy) || allocated > size {
		t.Errorf("got %v after allocating %d bytes", err, allocated)
	}
}
