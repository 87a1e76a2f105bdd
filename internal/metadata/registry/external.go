package registry

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/registry/remote"
	"github.com/skeinmq/skein/internal/metadata/registry/schemacache"
	"github.com/skeinmq/skein/internal/metadata/registry/subjects"
	"github.com/skeinmq/skein/internal/metadata/schema"
	"golang.org/x/sync/errgroup"
)

// How long a conversion waits for the registry before it uses an earlier response. A new latest version
// matters to a producer. The other responses change only after a deletion, and a proxied read has a second.
const (
	latestPatience = 2 * time.Second
	schemaPatience = 250 * time.Millisecond
)

// external implements core.Schemas and schemacache.Source with another registry.
type external struct {
	*remote.Client
	access Access
	memo   memo
}

// Lookup uses only the registry's default context.
func (e *external) Lookup(ctx context.Context, ref schema.Ref) (int32, core.Schema, error) {
	v, err := e.memo.get(ctx, ref, schemaPatience, func(ctx context.Context) (v core.SchemaVersion, err error) {
		if ref.ID == 0 {
			v.ID, v.Schema, err = e.SchemaByGUID(ctx, ref.GUID.String())
			return v, err
		}
		v.ID = ref.ID
		v.Schema, err = e.Schema(ctx, ref.ID)
		return v, err
	})
	return v.ID, v.Schema, err
}

func (e *external) Shared(int32) bool { return false }

func (e *external) Resolve(ctx context.Context, subject string, version int32) (core.SchemaVersion, error) {
	v, err := e.resolve(ctx, subject, version)
	return v.SchemaVersion, err
}

func (e *external) Latest(ctx context.Context, subject string) (schemacache.Version, error) {
	return e.resolve(ctx, subject, core.LatestVersion)
}

func (e *external) resolve(ctx context.Context, subject string, version int32) (schemacache.Version, error) {
	patience := schemaPatience
	if version == core.LatestVersion {
		patience = latestPatience
	}
	key := core.SchemaReference{Subject: subject, Version: version}
	return e.memo.get(ctx, key, patience, func(ctx context.Context) (core.SchemaVersion, error) {
		v, err := e.Version(ctx, subject, version)
		for i, r := range v.References {
			v.References[i].Subject = subjects.Qualify(subjects.ContextOf(v.Subject), r.Subject)
		}
		if err == nil && subjects.ContextOf(v.Subject) == "" { // the cache will refresh the schema by its id
			e.memo.put(schema.Ref{ID: v.ID}, &memoEntry{value: v})
		}
		return v, err
	})
}

// Contains remembers only that a subject has an id. An earlier response cannot show that it lacks one.
func (e *external) Contains(ctx context.Context, subject string, id int32) (bool, error) {
	type membership struct {
		subject string
		id      int32
	}
	_, err := e.memo.get(ctx, membership{subject, id}, schemaPatience, func(ctx context.Context) (none core.SchemaVersion, _ error) {
		names, err := e.SubjectsOf(ctx, id)
		if err == nil && !slices.Contains(names, subject) {
			return none, errNotInSubject
		}
		return none, err
	})
	if errors.Is(err, errNotInSubject) {
		return false, nil
	}
	return err == nil, err
}

var errNotInSubject = errors.New("the subject lacks the schema")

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
