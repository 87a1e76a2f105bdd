package subjects

import (
	"cmp"
	"math"

	"github.com/skeinmq/skein/internal/core"
)

// IDMargin is about how many ids a registry leaves to one that it follows (G6).
const IDMargin = 100_000

// Reserve returns the change that keeps new ids far above highest, the last known id of a registry that
// this one follows (G6). Two registries that follow each other must not continue at the same id, so the
// caller adds a random spread.
func (s *State) Reserve(highest, spread int32) Change {
	if int64(s.lastID) >= min(int64(highest)+IDMargin/2, math.MaxInt32) {
		return Change{}
	}
	return Change{SchemaSet: core.SchemaSet{LastID: int32(min(int64(highest)+IDMargin+int64(spread), math.MaxInt32))}}
}

// Counterpart returns the version that stands for v, a version of another registry. Both registries may
// have used a number, as after a failover, so it goes by the id. A live version needs a live counterpart
// or one with its number, unless anyState is set.
func (s *State) Counterpart(v core.SchemaVersion, anyState bool) (found core.SchemaVersion, ok bool) {
	for _, own := range s.subjects.get(v.Subject) {
		switch {
		case own.ID != v.ID:
		case own.Version == v.Version:
			return *own, true
		case own.Deleted == v.Deleted || !ok && (v.Deleted || anyState):
			found, ok = *own, true
		}
	}
	return found, ok
}

// Follow returns the counterpart of v, and the change that adds it or copies its soft deletion. A new
// version keeps its id, and its number if that is free. It ignores modes and compatibility.
//
// Unless the other registry is authoritative, nothing is deleted, and a version that needs another number
// is added as deleted, so that it resolves without becoming the latest.
func (s *State) Follow(v core.SchemaVersion, authoritative bool) (core.SchemaVersion, Change, error) {
	if own, ok := s.Counterpart(v, !authoritative); ok && own.Identity == v.Identity {
		if authoritative && v.Deleted && !own.Deleted {
			return own, Change{Subject: v.Subject, Delete: []int32{own.Version}}, nil
		}
		return own, Change{}, nil
	}
	if s.find(v.Subject, v.Version) != nil {
		last, _ := s.Version(v.Subject, core.LatestVersion, true)
		v.Version, v.Deleted = last.Version+1, v.Deleted || !authoritative
	}
	if v.ID <= 0 || v.Version <= 0 || len(s.subjects.get(v.Subject)) >= maxVersions || s.Target(v.Subject) != v.Subject {
		return v, Change{}, core.OperationNotPermitted.Errorf("Subject %s is an alias here or has too many versions, or the version has no id", v.Subject)
	}
	if err := cmp.Or(CheckName(v.Subject), s.checkNew(v), s.admit(v.Owner, versionBytes(v))); err != nil {
		return v, Change{}, err
	}
	return v, Change{SchemaSet: core.SchemaSet{Versions: []core.SchemaVersion{v}}}, nil
}

// FollowSettings returns the change that gives a subject or a context the config that it has in another
// registry. It replaces only a config of the same owner, and keeps the mode.
func (s *State) FollowSettings(subject string, to core.SubjectSettings) (Change, error) {
	to, err := canonicalSettings(subject, to)
	own, effective := s.Settings(subject)
	same := func(a, b core.SubjectSettings) bool {
		return a.Compatibility == b.Compatibility && a.SubjectOptions == b.SubjectOptions && *cmp.Or(a.Normalize, new(false)) == *cmp.Or(b.Normalize, new(false))
	}
	switch foreign := own.HasConfig() && own.Owner != to.Owner; {
	case err != nil:
		return Change{}, err
	case same(own, to), IsContext(subject) && same(effective, to), foreign && !to.HasConfig():
		return Change{}, nil
	case foreign:
		return Change{}, core.OperationNotPermitted.Errorf("It has another config in this cluster")
	}
	to.Mode = own.Mode
	return s.Configure(subject, to, true)
}
