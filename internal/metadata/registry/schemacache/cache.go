// Package schemacache parses the schemas of a registry together with their references, and caches
// them by id and GUID for converting records.
package schemacache

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/registry/subjects"
	"github.com/skeinmq/skein/internal/metadata/schema"
	"golang.org/x/sync/semaphore"
	"golang.org/x/sync/singleflight"
)

const (
	maxBytes      = 32 << 20
	entryOverhead = 512 // bytes
	// An id can be deleted permanently, and an external registry may reuse it, so hits expire too.
	hitLifetime  = time.Minute
	missLifetime = time.Second
	loadTimeout  = 10 * time.Second

	// Parsing can take 250 times the size of a text with its references. Schemas wait for it in order of
	// arrival, but in two queues, so that small ones never wait for large ones.
	maxSmallBytes        = 128 << 10
	maxSmallParsingBytes = 256 << 10
	maxParsingBytes      = schema.MaxBytes + maxSmallParsingBytes
)

// Resolver returns a version of a subject. With a number, it also finds a deleted version.
type Resolver func(ctx context.Context, subject string, version int32) (core.SchemaVersion, error)

// Source is a registry. Its errors match topology.ErrNotFound only if it knows that a schema is absent.
type Source interface {
	// Lookup fails if ref can mean different schemas.
	Lookup(ctx context.Context, ref schema.Ref) (id int32, _ core.Schema, _ error)
	// Shared reports whether several contexts are known to have an id. It does not wait.
	Shared(id int32) bool
	// Resolve is a Resolver.
	Resolve(ctx context.Context, subject string, version int32) (core.SchemaVersion, error)
	// Latest returns the latest version of a subject that is known.
	Latest(ctx context.Context, subject string) (Version, error)
	// Contains reports whether a version of the subject that is not deleted has the id.
	Contains(ctx context.Context, subject string, id int32) (bool, error)
}

// Version is a response of a registry.
type Version struct {
	core.SchemaVersion
	// Stale is nil, or the reason why the registry has not confirmed this earlier response. It matches
	// topology.ErrUnavailable.
	Stale error
}

// Cache is safe for concurrent use.
type Cache struct {
	source  Source
	flights singleflight.Group

	small, large *semaphore.Weighted // by bytes of text
	parsingBytes atomic.Int64

	mu      sync.RWMutex
	entries map[schema.Ref]entry
	bytes   int64
}

type entry struct {
	id      int32
	source  core.Schema
	refs    []schema.Reference
	parsed  *schema.Schema // nil if err is set
	err     error
	expires time.Time
}

func (e entry) registered() schema.Registered { return schema.Registered{Schema: e.parsed, ID: e.id} }

func (e entry) bytes() int64 {
	if e.parsed == nil {
		return entryOverhead
	}
	return int64(entryOverhead + len(e.source.Text) + len(e.source.Metadata) + len(e.source.RuleSet) + e.parsed.Size())
}

// New returns an empty Cache. r may be nil.
func New(source Source, r prometheus.Registerer) *Cache {
	c := &Cache{source: source, entries: map[schema.Ref]entry{}}
	c.small, c.large = semaphore.NewWeighted(maxSmallParsingBytes), semaphore.NewWeighted(schema.MaxBytes)
	fair.RegisterMetrics(r, "schema_parsing_bytes", maxParsingBytes, c.parsingBytes.Load)
	fair.RegisterMetrics(r, "schema_cache_bytes", maxBytes, func() int64 {
		c.mu.RLock()
		defer c.mu.RUnlock()
		return c.bytes
	})
	return c
}

// key drops the scope of ref unless it matters, so that all topics share an entry.
func (c *Cache) key(ref schema.Ref) schema.Ref {
	if !c.source.Shared(ref.ID) {
		ref.Scope = ""
	}
	return ref
}

// versionKey is the key for a schema that was found by its subject and version. No lookup has that
// key if the id may mean another schema: an external registry does not report which ids are shared.
func (c *Cache) versionKey(subject string, id int32) schema.Ref {
	ref := schema.Ref{ID: id, Scope: "version"}
	if subjects.ContextOf(subject) != "" {
		return ref
	}
	return c.key(ref)
}

