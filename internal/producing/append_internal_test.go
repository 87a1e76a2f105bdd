package producing

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// A record that this program makes is stored once for its key, with its key and headers, also where those it added make it
// larger than a record of a client may be; and nothing of it goes into topics that no client may write to.
func TestWrite(t *testing.T) {
	store, clock := fixture.NewStore(), newClock()
	d := idempotentProducer(t, store, clock, nil)
	d.topics.Limit = 100
	record := recordbatch.Record{
		Key: []byte("k"), Value: bytes.Repeat([]byte("v"), 100_000), Headers: []recordbatch.RecordHeader{{Key: "why", Value: []byte(strings.Repeat("w", 500))}},
	}
	for range 2 {
		if err := d.producer.Write(t.Context(), "a", "dlq:1", record); err != nil {
			t.Fatal(err)
		}
	}
	if err := d.producer.Write(t.Context(), "a", "dlq:1", recordbatch.Record{Key: record.Key}); err != nil {
		t.Fatalf("a repetition that differs: %v", err)
	}
	null := recordbatch.Record{Headers: record.Headers}
	if err := d.producer.Write(t.Context(), "a", "dlq:2", null); err != nil {
		t.Fatal(err)
	}
	var all []recordbatch.Record
	for p := range topology.Partition(fixture.TopicA.Partitions) {
		all = append(all, store.Records(t, fixture.TopicA.Log(p))...)
	}
	keyed, empty := 0, 0
	for _, r := range all {
		visible := 0
		for h := range r.VisibleHeaders() {
			if visible++; h.Key != "why" || len(h.Value) != 500 {
				t.Errorf("header %s", h.Key)
			}
		}
		switch {
		case visible != 1 || r.Timestamp != clock.now().UnixMilli():
			t.Errorf("stored with %d headers at %d", visible, r.Timestamp)
		case string(r.Key) == "k" && bytes.Equal(r.Value, record.Value):
			keyed++
		case r.Key == nil && r.Value == nil:
			empty++
		}
	}
	if len(all) != 2 || keyed != 1 || empty != 1 {
		t.Errorf("%d records, %d with the key, %d without a value", len(all), keyed, empty)
	}
	for topic, key := range map[string]string{"__topics": "k", "a/b": "k", "a": ""} {
		if err := d.producer.Write(t.Context(), topic, key, record); !errors.Is(err, topology.ErrInvalid) {
			t.Errorf("to %q under %q: %v", topic, key, err)
		}
	}
	if err := d.producer.Write(t.Context(), "a", "dlq:3", recordbatch.Record{Value: make([]byte, maxWriteBytes+1)}); !errors.Is(err, topology.ErrTooLarge) {
		t.Errorf("far too large: %v", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go cancel()
	_ = d.producer.Run(ctx)
	if err := d.producer.Write(t.Context(), "a", "dlq:4", null); !errors.Is(err, topology.ErrShuttingDown) {
		t.Errorf("while the broker stops: %v", err)
	}
}

func TestTopicCannotAllowARecordThatFitsNoBatch(t *testing.T) {
	d := idempotentProducer(t, fixture.NewStore(), newClock(), nil)
	d.topics.Limit = 2 * recordbatch.MaxSize
	in := &core.AppendRequest{Topic: "a", Records: core.Records{{Value: make([]byte, recordbatch.MaxSize)}}}
	_, err := d.producer.Append(t.Context(), core.Caller{}, in)
	if !errors.Is(err, topology.ErrTooLarge) {
		t.Errorf("got %v, want an error that the record is too large", err)
	}
}

func TestTopicCanAllowARecordThatJustFitsABatch(t *testing.T) {
	d := idempotentProducer(t, fixture.NewStore(), newClock(), nil)
	d.topics.Limit = 2 * recordbatch.MaxSize
	in := &core.AppendRequest{Topic: "a", Records: core.Records{{Value: make([]byte, 67_000_000)}}}
	_, err := d.producer.Append(t.Context(), core.Caller{}, in)
	if err != nil {
		t.Error(err)
	}
}
