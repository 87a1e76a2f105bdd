//go:build integration

package feeds

import (
	"math/rand/v2"
	"slices"
)

type header struct{ name, value string }

// keyFilter is a value of the parameter "key", with all keys of the test that it selects.
type keyFilter struct {
	text    string
	selects []string
}

// headerFilter is a value of the parameter "header", with all headers of the test that it selects.
type headerFilter struct {
	text    string
	selects []header
}

var keys = []string{
	"ann", `"ann"`, `"\u0061nn"`, `\u0061nn`, "Ann", "ann ", "\x00\xff", "00ff",
	`{"id":1}`, `{"id": 1}`, "a&b=c", "é", `"\u00e9"`, `"a\/b"`,
}

var keyFilters = []keyFilter{
	{"ann", []string{"ann", `"ann"`, `"\u0061nn"`}},
	{`"ann"`, []string{`"ann"`, `"\u0061nn"`}},
	{`\u0061nn`, []string{`\u0061nn`, `"\u0061nn"`}},
	{"Ann", []string{"Ann"}},
	{"ann ", []string{"ann "}},
	{"616e6e", nil}, // only binary keys have a hexadecimal form
	{"00ff", []string{"\x00\xff", "00ff"}},
	{"00 FF", []string{"\x00\xff"}},
	{"\x00\xff", []string{"\x00\xff"}},
	{`{"id":1}`, []string{`{"id":1}`}},
	{`{"id": 1}`, []string{`{"id":1}`, `{"id": 1}`}},
	{"a&b=c", []string{"a&b=c"}},
	{"é", []string{"é", `"\u00e9"`}},
	{"a/b", []string{`"a\/b"`}},
}

var headers = []header{
	{"type", "order"}, {"type", "refund"}, {"type", ""}, {"types", "order"}, {"type=order", "x"},
	{"a", "b=c"}, {"a=b", "c"}, {"a:b", "c"}, {"a", " b"}, {"sig", "\x01\xfe"}, {"sig", "01fe"},
}

var headerFilters = []headerFilter{
	{"type", []header{{"type", "order"}, {"type", "refund"}, {"type", ""}}},
	{"type=", []header{{"type", ""}}},
	{"type=order", []header{{"type", "order"}, {"type=order", "x"}}},
	{"type:order", []header{{"type", "order"}}},
	{"type: refund", []header{{"type", "refund"}}},
	{"Type=order", nil},
	{"a", []header{{"a", "b=c"}, {"a", " b"}}},
	{"a: b", []header{{"a", " b"}}},
	{"a=b", []header{{"a=b", "c"}}},
	{"a=b=c", []header{{"a", "b=c"}, {"a=b", "c"}}},
	{"a:b=c", []header{{"a", "b=c"}, {"a:b", "c"}}},
	{"sig=01fe", []header{{"sig", "\x01\xfe"}, {"sig", "01fe"}}},
	{"sig=01 FE", []header{{"sig", "\x01\xfe"}}},
}

// filter selects the records that meet all of its conditions.
type filter struct {
	key     *keyFilter
	headers []headerFilter
}

func randomFilter(rng *rand.Rand) (f filter) {
	shape := pick(rng, []struct{ keys, headers int }{{0, 0}, {1, 0}, {1, 0}, {1, 0}, {0, 1}, {0, 1}, {0, 2}, {1, 1}})
	if shape.keys > 0 {
		f.key = new(pick(rng, keyFilters))
	}
	for range shape.headers {
		f.headers = append(f.headers, pick(rng, headerFilters))
	}
	return f
}

func (f filter) isEmpty() bool { return f.key == nil && len(f.headers) == 0 }

func (f filter) selects(r *record) bool {
	if f.key != nil && !slices.Contains(f.key.selects, r.key) {
		return false
	}
	for _, condition := range f.headers {
		if !slices.ContainsFunc(r.headers, func(h header) bool { return slices.Contains(condition.selects, h) }) {
			return false
		}
	}
	return true
}

func (f filter) selectsNothing() bool {
	if f.key != nil && f.key.selects == nil {
		return true
	}
	return slices.ContainsFunc(f.headers, func(h headerFilter) bool { return h.selects == nil })
}

// fit changes r so that the filter selects it. The filter must select something.
func (f filter) fit(rng *rand.Rand, r *record) {
	if f.key != nil {
		r.key = pick(rng, f.key.selects)
	}
	for _, condition := range f.headers {
		r.headers = append(r.headers, pick(rng, condition.selects))
	}
}

func pick[T any](rng *rand.Rand, list []T) T { return list[rng.IntN(len(list))] }
