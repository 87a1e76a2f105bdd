package registry

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/metadata/registry/schemacache"
	"github.com/skeinmq/skein/internal/metadata/registry/subjects"
	"github.com/skeinmq/skein/internal/metadata/schema"
)

// recentAge is how long a copy resolves ids and references without asking the leader.
const recentAge = 10 * time.Second

var errAmbiguous = core.OperationNotPermitted.Errorf("The id or GUID names different schemas in several contexts, and the subject does not select one; " +
	"name a context, or make the topic's subject an alias of :.CONTEXT:SUBJECT")

// source implements schemacache.Source.
type source struct{ *replica }

// versionsOf returns the versions that ref can mean.
func versionsOf(state *subjects.State, ref schema.Ref) []core.SchemaVersion {
	versions := state.WithID(ref.ID)
	if ref.ID == 0 {
		versions = state.WithGUID(ref.GUID.String())
	}
	// A record may have been written with a retired schema of another context (G5).
	versions = state.InScope(append(versions, state.Retired(ref.ID)...), cmp.Or(ref.Scope, subjects.AnyContext))
	if subjects.Agree(versions) {
		versions = slices.DeleteFunc(versions, func(v core.SchemaVersion) bool { return v.Version == 0 })
	}
	return versions
}

func (s source) Lookup(ctx context.Context, ref schema.Ref) (int32, core.Schema, error) {
	maxAge := recentAge
	if ref.Scope != "" { // the id is shared, and its meaning can change without a deletion
		maxAge = 0
	}
	v, err := s.currentOrKnown(ctx, maxAge, func(state *subjects.State) bool { return len(versionsOf(state, ref)) > 0 })
	if err != nil {
		return 0, core.Schema{}, err
	}
	versions := versionsOf(v.State, ref)
	switch {
	case len(versions) == 0:
		return 0, core.Schema{}, core.SchemaNotFound.Errorf("Schema %s not found", ref)
	case !subjects.Agree(versions):
		return 0, core.Schema{}, errAmbiguous
	}
	// A GUID can have several ids, of which the lowest counts.
	found := slices.MinFunc(versions, func(a, b core.SchemaVersion) int {
		return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Subject, b.Subject))
	})
	return found.ID, found.Schema, nil
}

func (s source) Shared(id int32) bool {
	v := s.latest.Load()
	return v != nil && v.Shared(id)
}

func (s source) Resolve(ctx context.Context, subject string, version int32) (core.SchemaVersion, error) {
	numbered := version != core.LatestVersion
	v, err := s.currentOrKnown(ctx, recentAge, func(state *subjects.State) bool {
		_, err := state.Version(subject, version, true)
		return numbered && err == nil
	})
	if err != nil {
		return core.SchemaVersion{}, err
	}
	if !numbered { // stored references are numbered, and name no alias
		subject = v.Target(subject)
	}
	return v.Version(subject, version, numbered)
}

func (s source) Latest(ctx context.Context, subject string) (schemacache.Version, error) {
	v, err := s.Resolve(ctx, subject, core.LatestVersion)
	return schemacache.Version{SchemaVersion: v}, err
}

func (s source) Contains(ctx context.Context, subject string, id int32) (bool, error) {
	v, err := s.current(ctx)
	if err != nil {
		return false, err
	}
	versions, err := v.Versions(v.Target(subject), false)
	return slices.ContainsFunc(versions, func(v core.SchemaVersion) bool { return v.ID == id }), err
}
