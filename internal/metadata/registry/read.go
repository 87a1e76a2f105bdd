package registry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/registry/subjects"
	"github.com/skeinmq/skein/internal/metadata/schema"
)

// currentFor returns the current state, and a filter for the subjects on which the caller has op.
func (s *Service) currentFor(ctx context.Context, c core.Caller, op core.Operation) (*view, func(string) bool, error) {
	permitted, err := s.access.Filter(c, op, core.ResourceSubject)
	if err != nil {
		return nil, nil, err
	}
	state, err := s.replica.current(ctx)
	return state, permitted, err
}

// Select returns the versions of all subjects with a prefix on which the caller has op, sorted by
// subject and version. The prefix selects a context, or subjects.AnyContext.
func (s *Service) Select(ctx context.Context, c core.Caller, op core.Operation, prefix string, withDeleted, latestOnly bool) ([]core.SchemaVersion, error) {
	state, permitted, err := s.currentFor(ctx, c, op)
	if err != nil {
		return nil, err
	}
	list := state.Select(func(v *core.SchemaVersion) bool {
		return (withDeleted || !v.Deleted) && subjects.HasPrefix(v.Subject, prefix) && permitted(v.Subject)
	})
	if latestOnly {
		slices.Reverse(list)
		list = slices.CompactFunc(list, func(a, b core.SchemaVersion) bool { return a.Subject == b.Subject })
		slices.Reverse(list)
	}
	return list, nil
}

// Aliases returns the sorted aliases that the caller may describe, by the subject that they stand for.
func (s *Service) Aliases(ctx context.Context, c core.Caller) (map[string][]string, error) {
	state, permitted, err := s.currentFor(ctx, c, core.OpDescribe)
	if err != nil {
		return nil, err
	}
	aliases := state.Aliases()
	for subject, names := range aliases {
		slices.Sort(names)
		aliases[subject] = slices.DeleteFunc(names, func(name string) bool { return !permitted(name) })
	}
	return aliases, nil
}

// Contexts returns the contexts in which the caller may describe something, and the default one.
func (s *Service) Contexts(ctx context.Context, c core.Caller) ([]string, error) {
	state, permitted, err := s.currentFor(ctx, c, core.OpDescribe)
	if err != nil {
		return nil, err
	}
	return state.Contexts(permitted), nil
}

// ListSchemas implements core.Schemas.
func (s *Service) ListSchemas(ctx context.Context, c core.Caller) ([]core.SchemaVersion, error) {
	return s.Select(ctx, c, core.OpRead, subjects.AnyContext, false, true)
}

// DescribeSubject implements core.Schemas.
func (s *Service) DescribeSubject(ctx context.Context, c core.Caller, subject string) (core.SubjectInfo, error) {
	state, err := s.read(ctx, c, &subject)
	if err != nil {
		return core.SubjectInfo{}, err
	}
	_, settings := state.Settings(subject)
	versions, err := state.Versions(subject, false)
	return core.SubjectInfo{Compatibility: settings.Compatibility, Versions: versions}, err
}

// FindSubject implements core.Schemas. It prefers a subject in which the schema is not deleted.
func (s *Service) FindSubject(ctx context.Context, c core.Caller, id int32, hint string) (string, error) {
	versions, err := s.ByID(ctx, c, id, subjects.AnyContext+hint)
	if err != nil {
		return "", err
	}
	live := slices.IndexFunc(versions, func(v core.SchemaVersion) bool { return !v.Deleted })
	return versions[max(live, 0)].Subject, nil
}

// Versions returns the versions of a subject in ascending order.
func (s *Service) Versions(ctx context.Context, c core.Caller, subject string, withDeleted bool) ([]core.SchemaVersion, error) {
	state, err := s.read(ctx, c, &subject)
	if err != nil {
		return nil, err
	}
	return state.Versions(subject, withDeleted)
}

// Version returns a version of a subject, which may be core.LatestVersion.
func (s *Service) Version(ctx context.Context, c core.Caller, subject string, version int32, withDeleted bool) (core.SchemaVersion, error) {
	state, err := s.read(ctx, c, &subject)
	if err != nil {
		return core.SchemaVersion{}, err
	}
	return state.Version(subject, version, withDeleted)
}

