package console

import (
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/search"
)

// readQuery returns the conditions of the form that searches records.
func readQuery(r *request) (q search.Query, err error) {
	q = search.Query{Contains: r.Get("q"), Key: r.Get("key"), Field: strings.TrimSpace(r.Get("field"))}
	if header := r.Get("header"); header != "" {
		q.Headers = []string{header}
	}
	if r.Get("from") == "time" {
		q.Since, err = r.time("time")
	}
	if err == nil && r.Get("until") != "" {
		q.Until, err = r.time("until")
	}
	return q, err
}

// compileQuery returns nil if q has no condition.
func compileQuery(q search.Query) (*search.Typed, error) {
	filter, err := search.NewTyped(q)
	if err != nil {
		return nil, core.Invalid("search: %v", err)
	}
	if filter.String() == "" {
		return nil, nil
	}
	return filter, nil
}

// reading says how a search has read its conditions, and how they suit the records so far.
type reading struct {
	Conditions string
	fit        search.Fit
}

// newReading includes the earlier steps of the search, whose fit the URL carries.
func newReading(s *scan) reading {
	if s.filter == nil {
		return reading{}
	}
	earlier, _ := s.r.numberOr("fit", 0) // it only informs
	return reading{s.filter.String(), max(search.Fit(earlier), s.filter.FieldFit())}
}

// Doubt returns why the condition on a JSON field is probably not what was meant, or "".
func (r reading) Doubt() string {
	switch r.fit {
	case search.FitAbsent:
		return "None of the compared records has this field. Check its path, which is case-sensitive and starts inside the value."
	case search.FitIncomparable:
		return "The field cannot be compared with this value: it holds another kind, such as a number instead of text."
	}
	return ""
}
