// Package subjects holds the contents of the schema registry and its rules (G1-G5), without clocks,
// I/O or locks. It treats schemas as text with an identity; the caller parses and compares them.
//
// Parsing can be slow, so it does not happen inside the replicated Machine:
//
//  1. Each broker keeps a Copy of the State, and brings it up to date with Machine.Since.
//  2. It answers a read from that copy. For a write, it asks the copy for a Change.
//  3. Machine.Commit accepts the change unless something that it depends on has changed since the copy
//     was current. Otherwise the broker starts again.
//
// Running each request at the leader would need a peer call for each of them, and would make
// decoding records depend on that leader.
package subjects

import (
	"cmp"
	"iter"
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/core"
)

// Change is an atomic update of a State, and a record of the registry's log.
type Change struct {
	ID string `json:"id"` // unique
	// SchemaSet is added to the state. Settings without values are removed.
	core.SchemaSet
	Subject string  `json:"subject,omitempty"` // of Delete and Remove
	Delete  []int32 `json:"delete,omitempty"`  // versions to mark as deleted
	Remove  []int32 `json:"remove,omitempty"`  // versions to forget

	// Reads is for Proposal.Reads, and is not stored.
	Reads []string `json:"-"`
}

// IsZero reports whether c would change nothing.
func (c Change) IsZero() bool { return c.SchemaSet.IsZero() && len(c.Delete)+len(c.Remove) == 0 }

// touches reports whether c changes the versions or the settings of a subject or a context.
func (c Change) touches(name string) bool {
	_, configures := c.Settings[name]
	return configures || c.Subject == name && name != "" || slices.ContainsFunc(c.Versions, func(v core.SchemaVersion) bool { return v.Subject == name })
}

// State is the contents of a registry. Its exported methods do not modify it.
type State struct {
	subjects *table[string, []*core.SchemaVersion] // ascending and never empty; clones share the slices
	index    *table[indexKey, *versionList]
	ids      *table[ScopedID, schemaUse]
	contexts *table[int32, int] // by id, the number of contexts that have it
	settings *table[string, core.SubjectSettings]
	lastID   int32
	bytes    int64            // the sum of held
	held     map[string]int64 // by owner
	retired  retiredIDs
}

type schemaUse struct {
	schema   core.Schema
	identity string
	versions int
}

func newState() *State {
	return &State{
		subjects: new(table[string, []*core.SchemaVersion]), index: new(table[indexKey, *versionList]), ids: new(table[ScopedID, schemaUse]),
		contexts: new(table[int32, int]), settings: new(table[string, core.SubjectSettings]), held: map[string]int64{},
		retired: retiredIDs{byID: new(table[int32, []core.SchemaVersion])},
	}
}

func (s *State) clone() *State {
	return &State{s.subjects.clone(), s.index.clone(), s.ids.clone(), s.contexts.clone(), s.settings.clone(), s.lastID, s.bytes, maps.Clone(s.held), s.retired.clone()}
}

// apply tolerates versions that are missing, because a replay can start shortly before a snapshot.
func (s *State) apply(c Change) {
	s.applyRetired(c.SchemaSet)
	for _, v := range c.Versions {
		s.put(v)
	}
	for _, version := range c.Delete {
		if v := s.find(c.Subject, version); v != nil {
			deleted := *v
			deleted.Deleted = true
			s.put(deleted)
		}
	}
	for _, version := range c.Remove {
		if v := s.find(c.Subject, version); v != nil {
			s.remove(c.Subject, version)
			s.retire(*v)
		}
	}
	for subject, settings := range c.Settings {
		if old, ok := s.settings.lookup(subject); ok {
			s.charge(old.Owner, -settingsBytes(subject, old))
		}
		if hasValues(settings) {
			s.charge(settings.Owner, settingsBytes(subject, settings))
		}
		s.settings.set(subject, settings, hasValues(settings))
	}
	s.lastID = max(s.lastID, c.LastID)
}

func (s *State) put(v core.SchemaVersion) {
	s.remove(v.Subject, v.Version)
	i, _ := s.search(v.Subject, v.Version)
	s.subjects.set(v.Subject, slices.Insert(slices.Clip(s.subjects.get(v.Subject)), i, &v), true)
	for _, key := range keysOf(&v) {
		s.index.set(key, &versionList{&v, s.index.get(key)}, true)
	}
	use := s.ids.get(IDOf(v))
	if use.versions == 0 {
		s.contexts.set(v.ID, s.contexts.get(v.ID)+1, true)
	}
	s.ids.set(IDOf(v), schemaUse{v.Schema, v.Identity, use.versions + 1}, true)
	s.retired.drop(IDOf(v))
	s.lastID = max(s.lastID, v.ID)
	s.charge(v.Owner, versionBytes(v))
}