// Referrers returns the ids of the schemas that refer to a version, in ascending order.
func (s *Service) Referrers(ctx context.Context, c core.Caller, subject string, version int32) ([]int32, error) {
	state, err := s.read(ctx, c, &subject)
	if err != nil {
		return nil, err
	}
	target, err := state.Version(subject, version, version != core.LatestVersion)
	var ids []int32
	for _, v := range state.Referrers(subject, target.Version) {
		if !v.Deleted {
			ids = append(ids, v.ID)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids), err
}

// ByID returns the versions with an id that the caller may read, including deleted ones. It fails if
// there are none. While the leader is unavailable, it answers from this broker's copy if it can.
// subjects.State.InScope describes scope.
func (s *Service) ByID(ctx context.Context, c core.Caller, id int32, scope string) ([]core.SchemaVersion, error) {
	return s.matching(ctx, c, fmt.Sprint(id), scope, func(state *subjects.State) []core.SchemaVersion { return state.WithID(id) })
}

// ByGUID is like ByID for a GUID in lower case. The scope matters only if contexts disagree on the GUID.
func (s *Service) ByGUID(ctx context.Context, c core.Caller, guid, scope string) ([]core.SchemaVersion, error) {
	match := func(state *subjects.State) []core.SchemaVersion { return state.WithGUID(guid) }
	versions, err := s.matching(ctx, c, guid, subjects.AnyContext, match)
	if errors.Is(err, errAmbiguous) {
		return s.matching(ctx, c, guid, cmp.Or(scope, subjects.AnyContext), match)
	}
	return versions, err
}

// matching selects the schema before it checks permissions, which must not change what an id means.
func (s *Service) matching(ctx context.Context, c core.Caller, name, scope string, match func(*subjects.State) []core.SchemaVersion) ([]core.SchemaVersion, error) {
	permitted, err := s.access.Filter(c, core.OpRead, core.ResourceSubject)
	if err != nil {
		return nil, err
	}
	find := func(state *subjects.State) []core.SchemaVersion { return state.InScope(match(state), scope) }
	readable := func(v core.SchemaVersion) bool { return permitted(v.Subject) }
	state, err := s.replica.currentOrKnown(ctx, 0, func(state *subjects.State) bool { return slices.ContainsFunc(find(state), readable) })
	if err != nil {
		return nil, err
	}
	switch versions := find(state.State); {
	case len(versions) == 0:
		return nil, core.SchemaNotFound.Errorf("Schema %s not found", name)
	case !slices.ContainsFunc(versions, readable):
		return nil, fmt.Errorf("%w: %s needs read on a subject that has schema %s", topology.ErrForbidden, cmp.Or(c.Principal, core.Anonymous), name)
	case !subjects.Agree(versions):
		return nil, errAmbiguous
	default:
		return slices.DeleteFunc(versions, func(v core.SchemaVersion) bool { return !readable(v) }), nil
	}
}

// Format returns a schema in one of Confluent's formats: "serialized" for Protobuf as a base64 file
// descriptor, or "resolved" for Avro with its references inline. Others leave it as it is. The caller
// must have obtained v from s.
func (s *Service) Format(ctx context.Context, c core.Caller, v core.SchemaVersion, format string) (text string, _ error) {
	render := (*schema.Schema).Serialized
	if format == "resolved" && v.Type == "AVRO" && len(v.References) > 0 {
		render = (*schema.Schema).Resolved
		if err := s.authorizeReferences(c, v); err != nil {
			return "", err
		}
	} else if format != "serialized" || v.Type != "PROTOBUF" {
		return v.Text, nil
	}
	err := s.task(ctx, c, func() error {
		parsed, err := s.cache.Parse(ctx, v, resolverOf(s.replica.latest.Load().State))
		if err == nil {
			text = render(parsed)
		}
		return err
	})
	return text, err
}

// authorizeReferences checks read on the subjects of the direct and indirect references of v.
func (s *Service) authorizeReferences(c core.Caller, v core.SchemaVersion) error {
	state, seen := s.replica.latest.Load(), map[core.SchemaReference]bool{}
	for queue := slices.Clone(v.References); len(queue) > 0; queue = queue[1:] {
		if r := queue[0]; !seen[r] {
			target, err := state.Version(r.Subject, r.Version, true)
			if err := cmp.Or(s.access.Authorize(c, core.OpRead, core.ResourceSubject, r.Subject), err); err != nil {
				return err
			}
			seen[r], queue = true, append(queue, target.References...)
		}
	}
	return nil
}

// Settings returns the settings that a subject has, and those in effect for it. Anyone may read the
// defaults, which have the subject "".
func (s *Service) Settings(ctx context.Context, c core.Caller, subject string) (own, effective core.SubjectSettings, err error) {
	if subject != "" {
		if err := s.access.Authorize(c, core.OpDescribe, core.ResourceSubject, subject); err != nil {
			return own, effective, err
		}
	}
	state, err := s.replica.current(ctx)
	if err == nil {
		own, effective = state.Settings(subject)
	}
	return own, effective, err
}
