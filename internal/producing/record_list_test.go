package producing

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

func (c *Coalescer) awaitNoMemory(t *testing.T) {
	t.Helper()
	until(t, "all memory is released", func() bool { return c.budget.used.Load() == 0 && c.workspace.used.Load() == 0 })
}

func TestExpansionAboveTheLimitIsRejected(t *testing.T) {
	header := "Skein-Header: h=" + strings.Repeat("x", 30_000)
	for _, c := range []struct{ name, query, media, header, body string }{
		{"lines", "", typeLines, "", strings.Repeat("1\n", 300_000)},
		{"array", "?split=array", typeJSON, "", "[1" + strings.Repeat(",1", 300_000) + "]"},
		{"frames", "", typeFrames, "", strings.Repeat("\x00\x00\x00\x011", 300_000)},
		{"records", "", typeRecords, "", strings.Repeat(`{"value":1}`, 150_000)},
		{"record headers", "", typeRecords, "", strings.Repeat(`{"value":1,"headers":{"a":1`+strings.Repeat(`,"a":1`, 99)+`}}`, 5000)},
		{"repeated key", "?partitionKey=" + strings.Repeat("k", 255), typeLines, "", strings.Repeat("1\n", 100_000)},
		{"repeated header", "", typeLines, header, strings.Repeat("1\n", 1000)},
	} {
		d := newHTTPDoor(t, CoalescerConfig{MemoryBudget: 1 << 20}, nil)
		w := d.do(call{query: c.query, headers: []string{"Content-Type: " + c.media, c.header}, body: c.body})
		if w.Code != 413 || !strings.Contains(detail(w), "send fewer records") {
			t.Errorf("%s: %d %s", c.name, w.Code, w.Body)
		}
		d.awaitNoMemory(t)
	}
}

// A request waits for workspace without holding any, and gives up after workspaceWait.
func TestRecordListWaitsEmptyHanded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const others = minWorkspace - 50_000
		workspace := &budget{limit: minWorkspace}
		workspace.used.Store(others)
		req := newRequest()
		req.workspace, req.kind = workspace, bodyRecords
		var want strings.Builder
		for i := range 1000 {
			req.body = fmt.Appendf(req.body, `{"value":{"$text":"\t%d"},"headers":{"h":%[1]d}}`, i)
			fmt.Fprintf(&want, `null="\t%d"@-1 h:"%[1]d";`, i)
		}
		began := time.Now()
		if err := req.parse(t.Context(), 100); !errors.Is(err, topology.ErrBusy) || time.Since(began) != workspaceWait {
			t.Fatalf("with a full workspace: %v after %s", err, time.Since(began))
		}
		done := make(chan error)
		go func() { done <- req.parse(t.Context(), 100) }()
		synctest.Wait()
		if held := workspace.used.Load() - others; held != 0 || cap(req.records) != 0 {
			t.Errorf("a waiting request holds %d bytes and %d records", held, cap(req.records))
		}
		workspace.release(others)
		if err := <-done; err != nil || show(req.records) != want.String() {
			t.Errorf("%d records differ from the input: %v", len(req.records), err)
		}
		if used, least := workspace.used.Load(), int64(1000*recordStruct)+bytesOf(req.records); used < least {
			t.Errorf("%d bytes reserved, want at least %d", used, least)
		}
		if req.free(); workspace.used.Load() != 0 {
			t.Errorf("%d bytes leaked", workspace.used.Load())
		}
	})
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
		s.awaitNoMemory(t)
	}
}

func TestStoredBatchReservesBeforeDecompressing(t *testing.T) {
	d := batchDoor(t)
	req := newRequest()
	defer req.free()
	req.workspace, req.partition, req.body = &d.workspace, 0, sealBatch(batchMade, 0, 0, 0, strings.Repeat("x", 100_000))
	d.workspace.used.Store(d.workspace.limit - 50_000)
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // do not wait
	if err := d.producer.parseBatches(ctx, req, 1<<20); !errors.Is(err, topology.ErrBusy) || errors.Is(err, topology.ErrInvalid) {
		t.Errorf("with a full workspace: %v", err)
	}
}

func TestBinaryExpansionIsLimited(t *testing.T) {
	d := runBinary(t, CoalescerConfig{MemoryBudget: 2 << 20}, nil)
	c := d.started(t)
	for n, want := range map[int]opcode{100_000: opError, 25_000: opProduceResponse} {
		c.send(produceFrame(1, strings.Repeat("k", 255), "a", slices.Repeat([]string{"1"}, n)...))
		if got := c.answer(); got.op != want || want == opError && !strings.Contains(got.text, "send fewer records") {
			t.Errorf("%d messages: %+v", n, got)
		}
	}
	_ = c.Close()
	d.awaitNoMemory(t)
}
