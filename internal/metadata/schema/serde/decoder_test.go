//go:build integration

package serde_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/metadata/schema"
	"github.com/skeinmq/skein/internal/metadata/schema/serde"
)

// slowRegistry has one schema under every id, and no cache.
type slowRegistry struct {
	delay    time.Duration
	finished atomic.Int32
}

func (*slowRegistry) Peek(schema.Ref) (none schema.Registered, _ bool, _ error) {
	return none, false, nil
}

func (r *slowRegistry) Find(ctx context.Context, ref schema.Ref) (s schema.Registered, err error) {
	select {
	case <-time.After(r.delay):
		r.finished.Add(1)
		s.Schema, err = schema.Parse(schema.Avro, `"long"`, nil)
		s.ID = ref.ID
		return s, err
	case <-ctx.Done():
		return s, ctx.Err()
	}
}

func TestOneLoadServesAWholeBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := &slowRegistry{delay: time.Millisecond}
		d := serde.NewDecoder(registry).ForResponse()
		var records []recordbatch.Record
		for i := range 100 {
			records = append(records, recordbatch.Record{Key: frame(101, "\x02"), Value: frame(1+i, "\x02")})
		}
		if d.Ready("t", records) {
			t.Fatal("ready without a schema")
		}
		d.Load(t.Context())
		for i := range records {
			if !d.Ready("t", records[i:]) {
				t.Fatalf("record %d needs another load", i)
			}
		}
		if n := registry.finished.Load(); n != 101 {
			t.Errorf("%d lookups for 101 ids", n)
		}
		if _, _, ok := d.Decode(nil, &records[0], core.RecordValue, func(int) bool { return false }); ok {
			t.Error("decoded without memory")
		}
	})
}

func TestSlowLookupOutlivesItsReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := &slowRegistry{delay: 3 * time.Second}
		shared := serde.NewDecoder(registry)
		d, records := shared.ForResponse(), []recordbatch.Record{{Value: frame(1, "\x02")}}
		d.Ready("t", records)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if d.Load(ctx); !d.Ready("t", records) {
			t.Fatal("the record still waits after the deadline")
		}
		if _, outcome, _ := d.Decode(nil, &records[0], core.RecordValue, func(int) bool { return true }); !strings.Contains(outcome.Error, "in time") {
			t.Errorf("got %+v", outcome)
		}
		if got := shared.Decode(t.Context(), nil, serde.ScopesOf("t"), &records[0], core.RecordValue); string(got.JSON) != "1" || registry.finished.Load() != 1 {
			t.Errorf("got %+v after %d lookups", got, registry.finished.Load())
		}
	})
}
