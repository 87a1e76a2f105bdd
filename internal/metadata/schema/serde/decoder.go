// Package serde converts records between JSON and Confluent's framing, with the schemas of a
// registry.
package serde

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/recordjson"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/registry/subjects"
	"github.com/skeinmq/skein/internal/metadata/schema"
)

const (
	// MaxDecodedBytes limits the JSON of one key or value.
	MaxDecodedBytes = 8 << 20

	maxLoads       = 64 // concurrent lookups of a Decoder
	loadTimeout    = 10 * time.Second
	maxMissing     = 1024     // schemas that one Load fetches
	maxPinnedBytes = 16 << 20 // of the schemas that one response keeps
)

// Schemas is a cache of a registry's schemas.
type Schemas interface {
	// Find may wait for the registry. Its error matches topology.ErrNotFound if there is no such schema.
	Find(ctx context.Context, ref schema.Ref) (schema.Registered, error)
	// Peek returns the result of a recent Find, without waiting.
	Peek(ref schema.Ref) (s schema.Registered, known bool, err error)
}

// Decoder converts framed keys and values to JSON. It is safe for concurrent use.
type Decoder struct {
	schemas Schemas
	slots   chan struct{} // semaphore for lookups

	mu      sync.Mutex
	lookups map[schema.Ref]*lookup // in progress
}

// lookup is a request for a schema. The other fields are set before done is closed.
type lookup struct {
	done   chan struct{}
	schema schema.Registered
	err    error
}

// NewDecoder returns a Decoder.
func NewDecoder(schemas Schemas) *Decoder {
	return &Decoder{schemas: schemas, slots: make(chan struct{}, maxLoads), lookups: map[schema.Ref]*lookup{}}
}

// Decoded is the result of Decoder.Decode. It is zero if the data names no schema.
type Decoded struct {
	JSON     []byte        // nil if Err is set
	SchemaID int32         // 0 if the schema is unavailable
	Format   schema.Format // empty if the schema is unavailable
	Err      error
}

// Scopes has the schema.Ref.Scope of a topic's keys and values, by core.RecordPart.
type Scopes [2]string

// ScopesOf returns the subjects of a topic in any context.
func ScopesOf(topic string) Scopes {
	return Scopes{core.RecordKey: subjects.AnyContext + topic + "-key", core.RecordValue: subjects.AnyContext + topic + "-value"}
}

// frameOf reports whether a part of r names a schema.
func (s *Scopes) frameOf(r *recordbatch.Record, part core.RecordPart) (schema.Frame, bool) {
	name := schema.ValueHeader
	if part == core.RecordKey {
		name = schema.KeyHeader
	}
	var header []byte
	for _, h := range r.Headers {
		if h.Key == name {
			header = h.Value
		}
	}
	f, framed := schema.ParseFrame(part.Of(r), header)
	f.Ref.Scope = s[part]
	return f, framed
}

// Decode converts a key or a value. It may wait for the registry. The JSON is appended to dst.
func (d *Decoder) Decode(ctx context.Context, dst []byte, scopes Scopes, r *recordbatch.Record, part core.RecordPart) Decoded {
	f, framed := scopes.frameOf(r, part)
	if !framed || f.Err != nil {
		return Decoded{Err: f.Err}
	}
	s, known, err := d.schemas.Peek(f.Ref)
	if !known {
		s, err = d.load(ctx, f.Ref)
	}
	if err != nil {
		return Decoded{Err: lookupError(f.Ref, err)}
	}
	if dst, err = decode(s.Schema, dst, f, MaxDecodedBytes); err != nil {
		dst = nil
	}
	return Decoded{JSON: dst, SchemaID: s.ID, Format: s.Format(), Err: err}
}

var errSlowRegistry = fmt.Errorf("the schema registry did not respond in time: %w", topology.ErrUnavailable)

// load waits for a schema. The lookup outlives ctx by at most loadTimeout, so that a registry that
// is slower than every reader still fills the cache.
func (d *Decoder) load(ctx context.Context, ref schema.Ref) (schema.Registered, error) {
	select {
	case d.slots <- struct{}{}:
	case <-ctx.Done():
		return schema.Registered{}, errSlowRegistry
	}
	d.mu.Lock()
	l := d.lookups[ref]
	if l == nil {
		l = &lookup{done: make(chan struct{})}
		d.lookups[ref] = l
		go d.run(context.WithoutCancel(ctx), ref, l)
	} else {
		<-d.slots
	}
	d.mu.Unlock()
	select {
	case <-l.done:
		return l.schema, l.err
	case <-ctx.Done():
		return schema.Registered{}, errSlowRegistry
	}
}

