// Package schemacache parses the schemas of a registry together with their references, and caches
// them by id for converting records.
package schemacache

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/fair"
	"github.com/skeinmq/skein/internal/registry/subjects"
	"github.com/skeinmq/skein/internal/schema"
	"github.com/skeinmq/skein/internal/topology"
	"golang.org/x/sync/semaphore"
	"golang.org/x/sync/singleflight"
)

const (
	maxBytes      = 32 << 20
	entryOverhead = 512 // bytes
	// An id can be deleted permanently and then imported with another schema, so hits expire too.
	hitLifetime  = time.Minute
	missLifetime = time.Second
	loadTimeout  = 10 * time.Second
	maxLoads     = 8
	// maxParsingBytes bounds the text that is being parsed, which can take 250 times its size.
	maxParsingBytes = schema.MaxBytes + schema.MaxBytes/4
)

// Resolver returns a version of a subject. With a number, it also finds a deleted version.
type Resolver func(ctx context.Context, subject string, version int32) (core.SchemaVersion, error)

// Source is a registry. Its errors match topology.ErrNotFound only if it knows that a schema is absent.
type Source interface {
	Schema(ctx context.Context, id int32) (core.Schema, error)
	// Resolve is a Resolver.
	Resolve(ctx context.Context, subject string, version int32) (core.SchemaVersion, error)
	// Contains reports whether a version of the subject that is not deleted has the id.
	Contains(ctx context.Context, subject string, id int32) (bool, error)
}

// Cache is safe for concurrent use.
type Cache struct {
	source  Source
	flights singleflight.Group
	loads   chan struct{} // semaphore

	parsing      *semaphore.Weighted // by bytes of text, in order of arrival
	parsingBytes atomic.Int64

	mu      sync.RWMutex
	entries map[int32]entry
	bytes   int64
}

type entry struct {
	source  core.Schema
	refs    []schema.Reference
	parsed  *schema.Schema // nil if err is set
	err     error
	expires time.Time
}

func (e entry) bytes() int64 {
	if e.parsed == nil {
		return entryOverhead
	}
	return int64(entryOverhead + len(e.source.Text) + len(e.source.Metadata) + len(e.source.RuleSet) + e.parsed.Size())
}

// New returns an empty Cache. r may be nil.
func New(source Source, r prometheus.Registerer) *Cache {
	c := &Cache{source: source, loads: make(chan struct{}, maxLoads), entries: map[int32]entry{}}
	c.parsing = semaphore.NewWeighted(maxParsingBytes)
	fair.RegisterMetrics(r, "schema_parsing_bytes", maxParsingBytes, c.parsingBytes.Load)
	fair.RegisterMetrics(r, "schema_cache_bytes", maxBytes, func() int64 {
		c.mu.RLock()
		defer c.mu.RUnlock()
		return c.bytes
	})
	return c
}

func (c *Cache) get(id int32) entry {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.entries[id]
}

// put evicts random entries to make space.
func (c *Cache) put(id int32, e entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if old, ok := c.entries[id]; ok {
		c.bytes -= old.bytes()
		delete(c.entries, id)
	}
	c.bytes += e.bytes()
	for victim, old := range c.entries {
		if c.bytes <= maxBytes {
			break
		}
		c.bytes -= old.bytes()
		delete(c.entries, victim)
	}
	c.entries[id] = e
}

// Peek returns the result of a recent ByID, without waiting.
func (c *Cache) Peek(id int32) (s *schema.Schema, known bool, err error) {
	if e := c.get(id); time.Now().Before(e.expires) {
		return e.parsed, true, e.err
	}
	return nil, false, nil
}

// ByID returns the schema with an id. While the registry is unavailable, it keeps returning a schema
// that it has.
func (c *Cache) ByID(ctx context.Context, id int32) (*schema.Schema, error) {
	if s, known, err := c.Peek(id); known {
		return s, err
	}
	select {
	case c.loads <- struct{}{}:
		defer func() { <-c.loads }()
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: schema %d was not loaded: %v", topology.ErrUnavailable, id, ctx.Err())
	}
	for {
		loaded, err, _ := c.flights.Do(fmt.Sprint(id), func() (any, error) { return c.load(ctx, id) })
		if !errors.Is(err, errAbandoned) {
			return loaded.(*schema.Schema), err
		}
		if ctx.Err() != nil {
			return nil, fmt.Errorf("%w: schema %d was not loaded: %v", topology.ErrUnavailable, id, ctx.Err())
		}
	}
}

// errAbandoned means that the request which loaded a schema for others has ended.
var errAbandoned = errors.New("abandoned")

func (c *Cache) load(parent context.Context, id int32) (parsed *schema.Schema, _ error) {
	if s, known, err := c.Peek(id); known {
		return s, err
	}
	ctx, cancel := context.WithTimeout(parent, loadTimeout)
	defer cancel()
	source, err := c.source.Schema(ctx, id)
	if err == nil {
		parsed, err = c.Parse(ctx, id, source, c.source.Resolve)
	}
	switch old := c.get(id); {
	case err == nil:
	case parent.Err() != nil:
		return nil, errAbandoned
	case old.parsed != nil && errors.Is(err, topology.ErrUnavailable):
		old.expires = time.Now().Add(hitLifetime)
		c.put(id, old)
		return old.parsed, nil
	default:
		c.put(id, entry{err: err, expires: time.Now().Add(missLifetime)})
	}
	return parsed, err
}

