package search

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
)

// Typed applies a Query that a person has typed or pasted. Each text matches in any of its readings, so
// a filter that decides who gets a record must use a Matcher. It is not safe for concurrent use.
type Typed struct {
	timeAndField *Matcher
	texts        [][]*Matcher // for each text, one for each reading
	keys         []string     // the readings of Query.Key
	conditions   []string
}

// NewTyped compiles q.
func NewTyped(q Query) (*Typed, error) {
	if _, err := New(q); err != nil {
		return nil, err
	}
	t := &Typed{timeAndField: compile(Query{Field: q.Field, Since: q.Since, Until: q.Until})}
	t.keys = keyReadings(q.Key)
	t.addText("the key is", t.keys, func(text string) Query { return Query{Key: text} })
	for _, header := range q.Headers {
		t.addText("a header is", headerReadings(header), func(text string) Query { return Query{Headers: []string{text}} })
	}
	t.addText("the record contains", Readings(q.Contains), func(text string) Query { return Query{Contains: text} })
	if f := t.timeAndField.field; f != nil {
		t.conditions = append(t.conditions, f.String())
	}
	if !q.Since.IsZero() {
		t.conditions = append(t.conditions, "the timestamp is at or after "+formatTime(q.Since))
	}
	if !q.Until.IsZero() {
		t.conditions = append(t.conditions, "the timestamp is before "+formatTime(q.Until))
	}
	return t, nil
}

func (t *Typed) addText(subject string, readings []string, queryOf func(string) Query) {
	if len(readings) == 0 {
		return
	}
	var matchers []*Matcher
	var quoted []string
	for _, text := range readings {
		matchers = append(matchers, compile(queryOf(text)))
		quoted = append(quoted, strconv.Quote(text))
	}
	t.texts = append(t.texts, matchers)
	t.conditions = append(t.conditions, subject+" "+strings.Join(quoted, " or "))
}

func formatTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05.999 UTC") }

// Match reports whether r meets all conditions. r must not have hidden headers.
func (t *Typed) Match(r *recordbatch.Record) bool {
	for _, readings := range t.texts {
		if !slices.ContainsFunc(readings, func(m *Matcher) bool { return m.Match(r) }) {
			return false
		}
	}
	return t.timeAndField.Match(r)
}

// Keys returns the values of Query.Key of which a record must match one, or nil if any key can match.
func (t *Typed) Keys() []string { return t.keys }

// String says how the query was read. It is empty without any condition.
func (t *Typed) String() string { return strings.Join(t.conditions, ", and ") }

// IsAmbiguous reports whether a text has several readings.
func (t *Typed) IsAmbiguous() bool {
	return slices.ContainsFunc(t.texts, func(readings []*Matcher) bool { return len(readings) > 1 })
}

// FieldFit returns the best fit of Query.Field to any record that has met the other conditions.
func (t *Typed) FieldFit() Fit {
	if f := t.timeAndField.field; f != nil {
		return f.fit
	}
	return FitUntested
}
