package subjects

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
)

// Register returns the version that holds the schema of v, and the change that adds it if it is new.
// v.ID and v.Version are zero unless the client chose them. checkCompatible is called if the
// subject's compatibility level applies.
func (s *State) Register(v core.SchemaVersion, checkCompatible func() error) (none core.SchemaVersion, _ Change, _ error) {
	if existing, ok := s.existing(v); ok {
		return existing, Change{}, nil
	}
	if err := cmp.Or(CheckName(v.Subject), s.checkWritable(v.Subject)); err != nil {
		return none, Change{}, err
	}
	_, settings := s.Settings(v.Subject)
	importing := settings.Mode == Import
	switch {
	case v.ID != 0 && !importing:
		return none, Change{}, core.OperationNotPermitted.Errorf("Subject %s is not in import mode, so a schema cannot choose its id", v.Subject)
	case v.ID == 0 && importing:
		return none, Change{}, core.OperationNotPermitted.Errorf("Subject %s is in import mode, so a schema needs an id", v.Subject)
	}
	for _, r := range v.References { // G3
		if target := s.find(r.Subject, r.Version); target == nil || target.Deleted && !importing {
			return none, Change{}, errDangling(r)
		}
	}
	last, _ := s.Version(v.Subject, core.LatestVersion, true)
	switch {
	case len(s.subjects.get(v.Subject)) >= maxVersions, v.Version == 0 && last.Version == math.MaxInt32:
		return none, Change{}, core.OperationNotPermitted.Errorf("Subject %s cannot have more versions; delete some permanently", v.Subject)
	case v.Version == 0:
		v.Version = last.Version + 1
	case !importing && v.Version != last.Version+1:
		return none, Change{}, core.InvalidSchema.Errorf("Version %d is not one more than the previous version, %d", v.Version, last.Version)
	}
	if !importing {
		if err := checkCompatible(); err != nil {
			return none, Change{}, err
		}
		if v.ID = s.idFor(v); v.ID == 0 {
			return none, Change{}, core.OperationNotPermitted.Errorf("All schema ids are used")
		}
	}
	if use, ok := s.ids.lookup(IDOf(v)); ok && use.identity == v.Identity {
		own := v.Text
		if v.Schema = use.schema; v.Type == "PROTOBUF" { // the other text may have another tenant's comments
			v.Text = own
		}
	} else if v.GUID != "" {
		for other := range s.having(indexKey{byGUID, 0, v.GUID}) {
			if other.Identity != v.Identity && ContextOf(other.Subject) == ContextOf(v.Subject) {
				return none, Change{}, core.OperationNotPermitted.Errorf("The GUID %s belongs to another schema, with id %d", v.GUID, other.ID)
			}
		}
	}
	if err := cmp.Or(s.checkNew(v), s.admit(v.Owner, versionBytes(v))); err != nil {
		return none, Change{}, err
	}
	return v, Change{SchemaSet: core.SchemaSet{Versions: []core.SchemaVersion{v}}}, nil
}

func errDangling(r core.SchemaReference) error {
	return core.InvalidSchema.Errorf("Invalid schema: reference %.200q names version %d of subject %.512q, which does not exist", r.Name, r.Version, r.Subject)
}

// existing finds the version that an earlier, equal request registered. Repeating an import does not
// undo a deletion.
func (s *State) existing(want core.SchemaVersion) (core.SchemaVersion, bool) {
	if want.ID == 0 && want.Version == 0 {
		v, err := s.Lookup(want, false)
		return v, err == nil
	}
	for _, v := range s.subjects.get(want.Subject) {
		if v.Identity == want.Identity && v.ID == cmp.Or(want.ID, v.ID) && v.Version == cmp.Or(want.Version, v.Version) &&
			(!v.Deleted || want.ID != 0 && want.Version != 0) {
			return *v, true
		}
	}
	return core.SchemaVersion{}, false
}

// idFor returns the lowest id of an equivalent schema in the context of v, or else one that no context
// ever used (G2), or 0.
func (s *State) idFor(v core.SchemaVersion) (id int32) {
	context := ContextOf(v.Subject)
	for candidate := range s.having(indexKey{byIdentity, 0, v.Identity}) {
		if ContextOf(candidate.Subject) == context && (id == 0 || candidate.ID < id) {
			id = candidate.ID
		}
	}
	if id == 0 && s.lastID < math.MaxInt32 {
		return s.lastID + 1
	}
	return id
}

// checkNew rejects a version that would give its id or its number a second meaning (G2).
func (s *State) checkNew(v core.SchemaVersion) error {
	if use, ok := s.ids.lookup(IDOf(v)); ok && use.identity != v.Identity {
		return core.OperationNotPermitted.Errorf("Overwrite new schema with id %d is not permitted: the id belongs to another schema", v.ID)
	}
	if err := s.checkRetired(v); err != nil {
		return err
	}
	if old := s.find(v.Subject, v.Version); old != nil {
		return core.OperationNotPermitted.Errorf("Version %d of subject %s already exists, with id %d", v.Version, v.Subject, old.ID)
	}
	if versionBytes(v) > maxVersionBytes {
		return core.SchemaTooLarge.Errorf("The schema and its references exceed %d MiB as JSON", maxVersionBytes>>20)
	}
	return nil
}

// DeleteSubject returns the change that deletes all versions of a subject. A permanent deletion must
// follow a soft one.
func (s *State) DeleteSubject(subject string, permanent bool) (Change, error) {
	all, err := s.Versions(subject, true)
	live, _ := s.Versions(subject, false)
	switch {
	case err != nil:
		return Change{}, err
	case permanent && len(live) > 0:
		return Change{}, core.SubjectNotSoftDeleted.Errorf("Subject '%s' was not deleted first before being permanently deleted", subject)
	case permanent:
		return s.delete(subject, all, true)
	case len(live) == 0:
		return Change{}, core.SubjectSoftDeleted.Errorf("Subject '%s' was soft deleted. Set permanent=true to delete permanently", subject)
	}
	return s.delete(subject, live, false)
}

