package registry

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/registry/subjects"
)

// recentAge is how long a copy resolves ids and references without asking the leader.
const recentAge = 10 * time.Second

// source implements schemacache.Source.
type source struct {
	*replica
	guids *guidIndex
}

// guidIndex maps the GUIDs of the most recently searched state to ids, so that records with many
// unknown GUIDs do not each scan the registry.
type guidIndex struct {
	mu    sync.Mutex
	state *subjects.State
	ids   map[string]int32
}

// find returns 0 for an unknown GUID. An import can give a GUID several ids, of which the lowest counts.
func (x *guidIndex) find(state *subjects.State, guid string) int32 {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.state != state {
		x.state, x.ids = state, map[string]int32{}
		for _, v := range state.Export().Versions {
			if g := v.EffectiveGUID(); x.ids[g] == 0 || v.ID < x.ids[g] {
				x.ids[g] = v.ID
			}
		}
	}
	return x.ids[guid]
}

func (s source) SchemaByGUID(ctx context.Context, guid string) (int32, core.Schema, error) {
	v, err := s.currentOrKnown(ctx, recentAge, func(state *subjects.State) bool { return s.guids.find(state, guid) != 0 })
	if err != nil {
		return 0, core.Schema{}, err
	}
	id := s.guids.find(v.State, guid)
	if id == 0 {
		return 0, core.Schema{}, core.SchemaNotFound.Errorf("Schema %s not found", guid)
	}
	found, err := v.Schema(id)
	return id, found, err
}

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
	if !numbered { // stored references are numbered, and name no alias
		subject = v.Target(subject)
	}
	return v.Version(subject, version, numbered)
}

func (s source) Contains(ctx context.Context, subject string, id int32) (bool, error) {
	v, err := s.current(ctx)
	if err != nil {
		return false, err
	}
	versions, err := v.Versions(v.Target(subject), false)
	return slices.ContainsFunc(versions, func(v core.SchemaVersion) bool { return v.ID == id }), err
}
