package read

import (
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordjson"
	"github.com/skeinmq/skein/internal/core/search"
)

// audience is the subscribed members of a shared reader that have the same filter.
type audience struct {
	name    string // see core.Encoding.Filter
	filter  core.RecordFilter
	term    string // under which it is indexed, if it has a filter
	members map[*member]struct{}

	lastRecord uint64    // the last value of audienceIndex.records that it was compared with
	pending    *delivery // of the batch that is being dispatched
}

// audienceIndex finds the audiences of a record, at a cost that does not depend on the others.
type audienceIndex struct {
	members map[*member]struct{}
	weight  int64 // of members
	byName  map[string]*audience
	byTerm  map[string][]*audience
	records uint64 // how many were matched

	decoder recordjson.Decoder
	terms   search.RecordTerms
}

// add subscribes m.
func (x *audienceIndex) add(m *member) {
	name := m.st.Encoding.Filter
	a := x.byName[name]
	if a == nil {
		a = &audience{name: name, filter: m.filter, members: map[*member]struct{}{}}
		x.byName[name] = a
		if a.filter != nil {
			// Filters often share one condition, such as a type, and differ in another, such as a user.
			byUse := func(p, q string) int { return len(x.byTerm[p]) - len(x.byTerm[q]) }
			a.term = slices.MinFunc(a.filter.Terms(), byUse)
			x.byTerm[a.term] = append(x.byTerm[a.term], a)
		}
	}
	x.members[m] = struct{}{}
	x.weight += m.weight
	a.members[m] = struct{}{}
	m.audience = a
}

// remove unsubscribes m.
func (x *audienceIndex) remove(m *member) {
	a := m.audience
	m.audience = nil
	delete(x.members, m)
	x.weight -= m.weight
	delete(a.members, m)
	if len(a.members) > 0 {
		return
	}
	delete(x.byName, a.name)
	x.byTerm[a.term] = slices.DeleteFunc(x.byTerm[a.term], func(other *audience) bool { return other == a })
	if len(x.byTerm[a.term]) == 0 {
		delete(x.byTerm, a.term)
	}
}

// match calls found once for each audience that wants the record with the given JSON.
func (x *audienceIndex) match(data []byte, found func(*audience)) error {
	if unfiltered := x.byName[""]; unfiltered != nil {
		found(unfiltered)
	}
	if len(x.byTerm) == 0 {
		return nil
	}
	defer x.decoder.Reset()
	record, err := x.decoder.KeyAndHeaders(data)
	if err != nil {
		return err
	}
	x.records++
	x.terms.Each(&record, func(term []byte) {
		for _, a := range x.byTerm[string(term)] {
			isNew := a.lastRecord != x.records
			a.lastRecord = x.records
			if isNew && a.filter.Match(&record) {
				found(a)
			}
		}
	})
	return nil
}
