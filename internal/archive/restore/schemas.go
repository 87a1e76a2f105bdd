package restore

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/metadata/registry/subjects"
)

const skipSchemasHint = "Restore into another cluster, or use --skip schemas. Records then keep their schema ids: " +
	"they decode with the wrong schema where this cluster has another under that id, and not at all where it has none"

// registry indexes the versions of a schema registry, including soft-deleted ones.
type registry struct {
	byID     map[subjects.ScopedID]core.SchemaVersion
	foreign  map[int32][]core.SchemaVersion          // by id, the target's versions whose id the cut lacks in their context
	subjects map[string]map[int32]core.SchemaVersion // by version number
}

func newRegistry(versions []core.SchemaVersion) registry {
	r := registry{map[subjects.ScopedID]core.SchemaVersion{}, map[int32][]core.SchemaVersion{}, map[string]map[int32]core.SchemaVersion{}}
	for _, v := range versions {
		r.put(v)
	}
	return r
}

// newTarget is newRegistry for the cluster that source is restored into.
func newTarget(versions []core.SchemaVersion, source registry) registry {
	r := newRegistry(versions)
	for _, v := range versions {
		if old, ok := source.byID[subjects.IDOf(v)]; !ok || !sameSchema(old, v) {
			r.foreign[v.ID] = append(r.foreign[v.ID], v)
		}
	}
	return r
}

func (r registry) put(v core.SchemaVersion) {
	if r.subjects[v.Subject] == nil {
		r.subjects[v.Subject] = map[int32]core.SchemaVersion{}
	}
	r.byID[subjects.IDOf(v)], r.subjects[v.Subject][v.Version] = v, v
}

// sameSchema compares GUIDs too, because they match for two spellings of one schema.
func sameSchema(a, b core.SchemaVersion) bool {
	return a.Equal(b.Schema) || a.EffectiveGUID() != "" && a.EffectiveGUID() == b.EffectiveGUID()
}

func (r registry) has(v core.SchemaVersion) bool {
	old, ok := r.subjects[v.Subject][v.Version]
	return ok && old.ID == v.ID && sameSchema(old, v)
}

// checkID also rejects an id that the target uses in another context, unless the cut does too. The
// restored records could otherwise be decoded with that schema.
func (r registry) checkID(v core.SchemaVersion) error {
	rivals := r.foreign[v.ID]
	if old, ok := r.byID[subjects.IDOf(v)]; ok {
		rivals = []core.SchemaVersion{old}
	}
	for _, old := range rivals {
		if !sameSchema(old, v) {
			return fmt.Errorf("schema id %d is version %d of subject %q in the cut, but another schema in this cluster, of subject %q", v.ID, v.Version, v.Subject, old.Subject)
		}
	}
	return nil
}

func (r registry) checkNumber(v core.SchemaVersion) error {
	if old, ok := r.subjects[v.Subject][v.Version]; ok && !r.has(v) {
		return fmt.Errorf("version %d of subject %q has schema id %d in the cut, but id %d in this cluster", v.Version, v.Subject, v.ID, old.ID)
	}
	return nil
}

// addSchemas plans the schemas, and fails if one that the restore needs conflicts with the target's.
// The broker checks again, because its registry can change after the plan.
func (p *Plan) addSchemas(ctx context.Context, store objectstore.Store, set core.SchemaSet, target Target) error {
	if target.SchemasErr != nil && len(set.Versions) > 0 {
		return fmt.Errorf("list the schemas of this cluster: %w\n%s", target.SchemasErr, skipSchemasHint)
	}
	if p.Partial {
		return p.addTopicSchemas(ctx, store, set, target)
	}
	live, extended := newTarget(target.Schemas, newRegistry(set.Versions)), map[string]bool{}
	for _, v := range set.Versions {
		if err := cmp.Or(live.checkID(v), live.checkNumber(v)); err != nil {
			return fmt.Errorf("%w\n%s", err, skipSchemasHint)
		}
		if live.subjects[v.Subject] != nil && !v.Deleted && !live.has(v) {
			extended[v.Subject] = true
		}
	}
	if names := slices.Sorted(maps.Keys(extended)); names != nil {
		p.Notes = append(p.Notes, fmt.Sprintf("Existing subjects (%d, such as %q) get versions from the cut, which can become their latest. To leave them alone, use --topic.", len(names), names[0]))
	}
	p.Shared.Schemas = set
	return nil
}