func (c *Cache) get(ref schema.Ref) entry {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.entries[ref]
}

// put evicts random entries to make space.
func (c *Cache) put(ref schema.Ref, e entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if old, ok := c.entries[ref]; ok {
		c.bytes -= old.bytes()
		delete(c.entries, ref)
	}
	c.bytes += e.bytes()
	for victim, old := range c.entries {
		if c.bytes <= maxBytes {
			break
		}
		c.bytes -= old.bytes()
		delete(c.entries, victim)
	}
	c.entries[ref] = e
}

// Peek returns the result of a recent Find, without waiting.
func (c *Cache) Peek(ref schema.Ref) (s schema.Registered, known bool, err error) {
	if e := c.get(c.key(ref)); time.Now().Before(e.expires) {
		return e.registered(), true, e.err
	}
	return s, false, nil
}

// Find returns the schema with an id or a GUID. While the registry is unavailable, it keeps returning
// a schema that it has.
func (c *Cache) Find(ctx context.Context, ref schema.Ref) (none schema.Registered, _ error) {
	if s, known, err := c.Peek(ref); known {
		return s, err
	}
	for {
		key := c.key(ref)
		loaded, err, _ := c.flights.Do(key.String()+key.Scope, func() (any, error) { return c.load(ctx, key) })
		if !errors.Is(err, errAbandoned) && key == c.key(ref) { // the load may have found that the id is shared
			return loaded.(schema.Registered), err
		}
		if ctx.Err() != nil {
			return none, fmt.Errorf("%w: schema %s was not loaded: %v", topology.ErrUnavailable, ref, ctx.Err())
		}
	}
}

// errAbandoned means that the request which loaded a schema for others has ended.
var errAbandoned = errors.New("abandoned")

func (c *Cache) load(parent context.Context, ref schema.Ref) (none schema.Registered, _ error) {
	if s, known, err := c.Peek(ref); known {
		return s, err
	}
	ctx, cancel := context.WithTimeout(parent, loadTimeout)
	defer cancel()
	s, err := c.fetch(ctx, ref)
	switch old := c.get(ref); {
	case err == nil:
		return s, nil
	case parent.Err() != nil:
		return none, errAbandoned
	case old.parsed != nil && errors.Is(err, topology.ErrUnavailable):
		old.expires = time.Now().Add(hitLifetime)
		c.put(ref, old)
		return old.registered(), nil
	}
	c.put(ref, entry{err: err, expires: time.Now().Add(missLifetime)})
	return none, err
}

// fetch reads a schema from the registry, parses it and caches it under ref.
func (c *Cache) fetch(ctx context.Context, ref schema.Ref) (s schema.Registered, err error) {
	var source core.Schema
	if s.ID, source, err = c.source.Lookup(ctx, ref); err == nil {
		s.Schema, err = c.newParser(c.source.Resolve).parse(ctx, ref, s.ID, source)
	}
	return s, err
}

// Latest returns the latest version of a subject. While the registry is unavailable, it may return the last
// one that it knows, marked with schema.Schema.AsStale.
func (c *Cache) Latest(ctx context.Context, subject string) (core.SchemaVersion, *schema.Schema, error) {
	v, err := c.source.Latest(ctx, subject)
	if err != nil {
		return v.SchemaVersion, nil, err
	}
	parsed, err := c.parseUnlessRecent(ctx, v.SchemaVersion)
	if err == nil && v.Stale != nil {
		parsed = parsed.AsStale(v.Stale)
	}
	return v.SchemaVersion, parsed, err
}

func (c *Cache) parseUnlessRecent(ctx context.Context, v core.SchemaVersion) (*schema.Schema, error) {
	if e := c.get(c.versionKey(v.Subject, v.ID)); e.parsed != nil && e.source.Equal(v.Schema) && time.Now().Before(e.expires) {
		return e.parsed, nil
	}
	return c.Parse(ctx, v, c.source.Resolve)
}

