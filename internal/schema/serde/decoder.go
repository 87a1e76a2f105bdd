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
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/recordjson"
	"github.com/skeinmq/skein/internal/schema"
	"github.com/skeinmq/skein/internal/topology"
)

const (
	// MaxDecodedBytes limits the JSON of one key or value.
	MaxDecodedBytes = 8 << 20

	maxLoads       = 64 // concurrent lookups of a Decoder
	loadTimeout    = 10 * time.Second
	maxMissing     = 1024     // schemas that one Load fetches
	maxPinnedBytes = 16 << 20 // of the schemas that one response keeps
)

// SchemasByID is a cache of a registry's schemas.
type SchemasByID interface {
	// ByID may wait for the registry. Its error matches topology.ErrNotFound if the id is unassigned.
	ByID(ctx context.Context, id int32) (*schema.Schema, error)
	// Peek returns the result of a recent ByID, without waiting.
	Peek(id int32) (s *schema.Schema, known bool, err error)
}

// Decoder converts framed keys and values to JSON. It is safe for concurrent use.
type Decoder struct {
	schemas SchemasByID
	slots   chan struct{} // semaphore for lookups

	mu      sync.Mutex
	lookups map[int32]*lookup // in progress
}

// lookup is a request for a schema. The other fields are set before done is closed.
type lookup struct {
	done   chan struct{}
	schema *schema.Schema
	err    error
}

// NewDecoder returns a Decoder.
func NewDecoder(schemas SchemasByID) *Decoder {
	return &Decoder{schemas: schemas, slots: make(chan struct{}, maxLoads), lookups: map[int32]*lookup{}}
}

// Decoded is the result of Decoder.Decode. It is zero if the data names no schema.
type Decoded struct {
	JSON     []byte // nil if Err is set
	SchemaID int32
	Format   schema.Format // empty if the schema is unavailable
	Err      error
}

// Decode converts a key or a value. It may wait for the registry. The JSON is appended to dst.
func (d *Decoder) Decode(ctx context.Context, dst, data []byte) Decoded {
	id, ok := schema.FrameID(data)
	if !ok {
		return Decoded{}
	}
	s, known, err := d.schemas.Peek(id)
	if !known {
		s, err = d.load(ctx, id)
	}
	if err != nil {
		return Decoded{SchemaID: id, Err: lookupError(id, err)}
	}
	if dst, err = decode(s, dst, data, MaxDecodedBytes); err != nil {
		dst = nil
	}
	return Decoded{JSON: dst, SchemaID: id, Format: s.Format(), Err: err}
}

var errSlowRegistry = fmt.Errorf("the schema registry did not respond in time: %w", topology.ErrUnavailable)

// load waits for a schema. The lookup outlives ctx by at most loadTimeout, so that a registry that
// is slower than every reader still fills the cache.
func (d *Decoder) load(ctx context.Context, id int32) (*schema.Schema, error) {
	select {
	case d.slots <- struct{}{}:
	case <-ctx.Done():
		return nil, errSlowRegistry
	}
	d.mu.Lock()
	l := d.lookups[id]
	if l == nil {
		l = &lookup{done: make(chan struct{})}
		d.lookups[id] = l
		go d.run(context.WithoutCancel(ctx), id, l)
	} else {
		<-d.slots
	}
	d.mu.Unlock()
	select {
	case <-l.done:
		return l.schema, l.err
	case <-ctx.Done():
		return nil, errSlowRegistry
	}
}

func (d *Decoder) run(ctx context.Context, id int32, l *lookup) {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	l.schema, l.err = d.schemas.ByID(ctx, id)
	d.mu.Lock()
	delete(d.lookups, id)
	d.mu.Unlock()
	<-d.slots
	close(l.done)
}

func lookupError(id int32, err error) error {
	if errors.Is(err, topology.ErrNotFound) {
		return fmt.Errorf("schema %d: %w", id, topology.ErrNotFound)
	}
	return fmt.Errorf("schema %d could not be loaded: %w", id, err)
}

func decode(s *schema.Schema, dst, data []byte, limit int) ([]byte, error) {
	out, err := s.Decode(dst, data, limit)
	if err == nil && !recordjson.IsPortable(out[len(dst):]) {
		return dst, errors.New("the JSON has a number or an escape that common parsers reject")
	}
	return out, err
}

// ForResponse returns a decoder for one response.
func (d *Decoder) ForResponse() core.RecordDecoder {
	return &responseDecoder{Decoder: d, pinned: map[int32]lookup{}}
}

// responseDecoder keeps the result of each lookup, so that a response makes progress even if the
// cache has dropped it by the next attempt.
type responseDecoder struct {
	*Decoder
	pinned      map[int32]lookup
	pinnedBytes int
	missing     []int32
	timedOut    bool
}

func (r *responseDecoder) pin(id int32, s *schema.Schema, err error) {
	if err != nil {
		err = lookupError(id, err)
	} else {
		r.pinnedBytes += s.Size()
	}
	r.pinned[id] = lookup{schema: s, err: err}
}

// has reports whether data can be decoded without a lookup.
func (r *responseDecoder) has(data []byte) bool {
	id, framed := schema.FrameID(data)
	if _, ok := r.pinned[id]; ok || !framed {
		return true
	}
	s, known, err := r.schemas.Peek(id)
	if !known && r.timedOut {
		known, err = true, errSlowRegistry
	}
	if known {
		r.pin(id, s, err)
	}
	return known
}

func (r *responseDecoder) Ready(records []recordbatch.Record) bool {
	if key, value := r.has(records[0].Key), r.has(records[0].Value); key && value {
		return true
	}
	// Binary data can look like a frame with a different id in each record.
	r.missing = r.missing[:0]
	for i := range min(len(records), maxMissing/2) {
		for _, data := range [][]byte{records[i].Key, records[i].Value} {
			if id, framed := schema.FrameID(data); framed {
				r.missing = append(r.missing, id)
			}
		}
	}
	return false
}

func (r *responseDecoder) Load(ctx context.Context) {
	for i, id := range r.missing {
		if i >= 2 && r.pinnedBytes > maxPinnedBytes { // the first record's are needed
			break
		}
		if _, ok := r.pinned[id]; ok {
			continue
		}
		s, err := r.load(ctx, id)
		if errors.Is(err, errSlowRegistry) {
			// After the first record's schemas, the response can end instead of reporting errors.
			r.timedOut = i < 2
			break
		}
		r.pin(id, s, err)
	}
}

func (r *responseDecoder) Decode(dst, data []byte, reserve func(int) bool) ([]byte, core.Decoded, bool) {
	id, framed := schema.FrameID(data)
	if !framed {
		return dst, core.Decoded{}, true
	}
	s, err := r.pinned[id].schema, r.pinned[id].err
	// The size of the JSON is unknown, so the limit grows until it fits.
	for limit := 4<<10 + 4*len(data); s != nil; limit *= 8 {
		limit = min(limit, MaxDecodedBytes)
		if !reserve(2*limit + s.Workspace(len(data))) { // append copies as it grows
			return dst, core.Decoded{}, false
		}
		if dst, err = decode(s, dst, data, limit); !errors.Is(err, schema.ErrTooLarge) || limit == MaxDecodedBytes {
			break
		}
	}
	d := core.Decoded{SchemaID: id}
	if err != nil {
		text := err.Error()
		d.Error = strings.ToValidUTF8(text[:min(len(text), core.MaxDecodeErrorBytes)], "")
	}
	return dst, d, true
}
