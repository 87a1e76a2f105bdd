package registry

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/registry/subjects"
	"github.com/skeinmq/skein/internal/metadata/schema"
)

// Follower copies other registries into the built-in one, for links (G6). It checks no permissions.
type Follower struct {
	s       *Service
	schemas source
}

// Follower returns nil if an external registry is in use.
func (s *Service) Follower() *Follower {
	if s.external != nil {
		return nil
	}
	return &Follower{s, source{s.replica}}
}

// Has reports whether the registry has an id or a GUID.
func (f *Follower) Has(ctx context.Context, ref schema.Ref) (bool, error) {
	_, _, err := f.schemas.Lookup(ctx, ref)
	if errors.Is(err, topology.ErrNotFound) {
		return false, nil
	} else if errors.Is(err, errAmbiguous) {
		return true, nil
	}
	return err == nil, err
}

// Reserve keeps this registry from assigning the ids that another one is about to, whose highest known
// id is given.
func (f *Follower) Reserve(ctx context.Context, highest int32) error {
	return f.s.replica.change(ctx, func(state *subjects.State) (subjects.Change, error) {
		return state.Reserve(highest, rand.Int32N(subjects.IDMargin)), nil
	})
}

// Follow adds the versions of set that are missing, with their ids, on behalf of owner. The versions of
// a subject must be in ascending order. If set is authoritative, Follow also copies soft deletions and
// configs. It returns why versions were rejected, and why configs were kept.
func (f *Follower) Follow(ctx context.Context, owner string, set core.SchemaSet, authoritative bool) (rejected, kept []string, err error) {
	c := copying{s: f.s, owner: owner, authoritative: authoritative, bySubject: map[string][]core.SchemaVersion{}, numbers: map[core.SchemaReference]int32{}}
	var highest int32
	for _, v := range set.Versions {
		c.bySubject[v.Subject], highest = append(c.bySubject[v.Subject], v), max(highest, v.ID)
	}
	if err = f.Reserve(ctx, highest); err == nil {
		c.before, err = f.s.replica.current(ctx)
	}
	for _, v := range set.Versions {
		if err == nil {
			err = c.upTo(ctx, v.Subject, v.Version)
		}
	}
	for _, subject := range slices.Sorted(maps.Keys(set.Settings)) {
		if err != nil || !authoritative {
			break
		}
		to := set.Settings[subject]
		to.Owner = owner
		err = c.change(ctx, func(state *subjects.State) (subjects.Change, error) { return state.FollowSettings(subject, to) })
		if _, ok := errors.AsType[*core.SchemaError](err); ok {
			kept, err = append(kept, fmt.Sprintf("the config of subject %q is not copied: %v", subject, err)), nil
		}
	}
	return c.rejected, kept, err
}

// copying is one call of Follow.
type copying struct {
	s             *Service
	owner         string
	authoritative bool
	before        *view
	bySubject     map[string][]core.SchemaVersion // the versions that have not been started
	numbers       map[core.SchemaReference]int32  // in this registry, by the subject and number in the other
	rejected      []string
}

// change asks the leader only if there is something to do, which is rare.
func (c *copying) change(ctx context.Context, plan func(*subjects.State) (subjects.Change, error)) error {
	if change, err := plan(c.before.State); err == nil && change.IsZero() {
		return nil
	}
	return c.s.replica.change(ctx, plan)
}

// upTo copies the versions of a subject up to a number, each after those that it refers to.
func (c *copying) upTo(ctx context.Context, subject string, number int32) error {
	for len(c.bySubject[subject]) > 0 && c.bySubject[subject][0].Version <= number {
		v := c.bySubject[subject][0]
		c.bySubject[subject] = c.bySubject[subject][1:]
		err := c.version(ctx, v)
		if _, ok := errors.AsType[*core.SchemaError](err); ok {
			c.rejected = append(c.rejected, fmt.Sprintf("version %d of subject %q (id %d): %v", v.Version, v.Subject, v.ID, err))
		} else if err != nil {
			return err
		}
	}
	return nil
}

func (c *copying) version(ctx context.Context, v core.SchemaVersion) error {
	v.References = slices.Clone(v.References)
	for i, r := range v.References {
		target := subjects.Qualify(subjects.ContextOf(v.Subject), r.Subject)
		if err := c.upTo(ctx, target, r.Version); err != nil {
			return err
		}
		// The same number may be another schema here, so a reference needs a copied version.
		if v.References[i].Version = c.numbers[core.SchemaReference{Subject: target, Version: r.Version}]; v.References[i].Version == 0 {
			return core.InvalidSchema.Errorf("It refers to version %d of subject %.512q, which was not copied", r.Version, target)
		}
	}
	var stored core.SchemaVersion
	err := c.change(ctx, func(state *subjects.State) (change subjects.Change, err error) {
		next, known := state.Counterpart(v, true)
		if !known || !next.Equal(v.Schema) {
			parsed, err := c.s.parseNext(ctx, core.Caller{Principal: core.Superuser}, state, v, false)
			if err != nil {
				return change, err
			}
			next = parsed.SchemaVersion
		}
		next.Version, next.Deleted, next.Owner = v.Version, v.Deleted, c.owner
		stored, change, err = state.Follow(next, c.authoritative)
		return change, err
	})
	if err == nil {
		c.numbers[core.SchemaReference{Subject: v.Subject, Version: v.Version}] = stored.Version
	}
	return err
}
