package registry

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/registry/schemacache"
	"github.com/skeinmq/skein/internal/metadata/registry/subjects"
	"github.com/skeinmq/skein/internal/metadata/schema"
)

const (
	maxReasons   = 20
	checkTimeout = 10 * time.Second // for comparing a schema with all earlier versions

	// A schema is compared with this many of its subject's latest versions, and at most this much of
	// their text, to find one that is only printed differently.
	maxEquivalents     = 100
	maxEquivalentBytes = 2 << 20
)

// candidate is a schema from a client, in the form in which it would be stored.
type candidate struct {
	core.SchemaVersion
	parsed *schema.Schema
}

// flaw returns the error for a schema that only an import may add.
func (c candidate) flaw() error {
	if err := c.parsed.Flaw(); err != nil {
		return core.InvalidSchema.Errorf("%v", err)
	}
	return nil
}

func resolverOf(state *subjects.State) schemacache.Resolver {
	return func(_ context.Context, subject string, version int32) (core.SchemaVersion, error) {
		return state.Version(subject, version, version != core.LatestVersion)
	}
}

// parse needs read on the subjects that v refers to. It makes their names absolute, and pins references
// to the latest version.
func (s *Service) parse(ctx context.Context, c core.Caller, state *subjects.State, v core.SchemaVersion, normalize bool) (candidate, error) {
	if len(v.References) > schema.MaxReferences {
		return candidate{}, core.InvalidSchema.Errorf("Invalid schema: more than %d references", schema.MaxReferences)
	}
	v.References = slices.Clone(v.References)
	for i, r := range v.References {
		r.Subject = subjects.Qualify(subjects.ContextOf(v.Subject), r.Subject)
		err := s.access.Authorize(c, core.OpRead, core.ResourceSubject, r.Subject)
		if err == nil {
			err = s.follow(c, core.OpRead, state, &r.Subject)
		}
		if err != nil {
			return candidate{}, err
		}
		v.References[i].Subject = r.Subject
		if target, err := resolverOf(state)(ctx, r.Subject, r.Version); err == nil {
			v.References[i].Version = target.Version
		}
	}
	var err error
	if v.Schema, err = subjects.CanonicalContract(v.Schema); err != nil {
		return candidate{}, err
	}
	parsed, err := s.cache.Parse(ctx, core.SchemaVersion{Schema: v.Schema}, resolverOf(state))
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
// It then gets the defaults and overrides of the subject. An import is stored as it is.
func (s *Service) parseNext(ctx context.Context, c core.Caller, state *subjects.State, v core.SchemaVersion, normalize bool) (candidate, error) {
	latest, err := state.Version(v.Subject, core.LatestVersion, false)
	amends := err == nil && v.ID == 0 && v.Text == "" && (v.Metadata != nil || v.RuleSet != nil)
	if amends {
		if err := s.access.Authorize(c, core.OpRead, core.ResourceSubject, v.Subject); err != nil {
			return candidate{}, err
		}
		v.Type, v.Text, v.References = latest.Type, latest.Text, subjects.ExplicitReferences(latest.References)
	}
	next, err := s.parse(ctx, c, state, v, normalize)
	if err != nil || v.ID != 0 {
		return next, err
	}
	if v.Metadata == nil && v.RuleSet == nil {
		if found, err := s.find(ctx, state, v, next, false, 0, merge); err == nil {
			next.Schema, next.Identity = found.Schema, found.Identity
			return next, nil
		} else if !errors.Is(err, topology.ErrNotFound) {
			return candidate{}, err
		}
	}
	next, err = next.complete(state, v, inherit|merge)
	if amends && next.Version == 0 && next.Identity != latest.Identity {
		// The result must become the latest version, even if an earlier one equals it.
		if last, _ := state.Version(v.Subject, core.LatestVersion, true); last.Version < math.MaxInt32 {
			next.Version = last.Version + 1
		}
	}
	return next, err
}

// completion selects what is added to the contract of a request.
type completion int

const (
	inherit completion = 1 << iota // the parts that it omits, from the latest version
	merge                          // the subject's defaults and overrides
)

// complete returns c, which was parsed from request, with a completed contract.
func (c candidate) complete(state *subjects.State, request core.SchemaVersion, how completion) (_ candidate, err error) {
	if latest, err := state.Version(c.Subject, core.LatestVersion, false); err == nil && how&inherit != 0 {
		if request.Metadata == nil {
			c.Metadata = latest.Metadata
		}
		if request.RuleSet == nil {
			c.RuleSet = latest.RuleSet
		}
	}
	if _, settings := state.Settings(c.Subject); how&merge != 0 {
		if c.Schema, err = subjects.MergeContract(c.Schema, settings.SubjectOptions); err != nil {
			return candidate{SchemaVersion: core.SchemaVersion{Subject: c.Subject}}, err
		}
	}
	c.Identity = identify(c.parsed, c.Schema)
	return c, nil
}

// lookup returns the version that matches the first possible completion of c.
func lookup(state *subjects.State, request core.SchemaVersion, c candidate, withDeleted bool, order ...completion) (found core.SchemaVersion, err error) {
	for _, how := range order {
		want, _ := c.complete(state, request, how) // a contract that is too large has no version
		if found, err = state.Lookup(want.SchemaVersion, withDeleted); err == nil {
			break
		}
	}
	return found, err
}

// find is like lookup, but also finds a version that c is another printed form of.
func (s *Service) find(ctx context.Context, state *subjects.State, request core.SchemaVersion, c candidate, withDeleted bool, order ...completion) (core.SchemaVersion, error) {
	found, missing := lookup(state, request, c, withDeleted, order...)
	if missing == nil || c.parsed.Format() == schema.JSON {
		return found, missing
	}
	versions, _ := state.Versions(c.Subject, withDeleted)
	bytes := 0
	for _, v := range slices.Backward(versions[max(0, len(versions)-maxEquivalents):]) {
		inlined := c.parsed.Format() == schema.Avro && len(c.References) == 0
		if v.Type != c.Type || !inlined && !slices.Equal(byName(v.References), byName(c.References)) {
			continue
		}
		parsed, err := s.cache.Parse(ctx, v, resolverOf(state))
		if errors.Is(err, topology.ErrInvalid) {
			continue
		} else if err != nil {
			return found, err
		}
		if schema.Equivalent(parsed, c.parsed) {
			other := c
			other.parsed, other.Text, other.References = parsed, v.Text, v.References
			if found, err := lookup(state, request, other, withDeleted, order...); err == nil {
				return found, nil
			}
		}
		if bytes += parsed.TextBytes(); bytes > maxEquivalentBytes {
			break
		}
	}
	return found, missing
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
	name, detail := v.Subject, map[string]int32{}
	// The leader assigns another id if other subjects have changed meanwhile.
	readBack := func() error {
		state, err := s.replica.current(ctx)
		if want := stored; err == nil {
			if stored, err = state.Version(want.Subject, want.Version, true); err == nil && stored.Identity != want.Identity {
				err = errors.New("it was deleted meanwhile")
			}
		}
		if err != nil {
			return fmt.Errorf("%w: the schema was stored, but its id could not be read: %v", topology.ErrOutcomeUnknown, err)
		}
		detail["id"] = stored.ID
		return nil
	}
	err = s.change(ctx, c, "register-schema", &v.Subject, detail, readBack, func(state *subjects.State) (change subjects.Change, _ error) {
		v.Subject = name
		if v.ID != 0 && state.Target(name) != name { // an import must not change another subject
			return change, core.OperationNotPermitted.Errorf("Subject %s is an alias, so nothing can be imported into it", name)
		}
		if err := s.follow(c, core.OpWrite, state, &v.Subject); err != nil {
			return change, err
		}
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
		reads := []string{name, v.Subject}
		for i, r := range next.References {
			if reads = append(reads, r.Subject); i < len(v.References) { // which may name an alias
				reads = append(reads, subjects.Qualify(subjects.ContextOf(v.Subject), v.References[i].Subject))
			}
		}
		detail["id"], detail["version"], change.Reads = stored.ID, stored.Version, subjects.ReadsOf(reads...)
		return change, err
	})
	return stored, err
}

// Lookup returns the version of v.Subject that has the schema of v, as it is or as Register completes it.
func (s *Service) Lookup(ctx context.Context, c core.Caller, v core.SchemaVersion, normalize, withDeleted bool) (found core.SchemaVersion, _ error) {
	state, err := s.read(ctx, c, &v.Subject)
	if err != nil {
		return found, err
	}
	// The last two find versions that are older than the subject's settings.
	order := []completion{merge, inherit | merge, 0, inherit}
	if v.Metadata == nil && v.RuleSet == nil {
		order = []completion{0, merge, inherit | merge, inherit} // as in parseNext
	}
	err = s.task(ctx, c, func() error {
		want, err := s.parse(ctx, c, state.State, v, normalize)
		if err != nil {
			return err
		}
		if found, err = s.find(ctx, state.State, v, want, withDeleted, order...); errors.Is(err, topology.ErrNotFound) {
			return cmp.Or(want.flaw(), err)
		}
		return err
	})
	return found, err
}

// Check returns the reasons why the schema of v is incompatible with a version of v.Subject. With
// version 0 it compares the versions that Register would.
func (s *Service) Check(ctx context.Context, c core.Caller, v core.SchemaVersion, version int32) (reasons []string, _ error) {
	state, err := s.read(ctx, c, &v.Subject)
	if err != nil {
		return nil, err
	}
	err = s.task(ctx, c, func() error {
		next, err := s.parseNext(ctx, c, state.State, v, false)
		if err == nil {
			reasons, err = s.incompatibilities(ctx, state.State, next, version)
		}
		return err
	})
	return reasons, err
}

// incompatibilities stops at the newest version that is incompatible. It fails for a new schema with a flaw.
func (s *Service) incompatibilities(ctx context.Context, state *subjects.State, next candidate, version int32) (reasons []string, _ error) {
	if _, missing := state.Lookup(next.SchemaVersion, false); missing != nil && next.flaw() != nil {
		return nil, next.flaw()
	}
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
	case len(earlier) > 0 && version == core.LatestVersion:
		earlier = earlier[len(earlier)-1:]
	}
	if name := settings.CompatibilityGroup; name != "" {
		group := subjects.Property(next.Schema, name)
		earlier = slices.DeleteFunc(earlier, func(v core.SchemaVersion) bool { return subjects.Property(v.Schema, name) != group })
	}
	if len(earlier) > 0 && !transitive {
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
		old, err := s.cache.Parse(ctx, v, resolverOf(state))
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
