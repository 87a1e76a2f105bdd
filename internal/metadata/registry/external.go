package registry

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/registry/remote"
	"github.com/skeinmq/skein/internal/metadata/registry/subjects"
	"github.com/skeinmq/skein/internal/metadata/schema"
	"golang.org/x/sync/errgroup"
)

// external implements core.Schemas and schemacache.Source with another registry.
type external struct {
	*remote.Client
	access   Access
	latest   memo[string, core.SchemaVersion]
	subjects memo[int32, []string]
}

// Lookup uses only the registry's default context.
func (e *external) Lookup(ctx context.Context, ref schema.Ref) (int32, core.Schema, error) {
	if ref.ID == 0 {
		return e.SchemaByGUID(ctx, ref.GUID.String())
	}
	found, err := e.Schema(ctx, ref.ID)
	return ref.ID, found, err
}

func (e *external) Shared(int32) bool { return false }

func (e *external) Resolve(ctx context.Context, subject string, version int32) (core.SchemaVersion, error) {
	load := func() (core.SchemaVersion, error) {
		v, err := e.Version(ctx, subject, version)
		for i, r := range v.References {
			v.References[i].Subject = subjects.Qualify(subjects.ContextOf(v.Subject), r.Subject)
		}
		return v, err
	}
	if version != core.LatestVersion {
		return load()
	}
	return e.latest.get(subject, load, func(v core.SchemaVersion) int { return len(v.Text) + len(v.Metadata) + len(v.RuleSet) })
}

func (e *external) Contains(ctx context.Context, subject string, id int32) (bool, error) {
	load := func() ([]string, error) { return e.SubjectsOf(ctx, id) }
	names, err := e.subjects.get(id, load, func(names []string) int { return memoEntryBytes * len(names) })
	return slices.Contains(names, subject), err
}

func (e *external) ListSchemas(ctx context.Context, c core.Caller) ([]core.SchemaVersion, error) {
	permitted, err := e.access.Filter(c, core.OpRead, core.ResourceSubject)
	if err != nil {
		return nil, err
	}
	names, err := e.Subjects(ctx, false)
	if err != nil {
		return nil, err
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !permitted(name) })
	return fetchAll(ctx, names, func(ctx context.Context, name string) (core.SchemaVersion, error) {
		return e.Resolve(ctx, name, core.LatestVersion)
	})
}

func (e *external) DescribeSubject(ctx context.Context, c core.Caller, subject string) (info core.SubjectInfo, _ error) {
	if err := e.access.Authorize(c, core.OpRead, core.ResourceSubject, subject); err != nil {
		return info, err
	}
	numbers, err := e.Numbers(ctx, subject, false)
	for _, name := range []string{subject, ""} {
		if err == nil && info.Compatibility == "" {
			var settings core.SubjectSettings
			settings, err = e.Settings(ctx, name)
			info.Compatibility = settings.Compatibility
		}
	}
	if err != nil {
		return info, err
	}
	info.Versions, err = fetchAll(ctx, numbers, func(ctx context.Context, n int32) (core.SchemaVersion, error) { return e.Resolve(ctx, subject, n) })
	return info, err
}

func (e *external) FindSubject(ctx context.Context, c core.Caller, id int32, _ string) (string, error) {
	permitted, err := e.access.Filter(c, core.OpRead, core.ResourceSubject)
	if err != nil {
		return "", err
	}
	names, err := e.SubjectsOf(ctx, id)
	if err != nil {
		return "", err
	}
	i := slices.IndexFunc(names, permitted)
	if i < 0 {
		return "", core.SchemaNotFound.Errorf("Schema %d not found in a subject that you may read", id)
	}
	return names[i], nil
}

// fetchAll omits versions that were deleted since their keys were listed.
func fetchAll[K any](ctx context.Context, keys []K, fetch func(context.Context, K) (core.SchemaVersion, error)) ([]core.SchemaVersion, error) {
	versions := make([]core.SchemaVersion, len(keys))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(4)
	for i, key := range keys {
		g.Go(func() (err error) {
			if versions[i], err = fetch(ctx, key); errors.Is(err, topology.ErrNotFound) {
				return nil
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(versions, func(v core.SchemaVersion) bool { return cmp.Or(v.ID, v.Version) == 0 }), nil
}

const (
	memoLifetime   = 5 * time.Second
	memoBytes      = 8 << 20
	memoEntryBytes = 1 << 10
)

// memo keeps successful results for up to memoLifetime, by dropping all of them at once.
type memo[K comparable, V any] struct {
	mu      sync.Mutex
	values  map[K]V
	bytes   int
	expires time.Time
}

func (m *memo[K, V]) get(key K, load func() (V, error), size func(V) int) (V, error) {
	m.mu.Lock()
	if now := time.Now(); now.After(m.expires) || m.bytes > memoBytes {
		m.values, m.bytes, m.expires = map[K]V{}, 0, now.Add(memoLifetime)
	}
	values := m.values
	v, ok := values[key]
	m.mu.Unlock()
	if ok {
		return v, nil
	}
	v, err := load()
	if err == nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		values[key] = v
		m.bytes += memoEntryBytes + size(v)
	}
	return v, err
}
