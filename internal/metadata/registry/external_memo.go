package registry

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	memoLifetime   = 5 * time.Second
	memoBytes      = 16 << 20
	memoEntryBytes = 1 << 10
)

// memo keeps the successful responses of an external registry, so that its outage stops only the clients
// that need a schema for the first time.
//
//  1. A response is used for memoLifetime.
//  2. The next caller starts a refresh in the background. Callers wait for it for a limited time, and
//     then use the old response.
//  3. If the registry is unavailable, the old response gets another lifetime. Nobody waits for a refresh
//     that follows soon after.
//  4. Any other error, such as that of a deleted schema, drops the response.
//
// Random responses are evicted when it is full. The zero value is empty, and safe for concurrent use.
type memo struct {
	mu      sync.Mutex
	entries map[any]*memoEntry
	bytes   int
}

// memoEntry is guarded by memo.mu. Only the fields of its refresh change.
type memoEntry struct {
	value   core.SchemaVersion
	expires time.Time
	failed  bool // it is here because the last refresh failed

	refreshed chan struct{} // nil until the refresh starts; closed once the entry is replaced or dropped
	waitUntil time.Time     // for that refresh
}

func (e *memoEntry) bytes() int {
	return memoEntryBytes + len(e.value.Text) + len(e.value.Metadata) + len(e.value.RuleSet)
}

// A memoLoader asks the registry, and must have a timeout of its own.
type memoLoader func(context.Context) (core.SchemaVersion, error)

// get returns the response for a comparable key. The caller must not modify it.
func (m *memo) get(ctx context.Context, key any, patience time.Duration, load memoLoader) (core.SchemaVersion, error) {
	e, ok := m.find(ctx, key, patience, load)
	if ok && e.refreshed != nil && wait.For(e.refreshed, time.Until(e.waitUntil)) {
		e, ok = m.find(ctx, key, patience, load)
	}
	if ok {
		return e.value, nil
	}
	v, err := load(ctx)
	if err == nil {
		m.put(key, &memoEntry{value: v})
	}
	return v, err
}

// find returns a copy of an entry, and starts its refresh if that is due.
func (m *memo) find(ctx context.Context, key any, patience time.Duration, load memoLoader) (_ memoEntry, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	e := m.entries[key]
	if e == nil {
		return memoEntry{}, false
	}
	if overdue := time.Since(e.expires); overdue >= 0 && e.refreshed == nil {
		if e.failed && overdue < memoLifetime {
			patience = 0
		}
		e.refreshed = make(chan struct{})
		e.waitUntil = time.Now().Add(patience)
		go m.refresh(context.WithoutCancel(ctx), key, *e, load)
	}
	return *e, true
}

func (m *memo) refresh(ctx context.Context, key any, old memoEntry, load memoLoader) {
	defer close(old.refreshed)
	switch v, err := load(ctx); {
	case err == nil:
		m.put(key, &memoEntry{value: v})
	case errors.Is(err, topology.ErrUnavailable):
		m.put(key, &memoEntry{value: old.value, failed: true})
	default:
		m.mu.Lock()
		defer m.mu.Unlock()
		m.drop(key)
	}
}

func (m *memo) put(key any, e *memoEntry) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.drop(key)
	m.bytes += e.bytes()
	for victim := range m.entries {
		if m.bytes <= memoBytes {
			break
		}
		m.drop(victim)
	}
	if m.entries == nil {
		m.entries = map[any]*memoEntry{}
	}
	e.expires = time.Now().Add(memoLifetime)
	m.entries[key] = e
}

// drop needs m.mu.
func (m *memo) drop(key any) {
	if e := m.entries[key]; e != nil {
		m.bytes -= e.bytes()
		delete(m.entries, key)
	}
}