func (d *Decoder) run(ctx context.Context, ref schema.Ref, l *lookup) {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	l.schema, l.err = d.schemas.Find(ctx, ref)
	d.mu.Lock()
	delete(d.lookups, ref)
	d.mu.Unlock()
	<-d.slots
	close(l.done)
}

func lookupError(ref schema.Ref, err error) error {
	if errors.Is(err, topology.ErrNotFound) {
		return fmt.Errorf("schema %s: %w", ref, topology.ErrNotFound)
	}
	return fmt.Errorf("schema %s could not be loaded: %w", ref, err)
}

func decode(s *schema.Schema, dst []byte, f schema.Frame, limit int) ([]byte, error) {
	out, err := s.Decode(dst, f, limit)
	if err == nil && !recordjson.IsPortable(out[len(dst):]) {
		return dst, errors.New("the JSON has a number or an escape that common parsers reject")
	}
	return out, err
}

// ForResponse returns a decoder for one response.
func (d *Decoder) ForResponse() core.RecordDecoder {
	return &responseDecoder{Decoder: d, pinned: map[schema.Ref]lookup{}}
}

// responseDecoder keeps the result of each lookup, so that a response makes progress even if the
// cache has dropped it by the next attempt.
type responseDecoder struct {
	*Decoder
	topic       string // of the last call of Ready
	scopes      Scopes
	pinned      map[schema.Ref]lookup
	pinnedBytes int
	missing     []schema.Ref
	timedOut    bool
}

func (r *responseDecoder) pin(ref schema.Ref, s schema.Registered, err error) {
	if err != nil {
		err = lookupError(ref, err)
	} else {
		r.pinnedBytes += s.Size()
	}
	r.pinned[ref] = lookup{schema: s, err: err}
}

// has reports whether a part of a record can be decoded without a lookup.
func (r *responseDecoder) has(record *recordbatch.Record, part core.RecordPart) bool {
	f, framed := r.scopes.frameOf(record, part)
	if !framed || f.Err != nil {
		return true
	}
	ref := f.Ref
	if _, ok := r.pinned[ref]; ok {
		return true
	}
	s, known, err := r.schemas.Peek(ref)
	if !known && r.timedOut {
		known, err = true, errSlowRegistry
	}
	if known {
		r.pin(ref, s, err)
	}
	return known
}

func (r *responseDecoder) Ready(topic string, records []recordbatch.Record) bool {
	if topic != r.topic {
		r.topic, r.scopes = topic, ScopesOf(topic)
	}
	if key, value := r.has(&records[0], core.RecordKey), r.has(&records[0], core.RecordValue); key && value {
		return true
	}
	// Binary data can look like a frame with a different id in each record.
	r.missing = r.missing[:0]
	for i := range min(len(records), maxMissing/2) {
		for _, part := range []core.RecordPart{core.RecordKey, core.RecordValue} {
			if f, framed := r.scopes.frameOf(&records[i], part); framed && f.Err == nil {
				r.missing = append(r.missing, f.Ref)
			}
		}
	}
	return false
}

func (r *responseDecoder) Load(ctx context.Context) {
	for i, ref := range r.missing {
		if i >= 2 && r.pinnedBytes > maxPinnedBytes { // the first record's are needed
			break
		}
		if _, ok := r.pinned[ref]; ok {
			continue
		}
		s, err := r.load(ctx, ref)
		if errors.Is(err, errSlowRegistry) {
			// After the first record's schemas, the response can end instead of reporting errors.
			r.timedOut = i < 2
			break
		}
		r.pin(ref, s, err)
	}
}

func (r *responseDecoder) Decode(dst []byte, record *recordbatch.Record, part core.RecordPart, reserve func(int) bool) ([]byte, core.Decoded, bool) {
	f, framed := r.scopes.frameOf(record, part)
	if !framed {
		return dst, core.Decoded{}, true
	}
	s, err := schema.Registered{}, f.Err
	if err == nil {
		s, err = r.pinned[f.Ref].schema, r.pinned[f.Ref].err
	}
	// The size of the JSON is unknown, so the limit grows until it fits.
	for limit := 4<<10 + 4*f.Size(); s.Schema != nil; limit *= 8 {
		limit = min(limit, MaxDecodedBytes)
		if !reserve(2*limit + s.Workspace(f.Size())) { // append copies as it grows
			return dst, core.Decoded{}, false
		}
		if dst, err = decode(s.Schema, dst, f, limit); !errors.Is(err, schema.ErrTooLarge) || limit == MaxDecodedBytes {
			break
		}
	}
	d := core.Decoded{SchemaID: s.ID}
	if err != nil {
		text := err.Error()
		d.Error = strings.ToValidUTF8(text[:min(len(text), core.MaxDecodeErrorBytes)], "")
	}
	return dst, d, true
}
