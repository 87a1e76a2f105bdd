package subjects

import (
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/core"
)

// maxRetired bounds the ids whose meaning outlives their schema.
const maxRetired = 10_000

// retiredIDs remembers what ids meant before their last version was deleted permanently, because records
// still carry them (G2). An import may bring such an id back only with the same schema. Beyond
// maxRetired, the lower half is forgotten, and no import may choose an unknown id in that range.
type retiredIDs struct {
	byID      *table[int32, []core.SchemaVersion] // one for each context; clones share the slices
	forgotten int32                               // the highest forgotten id
}

func (r retiredIDs) clone() retiredIDs { return retiredIDs{r.byID.clone(), r.forgotten} }

// identity returns "" unless id is retired.
func (r retiredIDs) identity(id ScopedID) string {
	for _, v := range r.byID.get(id.ID) {
		if IDOf(v) == id {
			return v.Identity
		}
	}
	return ""
}

func (r retiredIDs) drop(id ScopedID) {
	rest := slices.DeleteFunc(slices.Clone(r.byID.get(id.ID)), func(v core.SchemaVersion) bool { return IDOf(v) == id })
	r.byID.set(id.ID, rest, len(rest) > 0)
}

func (r retiredIDs) ids() []int32 { return slices.Sorted(maps.Keys(maps.Collect(r.byID.all()))) }

func (r retiredIDs) list() (all []core.SchemaVersion) {
	for _, id := range r.ids() {
		all = append(all, r.byID.get(id)...)
	}
	return all
}

// Retired returns the subject and the identity that an id last had in each context that has deleted it
// permanently. Their Version is 0. The caller must not modify them.
func (s *State) Retired(id int32) []core.SchemaVersion { return s.retired.byID.get(id) }

// knows reports whether the state has the meaning of an id, in use or retired.
func (s *State) knows(id ScopedID) bool {
	_, inUse := s.ids.lookup(id)
	return inUse || s.retired.identity(id) != ""
}

func (s *State) retire(v core.SchemaVersion) {
	r := &s.retired
	if s.knows(IDOf(v)) {
		return
	}
	r.byID.set(v.ID, append(slices.Clip(r.byID.get(v.ID)), core.SchemaVersion{Subject: v.Subject, ID: v.ID, Identity: v.Identity}), true)
	if r.byID.size > maxRetired {
		for _, id := range r.ids()[:maxRetired/2] {
			r.byID.set(id, nil, false)
			r.forgotten = max(r.forgotten, id)
		}
	}
}

func (s *State) applyRetired(set core.SchemaSet) {
	s.retired.forgotten = max(s.retired.forgotten, set.ForgottenID)
	for _, v := range set.Retired {
		s.retire(v)
	}
}

// missingRetired returns what a restore of set must add. Forgotten ids would keep its own versions out,
// so they wait until it has all of those.
func (s *State) missingRetired(set core.SchemaSet, hasVersions bool) (retired []core.SchemaVersion, forgotten int32) {
	for _, v := range set.Retired {
		if v.ID > s.retired.forgotten && v.Identity != "" && CheckName(v.Subject) == nil && !s.knows(IDOf(v)) {
			retired = append(retired, core.SchemaVersion{Subject: v.Subject, ID: v.ID, Identity: v.Identity})
		}
	}
	if hasVersions && set.ForgottenID > s.retired.forgotten {
		forgotten = set.ForgottenID
	}
	return retired, forgotten
}

func (s *State) checkRetired(v core.SchemaVersion) error {
	if old := s.retired.identity(IDOf(v)); old != "" && old != v.Identity {
		return core.OperationNotPermitted.Errorf("Overwrite new schema with id %d is not permitted: the id belonged to another schema, which was deleted permanently, and records may still carry it", v.ID)
	}
	if v.ID <= s.retired.forgotten && !s.knows(IDOf(v)) {
		return core.OperationNotPermitted.Errorf("Schema id %d may have belonged to another schema: the registry no longer remembers the permanent deletions up to id %d", v.ID, s.retired.forgotten)
	}
	return nil
}
