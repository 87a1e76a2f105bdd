package registry

import (
	"context"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/registry/subjects"
)

// recentAge is how long a copy resolves ids and references without asking the leader.
const recentAge = 10 * time.Second

// source implements schemacache.Source.
type source struct{ *replica }

func (s source) Schema(ctx context.Context, id int32) (core.Schema, error) {
	v, err := s.currentOrKnown(ctx, recentAge, func(state *subjects.State) bool {
		_, err := state.Schema(id)
		return err == nil
	})
	if err != nil {
		return core.Schema{}, err
	}
	return v.Schema(id)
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
	return v.Version(subject, version, numbered)
}

func (s source) Contains(ctx context.Context, subject string, id int32) (bool, error) {
	v, err := s.current(ctx)
	if err != nil {
		return false, err
	}
	versions, err := v.Versions(subject, false)
	return slices.ContainsFunc(versions, func(v core.SchemaVersion) bool { return v.ID == id }), err
}