// Latest returns the latest version of a subject.
func (c *Cache) Latest(ctx context.Context, subject string) (core.SchemaVersion, *schema.Schema, error) {
	v, err := c.source.Resolve(ctx, subject, core.LatestVersion)
	if err != nil {
		return v, nil, err
	}
	if e := c.get(v.ID); e.parsed != nil && e.source.Equal(v.Schema) && time.Now().Before(e.expires) {
		return v, e.parsed, nil
	}
	parsed, err := c.Parse(ctx, v.ID, v.Schema, c.source.Resolve)
	return v, parsed, err
}

// InSubject returns the schema with an id, if it is a version of the subject.
func (c *Cache) InSubject(ctx context.Context, subject string, id int32) (*schema.Schema, error) {
	if ok, err := c.source.Contains(ctx, subject, id); err != nil {
		return nil, err
	} else if !ok {
		return nil, core.SchemaNotFound.Errorf("Schema %d is not a version of subject '%s'", id, subject)
	}
	if e := c.get(id); e.err != nil { // a miss from before the registration
		c.put(id, entry{})
	}
	return c.ByID(ctx, id)
}

// Parse parses source, which has the given id, or 0 if it is not registered. It reuses a cached
// result only if the schema and all that it refers to are unchanged.
func (c *Cache) Parse(ctx context.Context, id int32, source core.Schema, resolve Resolver) (*schema.Schema, error) {
	p := parser{c, resolve, map[core.SchemaReference]*schema.Schema{}}
	return p.parse(ctx, id, source)
}

type parser struct {
	cache   *Cache
	resolve Resolver
	seen    map[core.SchemaReference]*schema.Schema // by subject and version; nil while it is parsed
}

func (p parser) parse(ctx context.Context, id int32, source core.Schema) (*schema.Schema, error) {
	format, err := schema.ParseFormat(source.Type)
	if err != nil {
		return nil, invalid(err)
	}
	e := entry{source: source, expires: time.Now().Add(hitLifetime)}
	for _, r := range source.References {
		target, err := p.reference(ctx, r)
		if err != nil {
			return nil, err
		}
		e.refs = append(e.refs, schema.Reference{Name: r.Name, Schema: target})
	}
	if old := p.cache.get(id); old.parsed != nil && old.source.Equal(source) && slices.Equal(old.refs, e.refs) {
		e.parsed = old.parsed
	} else if e.parsed, err = p.cache.parseText(ctx, format, source.Text, e.refs); err != nil {
		return nil, err
	} else if err := subjects.CheckNoWriteRules(source); err != nil {
		e.parsed = e.parsed.WithoutEncoder(err)
	}
	if id != 0 {
		p.cache.put(id, e)
	}
	return e.parsed, nil
}

// parseText waits until the text fits within maxParsingBytes, and parses it.
func (c *Cache) parseText(ctx context.Context, format schema.Format, text string, refs []schema.Reference) (*schema.Schema, error) {
	n := int64(min(len(text), schema.MaxBytes))
	if err := c.parsing.Acquire(ctx, n); err != nil {
		return nil, fmt.Errorf("%w: other schemas are being parsed: %v", topology.ErrUnavailable, err)
	}
	defer c.parsing.Release(n)
	c.parsingBytes.Add(n)
	defer c.parsingBytes.Add(-n)
	parsed, err := schema.Parse(format, text, refs)
	if err != nil {
		return nil, invalid(err)
	}
	return parsed, nil
}

func (p parser) reference(ctx context.Context, r core.SchemaReference) (*schema.Schema, error) {
	key := core.SchemaReference{Subject: r.Subject, Version: r.Version}
	switch parsed, ok := p.seen[key]; {
	case parsed != nil:
		return parsed, nil
	case ok:
		return nil, invalid(fmt.Errorf("version %d of subject %q refers to itself", r.Version, r.Subject))
	case len(p.seen) >= schema.MaxReferences:
		return nil, invalid(fmt.Errorf("more than %d references, including indirect ones", schema.MaxReferences))
	}
	p.seen[key] = nil
	v, err := p.resolve(ctx, r.Subject, r.Version)
	if errors.Is(err, topology.ErrNotFound) && r.Version == core.LatestVersion {
		err = invalid(fmt.Errorf("reference %.200q names subject %.512q, which does not exist", r.Name, r.Subject))
	} else if errors.Is(err, topology.ErrNotFound) {
		err = invalid(fmt.Errorf("reference %.200q names version %d of subject %.512q, which does not exist", r.Name, r.Version, r.Subject))
	}
	if err == nil {
		p.seen[key], err = p.parse(ctx, v.ID, v.Schema)
	}
	return p.seen[key], err
}

func invalid(err error) error {
	if errors.Is(err, schema.ErrInvalid) {
		return core.InvalidSchema.Errorf("%v", err)
	}
	return core.InvalidSchema.Errorf("%v: %v", schema.ErrInvalid, err)
}
