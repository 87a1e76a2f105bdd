package registry

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/registry/remote"
	"github.com/skeinmq/skein/internal/metadata/registry/schemacache"
)

const (
	memoLifetime   = 5 * time.Second
	memoBytes      = 16 << 20
	memoEntryBytes = 1 << 10
	// failureLifetime is how long a failed load is reported if no request follows it.
	failureLifetime = time.Minute
)

var errSlowRefresh = fmt.Errorf("%w: external schema registry: no response yet", topology.ErrUnavailable)

// memo keeps the successful responses of an external registry, so that its outage stops only the clients
// that need a schema for the first time.
//
//  1. A response is used for memoLifetime.
//  2. The next caller starts a refresh in the background. Callers wait for it for a limited time, and
//     then use the old response, which is marked as stale.
//  3. If the registry is unavailable, the old response gets another lifetime. Nobody waits for a refresh
//     that follows soon after. The failure is logged, because most callers never see it.
//  4. Any other error, such as that of a deleted schema, drops the response.
//
// Random responses are evicted when it is full. The zero value is empty, and safe for concurrent use.
type memo struct {
	logger zerolog.Logger

	mu       sync.Mutex
	entries  map[any]*memoEntry
	bytes    int
	failure  error // of a load, unless the registry has responded since
	failedAt time.Time
	// hasWorked means that the registry has returned a schema or its own error. Until then, a rejection
	// is more likely to come from a wrong address or wrong credentials than from a client's request.
	hasWorked bool
}

// memoEntry is guarded by memo.mu. Only the fields of its refresh change.
type memoEntry struct {
	value   core.SchemaVersion
	expires time.Time
	failure error // of the last refresh

	refreshed chan struct{} // nil until the refresh starts; closed once the entry is replaced or dropped
	waitUntil time.Time     // for that refresh
}

func (e *memoEntry) bytes() int {
	return memoEntryBytes + len(e.value.Text) + len(e.value.Metadata) + len(e.value.RuleSet)
}

// staleness returns why the value may be out of date, or nil.
func (e *memoEntry) staleness() error {
	if e.failure == nil && e.refreshed != nil {
		return errSlowRefresh
	}
	return e.failure
}

// A memoLoader asks the registry, and must have a timeout of its own.
type memoLoader func(context.Context) (core.SchemaVersion, error)

// get returns the response for a comparable key. The caller must not modify it.
func (m *memo) get(ctx context.Context, key any, patience time.Duration, load memoLoader) (schemacache.Version, error) {
	e, ok := m.find(ctx, key, patience, load)
	if ok && e.refreshed != nil && wait.For(e.refreshed, time.Until(e.waitUntil)) {
		e, ok = m.find(ctx, key, patience, load)
	}
	if ok {
		return schemacache.Version{SchemaVersion: e.value, Stale: e.staleness()}, nil
	}
	v, err := load(ctx)
	switch {
	case err == nil:
		m.put(key, &memoEntry{value: v})
	case ctx.Err() != nil, m.rejectsRequest(err): // says nothing about the registry
	case errors.Is(err, topology.ErrUnavailable):
		m.setFailure(err)
	default:
		m.setFailure(nil)
	}
	return schemacache.Version{SchemaVersion: v}, err
}

// rejectsRequest reports whether err may concern only the subject or id that a client has named.
func (m *memo) rejectsRequest(err error) bool {
	response, _ := errors.AsType[remote.StatusError](err)
	isRejection := slices.Contains([]int{http.StatusBadRequest, http.StatusForbidden, http.StatusUnprocessableEntity}, response.Status)
	m.mu.Lock()
	defer m.mu.Unlock()
	return isRejection && m.hasWorked
}

func (m *memo) setFailure(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.setFailureLocked(err)
}

func (m *memo) setFailureLocked(err error) {
	m.failure = err
	m.failedAt = time.Now()
	m.hasWorked = m.hasWorked || err == nil
}

// recentFailure returns the error of a registry that is unavailable, or nil.
func (m *memo) recentFailure() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.failedAt) >= failureLifetime {
		return nil
	}
	return m.failure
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
		if e.failure != nil && overdue < memoLifetime {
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
		m.logger.Warn().Err(err).Msg("the external schema registry is failing; using the schemas that were read earlier")
		m.put(key, &memoEntry{value: old.value, failure: err})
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
	m.setFailureLocked(e.failure)
}

// drop needs m.mu.
func (m *memo) drop(key any) {
	if e := m.entries[key]; e != nil {
		m.bytes -= e.bytes()
		delete(m.entries, key)
	}
}