// DeleteVersion is like DeleteSubject for one version.
func (s *State) DeleteVersion(subject string, version int32, permanent bool) (Change, error) {
	v, err := s.Version(subject, version, permanent || version != core.LatestVersion)
	switch {
	case err != nil:
		return Change{}, err
	case permanent && !v.Deleted:
		return Change{}, core.VersionNotSoftDeleted.Errorf("Subject '%s' Version %d was not deleted first before being permanently deleted", subject, v.Version)
	case !permanent && v.Deleted:
		return Change{}, core.VersionSoftDeleted.Errorf("Subject '%s' Version %d was soft deleted. Set permanent=true to delete permanently", subject, v.Version)
	}
	return s.delete(subject, []core.SchemaVersion{v}, permanent)
}

func (s *State) delete(subject string, versions []core.SchemaVersion, permanent bool) (Change, error) {
	if err := s.checkWritable(subject); err != nil {
		return Change{}, err
	}
	var numbers []int32
	for _, v := range versions {
		numbers = append(numbers, v.Version)
	}
	doomed := func(s string, version int32) bool {
		_, ok := slices.BinarySearch(numbers, version)
		return ok && s == subject
	}
	// A deleted referrer still decodes records by its id, so it prevents a permanent deletion (G3).
	for _, number := range numbers {
		for v := range s.having(indexKey{byReference, number, subject}) {
			if !doomed(v.Subject, v.Version) && (permanent || !v.Deleted) {
				return Change{}, core.ReferenceExists.Errorf("One or more references exist to version %d of subject %s, such as from schema %d", number, subject, v.ID)
			}
		}
	}
	if permanent {
		return Change{Subject: subject, Remove: numbers}, nil
	}
	c := Change{Subject: subject, Delete: numbers}
	if live, _ := s.Versions(subject, false); len(live) == len(numbers) { // as in Confluent's registry
		c.Settings = map[string]core.SubjectSettings{subject: {}}
	}
	return c, nil
}

// ReadsOf returns the Proposal.Reads for a change that Register, Configure or a deletion has derived from
// these subjects.
func ReadsOf(subjects ...string) []string {
	reads := []string{"", GlobalContext}
	for _, subject := range subjects {
		reads = append(reads, subject, ContextOf(subject))
	}
	slices.Sort(reads)
	return slices.Compact(reads)
}

// rebase derives c again from a later state in which its ReadsOf are the same. That repeats the checks
// that span subjects, such as for referrers and free space, and gives a new schema the next id.
func (s *State) rebase(c Change) (Change, error) {
	if c.Subject != "" {
		var versions []core.SchemaVersion
		for _, number := range slices.Concat(c.Delete, c.Remove) {
			versions = append(versions, core.SchemaVersion{Version: number})
		}
		return s.delete(c.Subject, versions, len(c.Remove) > 0)
	}
	if names := slices.Collect(maps.Keys(c.Settings)); len(names) == 1 {
		return s.Configure(names[0], c.Settings[names[0]], false)
	}
	if len(c.Versions) != 1 {
		return Change{}, nil
	}
	v := c.Versions[0]
	if _, settings := s.Settings(v.Subject); settings.Mode != Import {
		v.ID, v.GUID = 0, ""
	}
	_, c, err := s.Register(v, func() error { return nil })
	return c, err
}

// Restore returns the next change toward adding what is missing of set, or a zero Change. It ignores
// modes and shares, and fails without a change if any part of set contradicts the state.
func (s *State) Restore(set core.SchemaSet) (Change, error) {
	merged, missing := s.clone(), core.SchemaSet{Settings: map[string]core.SubjectSettings{}}
	for _, v := range set.Versions {
		if old := merged.find(v.Subject, v.Version); old != nil && old.ID == v.ID && old.Identity == v.Identity {
			continue
		}
		if v.ID <= 0 || v.Version <= 0 || v.Identity == "" || len(merged.subjects.get(v.Subject)) >= maxVersions {
			return Change{}, core.InvalidSchema.Errorf("Invalid version %d of subject %.512q: needs an id, a number and an identity, within the limit of %d versions", v.Version, v.Subject, maxVersions)
		}
		var err error
		v.Schema, err = CanonicalContract(v.Schema)
		if err := cmp.Or(err, CheckName(v.Subject), merged.checkNew(v)); err != nil {
			return Change{}, fmt.Errorf("subject %.512q: %w", v.Subject, err)
		}
		merged.put(v)
		missing.Versions = append(missing.Versions, v)
	}
	for _, v := range missing.Versions {
		for _, r := range v.References {
			if merged.find(r.Subject, r.Version) == nil {
				return Change{}, errDangling(r)
			}
		}
	}
	for subject, settings := range set.Settings {
		var err error
		if settings, err = canonicalSettings(subject, settings); err != nil {
			return Change{}, err
		}
		if hasValues(settings) && !hasValues(s.settings.get(subject)) {
			missing.Settings[subject] = settings
		}
	}
	merged.apply(Change{SchemaSet: core.SchemaSet{Settings: missing.Settings}})
	if err := merged.checkAliases(); err != nil {
		return Change{}, err
	}
	if merged.bytes > fair.Bound(MaxBytes) {
		return Change{}, errFull
	}
	missing.Retired, missing.ForgottenID = merged.missingRetired(set, len(missing.Versions) == 0)
	if last := max(merged.lastID, set.LastID); last > s.lastID {
		missing.LastID = last
	}
	return split(missing, pageBytes)[0], nil
}