// InSubject returns the schema with an id, if it is a version of the subject.
func (c *Cache) InSubject(ctx context.Context, subject string, id int32) (*schema.Schema, error) {
	if ok, err := c.source.Contains(ctx, subject, id); err != nil {
		return nil, err
	} else if !ok {
		return nil, core.SchemaNotFound.Errorf("Schema %d is not a version of subject '%s'", id, subject)
	}
	ref := schema.Ref{ID: id, Scope: subjects.Explicit(subject)}
	if key := c.key(ref); c.get(key).err != nil { // a miss from before the registration
		c.put(key, entry{})
	}
	s, err := c.Find(ctx, ref)
	return s.Schema, err
}

// Parse leniently parses the schema of v, whose ID is 0 if it is not registered. It reuses a cached
// result only if the schema and all that it refers to are unchanged.
func (c *Cache) Parse(ctx context.Context, v core.SchemaVersion, resolve Resolver) (*schema.Schema, error) {
	return c.newParser(resolve).parse(ctx, c.versionKey(v.Subject, v.ID), v.ID, v.Schema)
}

func (c *Cache) newParser(resolve Resolver) parser {
	return parser{c, resolve, map[core.SchemaReference]*schema.Schema{}}
}

type parser struct {
	cache   *Cache
	resolve Resolver
	seen    map[core.SchemaReference]*schema.Schema // by subject and version; nil while it is resolved
}

// parse caches its result under ref, unless id is 0.
func (p parser) parse(ctx context.Context, ref schema.Ref, id int32, source core.Schema) (*schema.Schema, error) {
	format, err := schema.ParseFormat(source.Type)
	if err != nil {
		return nil, invalid(err)
	}
	e := entry{id: id, source: source, expires: time.Now().Add(hitLifetime)}
	if subjects.ContextOf(ref.Scope) == subjects.AnyContext { // an alias or an import can select another context
		e.expires = time.Now().Add(missLifetime)
	}
	if e.refs, err = p.references(ctx, source); err != nil {
		return nil, err
	}
	if old := p.cache.get(ref); old.parsed != nil && old.source.Equal(source) && schema.SameReferences(old.refs, e.refs) {
		e.parsed, e.refs = old.parsed, old.refs
	} else if e.parsed, err = p.cache.parseText(ctx, format, source.Text, e.refs, id != 0); err != nil {
		return nil, err
	} else if err := subjects.CheckNoWriteRules(source); err != nil {
		e.parsed = e.parsed.WithoutEncoder(err)
	}
	if id != 0 {
		p.cache.put(ref, e)
	}
	return e.parsed, nil
}

// parseText waits until the text fits within maxParsingBytes, and parses it. A registered schema is
// parsed even if it is too heavy to be registered today.
func (c *Cache) parseText(ctx context.Context, format schema.Format, text string, refs []schema.Reference, registered bool) (*schema.Schema, error) {
	total, err := schema.Weigh(format, text, refs)
	if err != nil && !registered {
		return nil, invalid(err)
	}
	n, queue := int64(min(total, schema.MaxBytes)), c.large
	if n <= maxSmallBytes {
		queue = c.small
	}
	if err := queue.Acquire(ctx, n); err != nil {
		return nil, fmt.Errorf("%w: other schemas are being parsed: %v", topology.ErrUnavailable, err)
	}
	defer queue.Release(n)
	c.parsingBytes.Add(n)
	defer c.parsingBytes.Add(-n)
	parsed, err := schema.ParseLeniently(format, text, refs)
	if err != nil {
		return nil, invalid(err)
	}
	return parsed, nil
}

// references resolves the references of source, and all that they use, without parsing them.
func (p parser) references(ctx context.Context, source core.Schema) (refs []schema.Reference, _ error) {
	for _, r := range source.References {
		target, err := p.reference(ctx, r)
		if err != nil {
			return nil, err
		}
		refs = append(refs, schema.Reference{Name: r.Name, Schema: target})
	}
	return refs, nil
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
	if err != nil {
		return nil, err
	}
	format, err := schema.ParseFormat(v.Type)
	if err != nil {
		return nil, invalid(err)
	}
	refs, err := p.references(ctx, v.Schema)
	p.seen[key] = schema.Unparsed(format, v.Text, refs)
	return p.seen[key], err
}

func invalid(err error) error {
	if errors.Is(err, schema.ErrInvalid) {
		return core.InvalidSchema.Errorf("%v", err)
	}
	return core.InvalidSchema.Errorf("%v: %v", schema.ErrInvalid, err)
}