// addTopicSchemas selects schemas for a cluster that is in use:
//
//  1. A topic's key and value subjects, in every context, are copied under its new name, unless the
//     target has that subject.
//  2. Each id that the records use, and that the target still lacks, is added to a subject that had it.
//
// Subject names cannot replace reading the records, because a producer may choose any subject.
func (p *Plan) addTopicSchemas(ctx context.Context, store objectstore.Store, set core.SchemaSet, target Target) error {
	source := newRegistry(set.Versions)
	m := merge{source: source, before: newRegistry(target.Schemas), after: newTarget(target.Schemas, source)}
	renamed := map[string]string{}
	for _, t := range p.pending() {
		renamed[t.Original+"-key"], renamed[t.Original+"-value"] = t.Name+"-key", t.Name+"-value"
	}
	for _, subject := range slices.Sorted(maps.Keys(renamed)) {
		if alias := set.Settings[subject].Alias; alias != "" {
			p.Notes = append(p.Notes, fmt.Sprintf("Subject %q was an alias of %q, which is not restored. Unless %q is one too, records may not be decoded.", subject, alias, renamed[subject]))
		}
	}
	for subject := range source.subjects {
		if context, name := subjects.Split(subject); renamed[name] != "" {
			renamed[subject] = context + renamed[name]
		}
	}
	doubtful := map[subjects.ScopedID]core.SchemaVersion{} // ids that may not resolve as they did at the cut
	for _, v := range set.Versions {
		if _, seen := doubtful[subjects.IDOf(v)]; (!seen || renamed[v.Subject] != "") && !m.resolves(v, map[subjects.ScopedID]bool{}) {
			doubtful[subjects.IDOf(v)] = v
		}
	}
	used, err := p.usedSchemas(ctx, store, doubtful)
	if err != nil {
		return fmt.Errorf("read the schema ids of the records: %w", err)
	}
	for _, v := range set.Versions {
		if name := renamed[v.Subject]; name != "" && m.before.subjects[name] == nil {
			if err := m.add(v, name); err != nil { // fatal below, if records use it
				p.Notes = append(p.Notes, fmt.Sprintf("Subject %q does not get version %d, which no record uses: %v.", name, v.Version, err))
			}
		}
	}
	for _, id := range used {
		if err := m.addID(doubtful[id]); err != nil {
			return fmt.Errorf("the records use schema id %d, which cannot be restored: %w\n%s", id.ID, err, skipSchemasHint)
		}
	}
	// LastID keeps the target from assigning an id of the cut to another schema.
	p.Shared.Schemas = core.SchemaSet{Versions: m.added, LastID: set.LastID}
	return nil
}

// merge adds versions of a cut to the target's registry, without changing any subject's latest version.
type merge struct {
	source, before, after registry
	added                 []core.SchemaVersion
}

// resolves reports whether the target has the id of v and all its references, with the same schemas.
func (m *merge) resolves(v core.SchemaVersion, visited map[subjects.ScopedID]bool) bool {
	if visited[subjects.IDOf(v)] {
		return true
	}
	visited[subjects.IDOf(v)] = true
	old, ok := m.before.byID[subjects.IDOf(v)]
	return ok && sameSchema(old, v) && !slices.ContainsFunc(v.References, func(r core.SchemaReference) bool {
		ref := m.source.subjects[r.Subject][r.Version]
		return !m.before.has(ref) || !m.resolves(ref, visited)
	})
}

// add adds v to a subject under its own version number.
func (m *merge) add(v core.SchemaVersion, subject string) error {
	if err := m.after.checkID(v); err != nil {
		return err
	}
	v.Subject = subject
	if err := m.after.checkNumber(v); err != nil || m.after.has(v) {
		return err
	}
	if err := m.addReferences(v, map[subjects.ScopedID]bool{}); err != nil {
		return err
	}
	m.put(v)
	return nil
}

// addID makes the id of v resolve. Records do not name a version number, so any free one will do.
func (m *merge) addID(v core.SchemaVersion) error {
	if err := m.after.checkID(v); err != nil {
		return err
	}
	if err := m.addReferences(v, map[subjects.ScopedID]bool{}); err != nil {
		return err
	}
	if _, ok := m.after.byID[subjects.IDOf(v)]; ok {
		return nil
	}
	if m.after.checkNumber(v) != nil {
		highest := func(r registry) int32 { return slices.Max(slices.Collect(maps.Keys(r.subjects[v.Subject]))) }
		v.Version, v.Deleted = max(highest(m.after), highest(m.source))+1, true
	}
	m.put(v)
	return nil
}

// addReferences adds the versions that v refers to, directly or not. They must keep their numbers.
func (m *merge) addReferences(v core.SchemaVersion, visited map[subjects.ScopedID]bool) error {
	if visited[subjects.IDOf(v)] {
		return nil
	}
	visited[subjects.IDOf(v)] = true
	for _, r := range v.References {
		ref, ok := m.source.subjects[r.Subject][r.Version]
		if !ok {
			return fmt.Errorf("the cut lacks version %d of subject %q", r.Version, r.Subject)
		}
		old, exists := m.after.subjects[r.Subject][r.Version]
		if !exists || !sameSchema(old, ref) { // the id of an existing reference does not matter
			if err := cmp.Or(m.after.checkID(ref), m.after.checkNumber(ref)); err != nil {
				return fmt.Errorf("reference %q: %w", r.Name, err)
			}
		}
		if err := m.addReferences(ref, visited); err != nil {
			return err
		}
		if !exists {
			m.put(ref)
		}
	}
	return nil
}

// put adds v, as a soft-deleted version if the target has its subject. Its id resolves either way.
func (m *merge) put(v core.SchemaVersion) {
	v.Deleted = v.Deleted || m.before.subjects[v.Subject] != nil
	m.after.put(v)
	m.added = append(m.added, v)
}

// protectSubjects soft-deletes the planned versions of subjects that may exist after all. They were
// registered after the plan, or the caller may not read them.
func (r *Run) protectSubjects(ctx context.Context, versions []core.SchemaVersion) ([]core.SchemaVersion, error) {
	versions = slices.Clone(versions)
	absent := map[string]bool{}
	for i, v := range versions {
		if _, checked := absent[v.Subject]; !checked && !v.Deleted {
			err := r.retry(ctx, func() (bool, error) {
				_, err := r.Client.Call(ctx, http.MethodGet, "/registry/subjects/"+url.PathEscape(v.Subject)+"/versions?deleted=true", nil, nil)
				return false, err
			})
			if err != nil && transient(err) {
				return nil, err
			}
			if absent[v.Subject] = apiclient.StatusOf(err) == http.StatusNotFound; !absent[v.Subject] {
				r.Warn(fmt.Sprintf("subject %q exists now, or you may not read it, so its missing versions are restored as soft-deleted", v.Subject))
			}
		}
		versions[i].Deleted = v.Deleted || !absent[v.Subject]
	}
	return versions, nil
}
