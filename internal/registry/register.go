package registry

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/registry/schemacache"
	"github.com/skeinmq/skein/internal/registry/subjects"
	"github.com/skeinmq/skein/internal/schema"
	"github.com/skeinmq/skein/internal/topology"
)

const (
	maxReasons   = 20
	checkTimeout = 10 * time.Second // for comparing a schema with all earlier versions
)

// candidate is a schema from a client, in the form in which it would be stored.
type candidate struct {
	core.SchemaVersion
	parsed *schema.Schema
}

func resolverOf(state *subjects.State) schemacache.Resolver {
	return func(_ context.Context, subject string, version int32) (core.SchemaVersion, error) {
		return state.Version(subject, version, version != core.LatestVersion)
	}
}

// parse needs read on the subjects that v refers to. It pins references to the latest version.
func (s *Service) parse(ctx context.Context, c core.Caller, state *subjects.State, v core.SchemaVersion, normalize bool) (candidate, error) {
	if len(v.References) > schema.MaxReferences {
		return candidate{}, core.InvalidSchema.Errorf("Invalid schema: more than %d references", schema.MaxReferences)
	}
	v.References = slices.Clone(v.References)
	for i, r := range v.References {
		if err := s.access.Authorize(c, core.OpRead, core.ResourceSubject, r.Subject); err != nil {
			return candidate{}, err
		}
		if target, err := resolverOf(state)(ctx, r.Subject, r.Version); err == nil {
			v.References[i].Version = target.Version
		}
	}
	var err error
	if v.Schema, err = subjects.CanonicalContract(v.Schema); err != nil {
		return candidate{}, err
	}
	parsed, err := s.cache.Parse(ctx, 0, v.Schema, resolverOf(state))
	if err != nil {
		return candidate{}, err
	}
	v.Type, v.Text, v.Owner, v.Identity = string(parsed.Format()), parsed.Text(), c.Principal, identify(parsed, v.Schema)
	if _, settings := state.Settings(v.Subject); normalize || settings.Normalize != nil && *settings.Normalize {
		v.Text, v.References = parsed.Normalized(), byName(v.References)
	}
	return candidate{v, parsed}, nil
}

func byName(refs []core.SchemaReference) []core.SchemaReference {
	return slices.SortedFunc(slices.Values(refs), func(a, b core.SchemaReference) int { return cmp.Compare(a.Name, b.Name) })
}

// identify returns the identity of a schema with its references and contract. Identities are stored.
func identify(parsed *schema.Schema, source core.Schema) string {
	own := parsed.Identity()
	text := own[:]
	for _, r := range byName(source.References) {
		text = fmt.Appendf(text, "%q%q%d", r.Name, r.Subject, r.Version)
	}
	if source.Metadata != nil || source.RuleSet != nil {
		text = fmt.Appendf(text, "metadata%sruleSet%s", []byte(source.Metadata), []byte(source.RuleSet))
	}
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:])
}

// parseNext is parse for a registration. As in Confluent's registry, a new version takes what the
// request omits from the latest one, so that a producer which registers its schema drops no rules.
func (s *Service) parseNext(ctx context.Context, c core.Caller, state *subjects.State, v core.SchemaVersion, normalize bool) (candidate, error) {
	latest, err := state.Version(v.Subject, core.LatestVersion, false)
	if err != nil || v.ID != 0 {
		return s.parse(ctx, c, state, v, normalize)
	}
	if v.Text == "" && (v.Metadata != nil || v.RuleSet != nil) {
		if err := s.access.Authorize(c, core.OpRead, core.ResourceSubject, v.Subject); err != nil {
			return candidate{}, err
		}
		v.Type, v.Text, v.References = latest.Type, latest.Text, latest.References
	}
	next, err := s.parse(ctx, c, state, v, normalize)
	if err != nil {
		return next, err
	}
	if _, err := state.Lookup(next.SchemaVersion, false); err == nil && v.Metadata == nil && v.RuleSet == nil {
		return next, nil
	}
	if v.Metadata == nil {
		next.Metadata = latest.Metadata
	}
	if v.RuleSet == nil {
		next.RuleSet = latest.RuleSet
	}
	next.Identity = identify(next.parsed, next.Schema)
	return next, nil
}

