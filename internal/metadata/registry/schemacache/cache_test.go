package schemacache

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/schema"
)

// registry has one subject, whose version numbers are its ids.
type registry struct {
	schemas  map[int32]core.Schema
	down     bool
	requests int
}

func (r *registry) Schema(_ context.Context, id int32) (core.Schema, error) {
	r.requests++
	s, ok := r.schemas[id]
	switch {
	case r.down:
		return core.Schema{}, topology.ErrUnavailable
	case !ok:
		return s, core.SchemaNotFound.Errorf("no schema %d", id)
	}
	return s, nil
}

// Lookup takes every GUID for that of schema 1.
func (r *registry) Lookup(ctx context.Context, ref schema.Ref) (int32, core.Schema, error) {
	id := max(ref.ID, 1)
	s, err := r.Schema(ctx, id)
	return id, s, err
}

func (r *registry) Shared(int32) bool { return false }

func (r *registry) Latest(ctx context.Context, subject string) (Version, error) {
	v, err := r.Resolve(ctx, subject, core.LatestVersion)
	return Version{SchemaVersion: v}, err
}

func (r *registry) Resolve(ctx context.Context, _ string, version int32) (core.SchemaVersion, error) {
	s, err := r.Schema(ctx, version)
	return core.SchemaVersion{ID: version, Version: version, Schema: s}, err
}

func (r *registry) Contains(_ context.Context, _ string, id int32) (bool, error) {
	return r.schemas[id].Text != "", nil
}

func TestLifetimes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &registry{schemas: map[int32]core.Schema{}}
		c := New(r, nil)
		want := func(step, text string, wantErr error, requests int) {
			t.Helper()
			found, err := c.Find(t.Context(), schema.Ref{ID: 1})
			s := found.Schema
			if !errors.Is(err, wantErr) || err == nil && s.Text() != text || r.requests != requests {
				t.Fatalf("%s: got %v, %v after %d requests", step, s, err, r.requests)
			}
			if peeked, known, _ := c.Peek(schema.Ref{ID: 1}); !known || peeked.Schema != s {
				t.Fatalf("%s: Peek disagrees", step)
			}
		}
		want("a miss", "", topology.ErrNotFound, 1)
		r.schemas[1] = core.Schema{Text: `"int"`}
		want("a cached miss", "", topology.ErrNotFound, 1)
		if _, err := c.InSubject(t.Context(), "s", 1); err != nil {
			t.Fatalf("a producer that names the new id: %v", err)
		}
		want("a hit", `"int"`, nil, 2)

		r.down = true
		time.Sleep(hitLifetime)
		want("an outage", `"int"`, nil, 3)

		r.down, r.schemas[1] = false, core.Schema{Text: `"long"`}
		time.Sleep(hitLifetime)
		want("an id that was deleted and imported again", `"long"`, nil, 4)
	})
}

func TestLifetimesByGUID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &registry{schemas: map[int32]core.Schema{}}
		c := New(r, nil)
		want := func(step string, wantErr error, requests int) {
			t.Helper()
			s, err := c.Find(t.Context(), schema.Ref{GUID: [16]byte{7}})
			if !errors.Is(err, wantErr) || err == nil && s.ID != 1 || r.requests != requests {
				t.Fatalf("%s: got %v, %v after %d requests", step, s, err, r.requests)
			}
		}
		want("a miss", topology.ErrNotFound, 1)
		r.schemas[1] = core.Schema{Text: `"int"`}
		want("a cached miss", topology.ErrNotFound, 1)
		time.Sleep(missLifetime)
		want("a hit", nil, 2)
		want("a cached hit", nil, 2)
		r.down = true
		time.Sleep(hitLifetime)
		want("an outage", nil, 3)
	})
}

func TestReferencesAreBounded(t *testing.T) {
	r := &registry{schemas: map[int32]core.Schema{}}
	refer := func(id int32, targets ...int32) {
		s := core.Schema{Type: "JSON", Text: "{}"}
		for _, target := range targets {
			s.References = append(s.References, core.SchemaReference{Name: fmt.Sprint(target, ".json"), Subject: "s", Version: target})
		}
		r.schemas[id] = s
	}
	refer(1, 2)
	refer(2, 1)
	refer(3, 4)
	for id := range int32(200) {
		refer(100+id, 101+id)
	}
	refer(300)
	for id, cause := range map[int32]string{1: "a cycle", 3: "a dangling reference", 100: "a long chain"} {
		if _, err := New(r, nil).Find(t.Context(), schema.Ref{ID: id}); !errors.Is(err, topology.ErrInvalid) {
			t.Errorf("%s: %v", cause, err)
		}
	}
}

func TestMissesAreBounded(t *testing.T) {
	c := New(&registry{}, nil)
	for id := range int32(maxBytes/entryOverhead + 10) {
		c.put(schema.Ref{ID: id}, entry{err: topology.ErrNotFound})
	}
	if len(c.entries) != maxBytes/entryOverhead || c.bytes != maxBytes {
		t.Errorf("%d entries with %d bytes", len(c.entries), c.bytes)
	}
}

func TestLargeSchemasAreParsedInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New(&registry{}, nil)
		parse := func(padding int) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := c.Parse(ctx, core.SchemaVersion{Schema: core.Schema{Text: `"int"` + strings.Repeat(" ", padding)}}, nil)
			return err
		}
		c.large.TryAcquire(schema.MaxBytes) // a schema of the maximum size is being parsed
		if err := parse(schema.MaxBytes / 2); !errors.Is(err, topology.ErrUnavailable) {
			t.Fatalf("a second large schema: got %v", err)
		}
		go func() { _ = parse(schema.MaxBytes / 2) }() // which must not delay a small one either
		synctest.Wait()
		if err := parse(0); err != nil {
			t.Fatalf("a small schema: %v", err)
		}
		c.large.Release(schema.MaxBytes)
		if err := parse(schema.MaxBytes / 2); err != nil {
			t.Fatalf("a large schema afterwards: %v", err)
		}
	})
}

func TestStoredSchemaThatIsTooHeavyToRegisterIsParsed(t *testing.T) {
	// Only strings and comments are exempt from the limit.
	padding := strings.Repeat(" ", schema.MaxBytes/2)
	imported := core.Schema{Type: "PROTOBUF", Text: `syntax = "proto3";` + padding + `message A {}`}
	stored := core.Schema{Type: "PROTOBUF", Text: `syntax = "proto3"; import "a.proto";` + padding + `message B { A a = 1; }`}
	stored.References = []core.SchemaReference{{Name: "a.proto", Subject: "a", Version: 1}}
	r := &registry{schemas: map[int32]core.Schema{1: imported, 2: stored}}
	c := New(r, nil)
	if _, err := c.Parse(t.Context(), core.SchemaVersion{Schema: stored}, r.Resolve); !strings.Contains(fmt.Sprint(err), "exceed the limit") {
		t.Errorf("as a new schema: %v", err)
	}
	if _, err := c.Find(t.Context(), schema.Ref{ID: 2}); err != nil {
		t.Errorf("as a stored schema: %v", err)
	}
}
