package registry

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/registry/remote"
)

func TestMemoOutlastsAnOutage(t *testing.T) {
	const patience, timeout = time.Second, 8 * time.Second
	const forbids, hangs, deleted = -2, -1, 0
	synctest.Test(t, func(t *testing.T) {
		var m memo
		var latest atomic.Int32
		load := func(context.Context) (v core.SchemaVersion, _ error) {
			switch v.ID = latest.Load(); v.ID {
			case hangs:
				time.Sleep(timeout)
				return core.SchemaVersion{}, topology.ErrUnavailable
			case forbids:
				return core.SchemaVersion{}, errors.Join(topology.ErrUnavailable, remote.StatusError{Status: http.StatusForbidden})
			case deleted:
				return v, topology.ErrNotFound
			}
			return v, nil
		}
		for _, step := range []struct {
			name     string
			after    time.Duration
			registry int32
			want     int32
			wantErr  error
			wantWait time.Duration
			stale    bool
			reported bool
		}{
			{name: "unknown during an outage", registry: hangs, wantErr: topology.ErrUnavailable, wantWait: timeout, reported: true},
			{name: "unknown after the outage", registry: deleted, wantErr: topology.ErrNotFound},
			{name: "forbidden", registry: forbids, wantErr: topology.ErrUnavailable},
			{name: "first", registry: 1, want: 1},
			{name: "recent", after: memoLifetime - 1, registry: 2, want: 1},
			{name: "refreshed", after: 1, registry: 2, want: 2},
			{name: "the outage begins", after: memoLifetime, registry: hangs, want: 2, wantWait: patience, stale: true},
			{name: "during that refresh", registry: hangs, want: 2, stale: true},
			{name: "the next refresh", after: timeout + memoLifetime, registry: hangs, want: 2, stale: true, reported: true},
			{name: "long after the outage", after: time.Hour, registry: 3, want: 3},
			{name: "deleted", after: memoLifetime, registry: deleted, wantErr: topology.ErrNotFound},
			{name: "deleted before an outage", registry: hangs, wantErr: topology.ErrUnavailable, wantWait: timeout, reported: true},
		} {
			time.Sleep(step.after)
			latest.Store(step.registry)
			began := time.Now()
			v, err := m.get(t.Context(), "key", patience, load)
			if waited := time.Since(began); v.ID != step.want || !errors.Is(err, step.wantErr) || waited != step.wantWait {
				t.Errorf("%s: got schema %d and %v after %v", step.name, v.ID, err, waited)
			}
			if errors.Is(v.Stale, topology.ErrUnavailable) != step.stale || (m.recentFailure() != nil) != step.reported {
				t.Errorf("%s: stale because of %v, and the status has %v", step.name, v.Stale, m.recentFailure())
			}
			synctest.Wait()
		}
	})
}

func TestMemoIsBounded(t *testing.T) {
	const size = 1 << 20
	var m memo
	large := core.SchemaVersion{Schema: core.Schema{Text: strings.Repeat("x", size)}}
	for key := range 3 * memoBytes / size {
		m.put(key, &memoEntry{value: large})
		if m.bytes > memoBytes || m.bytes != len(m.entries)*(size+memoEntryBytes) {
			t.Fatalf("%d entries count as %d bytes", len(m.entries), m.bytes)
		}
	}
}

func TestMemoReportsARegistryThatRejectsEverything(t *testing.T) {
	var m memo
	_, _ = m.get(t.Context(), "subject", time.Second, func(context.Context) (core.SchemaVersion, error) {
		return core.SchemaVersion{}, errors.Join(topology.ErrUnavailable, remote.StatusError{Status: http.StatusBadRequest})
	})
	if m.recentFailure() == nil {
		t.Error("no failure is reported")
	}
}
