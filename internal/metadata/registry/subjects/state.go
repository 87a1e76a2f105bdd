// Package subjects holds the contents of the schema registry and its rules (G1-G5), without clocks,
// I/O or locks. It treats schemas as text with an identity; the caller parses and compares them.
//
// Parsing can be slow, so it does not happen inside the replicated Machine:
//
//  1. Each broker keeps a Copy of the State, and brings it up to date with Machine.Since.
//  2. It answers a read from that copy. For a write, it asks the copy for a Change.
//  3. Machine.Commit accepts the change only if nothing was committed since the copy was current.
//     Otherwise the broker starts again.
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
}

// IsZero reports whether c would change nothing.
func (c Change) IsZero() bool { return c.SchemaSet.IsZero() && len(c.Delete)+len(c.Remove) == 0 }

// State is the contents of a registry. Its exported methods do not modify it.
type State struct {
	subjects map[string][]*core.SchemaVersion // ascending and never empty; clones share the slices
	ids      map[ScopedID]schemaUse
	contexts map[int32]int // by id, the number of contexts that have it
	settings map[string]core.SubjectSettings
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
		subjects: map[string][]*core.SchemaVersion{}, ids: map[ScopedID]schemaUse{}, contexts: map[int32]int{},
		settings: map[string]core.SubjectSettings{}, held: map[string]int64{}, retired: retiredIDs{byID: map[int32][]core.SchemaVersion{}},
	}
}

func (s *State) clone() *State {
	return &State{maps.Clone(s.subjects), maps.Clone(s.ids), maps.Clone(s.contexts), maps.Clone(s.settings), s.lastID, s.bytes, maps.Clone(s.held), s.retired.clone()}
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
		if old, ok := s.settings[subject]; ok {
			s.charge(old.Owner, -settingsBytes(subject, old))
			delete(s.settings, subject)
		}
		if hasValues(settings) {
			s.charge(settings.Owner, settingsBytes(subject, settings))
			s.settings[subject] = settings
		}
	}
	s.lastID = max(s.lastID, c.LastID)
}

func (s *State) put(v core.SchemaVersion) {
	s.remove(v.Subject, v.Version)
	i, _ := s.search(v.Subject, v.Version)
	s.subjects[v.Subject] = slices.Insert(slices.Clip(s.subjects[v.Subject]), i, &v)
	if s.ids[IDOf(v)].versions == 0 {
		s.contexts[v.ID]++
	}
	s.ids[IDOf(v)] = schemaUse{v.Schema, v.Identity, s.ids[IDOf(v)].versions + 1}
	s.retired.drop(IDOf(v))
	s.lastID = max(s.lastID, v.ID)
	s.charge(v.Owner, versionBytes(v))
}

func (s *State) remove(subject string, version int32) {
	i, ok := s.search(subject, version)
	if !ok {
		return
	}
	versions := s.subjects[subject]
	v := versions[i]
	if s.subjects[subject] = slices.Concat(versions[:i], versions[i+1:]); len(versions) == 1 {
		delete(s.subjects, subject)
	}
	use := s.ids[IDOf(*v)]
	use.versions--
	if s.ids[IDOf(*v)] = use; use.versions == 0 {
		delete(s.ids, IDOf(*v))
		if s.contexts[v.ID]--; s.contexts[v.ID] == 0 {
			delete(s.contexts, v.ID)
		}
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
	return slices.BinarySearchFunc(s.subjects[subject], version, func(v *core.SchemaVersion, n int32) int { return cmp.Compare(v.Version, n) })
}

func (s *State) find(subject string, version int32) *core.SchemaVersion {
	if i, ok := s.search(subject, version); ok {
		return s.subjects[subject][i]
	}
	return nil
}

// All yields every version, in no particular order. The caller must not modify them.
func (s *State) All() iter.Seq[*core.SchemaVersion] {
	return func(yield func(*core.SchemaVersion) bool) {
		for _, versions := range s.subjects {
			for _, v := range versions {
				if !yield(v) {
					return
				}
			}
		}
	}
}

// Select returns the versions that match, including deleted ones, sorted by subject and version.
func (s *State) Select(match func(*core.SchemaVersion) bool) (list []core.SchemaVersion) {
	for v := range s.All() {
		if match(v) {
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
		Versions: s.Select(func(*core.SchemaVersion) bool { return true }), Settings: maps.Clone(s.settings), LastID: s.lastID,
		Retired: s.retired.list(), ForgottenID: s.retired.forgotten,
	}
}

// Versions returns the versions of a subject in ascending order. It fails if there are none.
func (s *State) Versions(subject string, withDeleted bool) (list []core.SchemaVersion, _ error) {
	for _, v := range s.subjects[subject] {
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
	for _, v := range slices.Backward(s.subjects[subject]) {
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
	return s.Select(func(v *core.SchemaVersion) bool {
		return slices.ContainsFunc(v.References, func(r core.SchemaReference) bool { return r.Subject == subject && r.Version == version })
	})
}