func (s *State) remove(subject string, version int32) {
	i, ok := s.search(subject, version)
	if !ok {
		return
	}
	versions := s.subjects.get(subject)
	v := versions[i]
	s.subjects.set(subject, slices.Concat(versions[:i], versions[i+1:]), len(versions) > 1)
	for _, key := range keysOf(v) {
		rest := s.index.get(key).without(v)
		s.index.set(key, rest, rest != nil)
	}
	use := s.ids.get(IDOf(*v))
	use.versions--
	if s.ids.set(IDOf(*v), use, use.versions > 0); use.versions == 0 {
		others := s.contexts.get(v.ID) - 1
		s.contexts.set(v.ID, others, others > 0)
	}
	s.charge(v.Owner, -versionBytes(*v))
}

func (s *State) charge(owner string, n int64) {
	s.bytes += n
	if s.held[owner] += n; s.held[owner] == 0 {
		delete(s.held, owner)
	}
}

func (s *State) search(subject string, version int32) (int, bool) {
	return slices.BinarySearchFunc(s.subjects.get(subject), version, func(v *core.SchemaVersion, n int32) int { return cmp.Compare(v.Version, n) })
}

func (s *State) find(subject string, version int32) *core.SchemaVersion {
	if i, ok := s.search(subject, version); ok {
		return s.subjects.get(subject)[i]
	}
	return nil
}

// All yields every version, in no particular order. The caller must not modify them.
func (s *State) All() iter.Seq[*core.SchemaVersion] {
	return func(yield func(*core.SchemaVersion) bool) {
		for _, versions := range s.subjects.all() {
			for _, v := range versions {
				if !yield(v) {
					return
				}
			}
		}
	}
}

// having is like All for the versions with a key.
func (s *State) having(key indexKey) iter.Seq[*core.SchemaVersion] {
	return func(yield func(*core.SchemaVersion) bool) {
		for l := s.index.get(key); l != nil && yield(l.version); l = l.next {
		}
	}
}

// Select returns the versions that match, including deleted ones, sorted by subject and version.
func (s *State) Select(match func(*core.SchemaVersion) bool) []core.SchemaVersion {
	return sorted(s.All(), match)
}

// WithID is like Select for the versions with an id in any context.
func (s *State) WithID(id int32) []core.SchemaVersion {
	return sorted(s.having(indexKey{byID, id, ""}), nil)
}

// WithGUID is like WithID for a GUID in lower case.
func (s *State) WithGUID(guid string) []core.SchemaVersion {
	return sorted(s.having(indexKey{byGUID, 0, guid}), nil)
}

// sorted takes all versions if match is nil.
func sorted(versions iter.Seq[*core.SchemaVersion], match func(*core.SchemaVersion) bool) (list []core.SchemaVersion) {
	for v := range versions {
		if match == nil || match(v) {
			list = append(list, *v)
		}
	}
	slices.SortFunc(list, func(a, b core.SchemaVersion) int {
		return cmp.Or(cmp.Compare(a.Subject, b.Subject), cmp.Compare(a.Version, b.Version))
	})
	return list
}

// Export returns the entire state.
func (s *State) Export() core.SchemaSet {
	return core.SchemaSet{
		Versions: s.Select(nil), Settings: maps.Collect(s.settings.all()), LastID: s.lastID,
		Retired: s.retired.list(), ForgottenID: s.retired.forgotten,
	}
}

// Versions returns the versions of a subject in ascending order. It fails if there are none.
func (s *State) Versions(subject string, withDeleted bool) (list []core.SchemaVersion, _ error) {
	for _, v := range s.subjects.get(subject) {
		if withDeleted || !v.Deleted {
			list = append(list, *v)
		}
	}
	if len(list) == 0 {
		return nil, core.SubjectNotFound.Errorf("Subject '%.512s' not found.", subject)
	}
	return list, nil
}

// Version returns a version of a subject, which may be core.LatestVersion.
func (s *State) Version(subject string, version int32, withDeleted bool) (core.SchemaVersion, error) {
	for _, v := range slices.Backward(s.subjects.get(subject)) {
		if (withDeleted || !v.Deleted) && (version == v.Version || version == core.LatestVersion) {
			return *v, nil
		}
	}
	_, err := s.Versions(subject, withDeleted)
	return core.SchemaVersion{}, cmp.Or(err, core.VersionNotFound.Errorf("Version %d not found.", version))
}

// Lookup returns the latest version of want.Subject with the identity of want. An import can leave
// equivalent schemas with different ids, so the same spelling takes precedence.
func (s *State) Lookup(want core.SchemaVersion, withDeleted bool) (core.SchemaVersion, error) {
	versions, err := s.Versions(want.Subject, withDeleted)
	for _, exact := range []bool{true, false} {
		for _, v := range slices.Backward(versions) {
			if v.Identity == want.Identity && (!exact || v.Text == want.Text) {
				return v, nil
			}
		}
	}
	return core.SchemaVersion{}, cmp.Or(err, core.SchemaNotFound.Errorf("Schema not found"))
}

// Referrers returns the versions that refer to a version, including deleted ones.
func (s *State) Referrers(subject string, version int32) []core.SchemaVersion {
	return sorted(s.having(indexKey{byReference, version, subject}), nil)
}
