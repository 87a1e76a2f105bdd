package fetch

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/transport/codec"
)

func TestMemoryBudgetQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := NewBudget(1000)
		request := func(ctx context.Context, size int, large bool) <-chan error {
			done := make(chan error, 1)
			go func() { done <- m.Run(ctx, func(r *Reservation) bool { return r.Grow(size, large) }) }()
			synctest.Wait()
			return done
		}
		want := func(when string, used, queued int64) {
			t.Helper()
			synctest.Wait()
			if m.used.Load() != used || m.queued.Load() != queued {
				t.Fatalf("%s: %d bytes used and %d queued, want %d and %d", when, m.used.Load(), m.queued.Load(), used, queued)
			}
		}
		slow := &Reservation{budget: m}
		slow.Resize(700)
		ctx, cancel := context.WithCancel(t.Context())
		first := request(ctx, 200, true)
		request(t.Context(), 10, true)
		want("large requests keep their order", 700, 2)
		request(t.Context(), 20, false)
		want("a small request passes them", 720, 2)
		cancel()
		want("a canceled request leaves the queue", 730, 0)
		if err := <-first; !errors.Is(err, context.Canceled) {
			t.Errorf("canceled request: %v", err)
		}
		request(t.Context(), 5000, true)
		second := request(t.Context(), 5000, true)
		slow.Release()
		want("oversized requests run one at a time", 5030, 1)
		if err := <-second; !errors.Is(err, topology.ErrBusy) {
			t.Errorf("after the timeout: %v", err)
		}
		want("after the timeout", 5030, 0)
	})
}

func TestReservationCoversDecodingAndEncoding(t *testing.T) {
	for name, records := range map[string][]recordbatch.Record{
		"control characters": {{Key: make([]byte, 1000), Value: make([]byte, 300_000)}},
		"binary":             {{Value: bytes.Repeat([]byte{0xff}, 300_000)}},
		"empty records":      make([]recordbatch.Record, 5000),
		"headers":            {{Headers: slices.Repeat([]recordbatch.RecordHeader{{Key: "\xff", Value: []byte{0xff}}}, 5000)}},
	} {
		var builder recordbatch.Builder
		builder.Reset(0)
		for i := range records {
			builder.Append(&records[i])
		}
		batch := builder.Seal(nil)
		recordbatch.SetPosition(batch, 1<<62, 1<<30)
		header, err := recordbatch.ParseHeader(batch)
		if err != nil {
			t.Fatal(err)
		}
		mem := &Reservation{budget: NewBudget(64 << 20)}
		work := &Scratch{out: &Response{mem: mem}}
		decoded, err := work.Decode(&data.Batch{Header: header, Bytes: batch})
		forDecoding := mem.held
		if err != nil || forDecoding < int64(records[0].Bytes()+len(records)) || !work.ReserveRecords(decoded) {
			t.Fatalf("%s: %d bytes reserved for decoding: %v", name, forDecoding, err)
		}
		var out core.Buffer
		topic := &topology.Topic{Name: strings.Repeat("t", 255)}
		codec.Events.New(&out).Append(&core.RecordRun{Topic: topic, Partition: 1 << 30, Version: 1 << 30, Deliveries: 1000, Records: decoded})
		body := out.Bytes
		if reserved := mem.held - forDecoding; int64(cap(body)) > reserved {
			t.Errorf("%s: encoded into %d bytes, reserved %d", name, cap(body), reserved)
		}
	}
}

// Buffers that grew for a large batch are not kept for the next poll.
func TestScratchesThatGrew(t *testing.T) {
	for name, records := range map[string][]recordbatch.Record{
		"bytes":   {{Value: make([]byte, 4<<20)}},
		"records": make([]recordbatch.Record, 50_000),
		"small":   {{Value: make([]byte, 1000)}},
	} {
		var b recordbatch.Builder
		b.Reset(0)
		for i := range records {
			b.Append(&records[i])
		}
		batch := b.Seal(nil)
		recordbatch.SetPosition(batch, 0, 1)
		w := new(Scratch)
		if _, err := w.decoder.Decode(batch); err != nil {
			t.Fatal(err)
		}
		if w.small() != (name == "small") {
			t.Errorf("%s: %d bytes are held, kept is %v", name, w.decoder.Held(), w.small())
		}
	}
}
