package links

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/links/source"
	"github.com/skeinmq/skein/internal/metadata/schema"
)

// flakyRegistry has every schema unless it is down.
type flakyRegistry struct {
	Registry
	down     bool
	reserves int
}

func (r *flakyRegistry) Has(context.Context, schema.Ref) (bool, error) {
	if r.down {
		return false, topology.ErrUnavailable
	}
	return true, nil
}

func (r *flakyRegistry) Reserve(context.Context, int32) error {
	r.reserves++
	return nil
}

func TestM11RecordsWaitForTheirSchema(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _ := idleLink(source.Link{Schemas: true})
		registry, f := &flakyRegistry{down: true}, &fetch{}
		l.s.cfg.Schemas = registry
		f.observe([]recordbatch.Record{{Value: []byte{0, 0, 0, 0, 7}}})
		if _, held := errors.AsType[heldError](l.copyNamed(t.Context(), f)); !held {
			t.Fatal("a record is imported before its schema")
		}
		time.Sleep(schemaPatience)
		if err := l.copyNamed(t.Context(), f); err != nil || !strings.Contains(f.schemas.note, "schema 7") {
			t.Fatalf("after %s: %v, with the note %q", schemaPatience, err, f.schemas.note)
		}
		registry.down = false
		time.Sleep(missWindow)
		if err := l.copyNamed(t.Context(), f); err != nil || f.schemas.note != "" {
			t.Errorf("after the schema has arrived: %v, with the note %q", err, f.schemas.note)
		}
	})
}

func TestBinaryKeysCauseFewLookups(t *testing.T) {
	l, _ := idleLink(source.Link{})
	registry, f := &flakyRegistry{}, &fetch{}
	l.s.cfg.Schemas = registry
	for i := range byte(200) {
		f.observe([]recordbatch.Record{{Key: []byte{0, 0, 0, 1, i}}})
	}
	f.observe([]recordbatch.Record{{Value: []byte{1}, Headers: []recordbatch.RecordHeader{{Key: schema.ValueHeader, Value: []byte{0, 0, 0, 0, 7}}}}})
	if err := l.copyNamed(t.Context(), f); err != nil || registry.reserves != maxMisses+1 || f.schemas.noted.ID != 7 {
		t.Errorf("%d lookups, the last for schema %s: %v", registry.reserves, f.schemas.noted, err)
	}
}