// Register adds the schema of v to v.Subject unless it is there, and returns its version. v.ID and
// v.Version are zero, except in an import, which may also set v.GUID. Ids are shared, so only an
// administrator may choose one.
func (s *Service) Register(ctx context.Context, c core.Caller, v core.SchemaVersion, normalize bool) (stored core.SchemaVersion, _ error) {
	err := s.access.Authorize(c, core.OpWrite, core.ResourceSubject, v.Subject)
	if err == nil && v.ID != 0 {
		err = s.requireAdmin(c)
	}
	if err != nil {
		return stored, err
	}
	detail := map[string]int32{}
	err = s.change(ctx, c, "register-schema", v.Subject, detail, func(state *subjects.State) (change subjects.Change, _ error) {
		next, err := s.parseNext(ctx, c, state, v, normalize)
		if err != nil {
			return change, err
		}
		stored, change, err = state.Register(next.SchemaVersion, func() error {
			reasons, err := s.incompatibilities(ctx, state, next, 0)
			if err == nil && len(reasons) > 0 {
				err = core.IncompatibleSchema.Errorf("Schema being registered is incompatible with an earlier schema for subject %q, details: [%s]", v.Subject, strings.Join(reasons, "; "))
			}
			return err
		})
		detail["id"], detail["version"] = stored.ID, stored.Version
		return change, err
	})
	return stored, err
}

// inspect calls fn with the current state and the parsed schema of v.
func (s *Service) inspect(ctx context.Context, c core.Caller, v core.SchemaVersion, normalize bool, fn func(*subjects.State, candidate) error) error {
	state, err := s.read(ctx, c, core.OpRead, v.Subject)
	if err != nil {
		return err
	}
	return s.task(ctx, c, func() error {
		parsed, err := s.parse(ctx, c, state.State, v, normalize)
		if err != nil {
			return err
		}
		return fn(state.State, parsed)
	})
}

// Lookup returns the version of v.Subject that has the schema of v.
func (s *Service) Lookup(ctx context.Context, c core.Caller, v core.SchemaVersion, normalize, withDeleted bool) (found core.SchemaVersion, _ error) {
	err := s.inspect(ctx, c, v, normalize, func(state *subjects.State, want candidate) (err error) {
		found, err = state.Lookup(want.SchemaVersion, withDeleted)
		return err
	})
	return found, err
}

// Check returns the reasons why the schema of v is incompatible with a version of v.Subject. With
// version 0 it compares the versions that Register would.
func (s *Service) Check(ctx context.Context, c core.Caller, v core.SchemaVersion, version int32) (reasons []string, _ error) {
	err := s.inspect(ctx, c, v, false, func(state *subjects.State, next candidate) (err error) {
		reasons, err = s.incompatibilities(ctx, state, next, version)
		return err
	})
	return reasons, err
}

// incompatibilities stops at the newest version that is incompatible.
func (s *Service) incompatibilities(ctx context.Context, state *subjects.State, next candidate, version int32) (reasons []string, _ error) {
	_, settings := state.Settings(next.Subject)
	backward, forward, transitive := subjects.Rules(settings.Compatibility)
	earlier, _ := state.Versions(next.Subject, false)
	switch {
	case version > 0:
		v, err := state.Version(next.Subject, version, false)
		if err != nil {
			return nil, err
		}
		earlier = []core.SchemaVersion{v}
	case len(earlier) > 0 && (!transitive || version == core.LatestVersion):
		earlier = earlier[len(earlier)-1:]
	}
	if !backward && !forward {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	for _, v := range slices.Backward(earlier) {
		if ctx.Err() != nil {
			return nil, fmt.Errorf("%w: comparing the schema with %d versions did not finish in time", topology.ErrUnavailable, len(earlier))
		}
		old, err := s.cache.Parse(ctx, v.ID, v.Schema, resolverOf(state))
		if err != nil {
			return nil, fmt.Errorf("version %d: %w", v.Version, err)
		}
		compare := func(format string, reader, writer *schema.Schema) {
			for _, reason := range schema.Incompatibilities(reader, writer) {
				reasons = append(reasons, fmt.Sprintf(format, v.Version, settings.Compatibility, reason))
			}
		}
		if backward {
			compare("the new schema cannot read the data of version %d (%s): %s", next.parsed, old)
		}
		if forward {
			compare("version %d cannot read the data of the new schema (%s): %s", old, next.parsed)
		}
		if len(reasons) > 0 {
			break
		}
	}
	return reasons[:min(len(reasons), maxReasons)], nil
}
