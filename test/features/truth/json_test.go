//go:build integration

package truth

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
)

// value is untyped JSON. The test does not use the product's types, which would turn an absent
// field into 0.
type value struct{ v any }

func parse(text string) (out value) {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	_ = decoder.Decode(&out.v) // anything else has no facts, which fails the comparison
	return out
}

// get returns the field at a path such as "status.totallag", or null. An empty path is v.
func (v value) get(path string) value {
	if path == "" {
		return v
	}
	for name := range strings.SplitSeq(path, ".") {
		object, _ := v.v.(map[string]any)
		v = value{object[name]}
	}
	return v
}

// find returns a field of that name at any depth, or null.
func (v value) find(name string) value {
	if found := v.get(name); found.v != nil {
		return found
	}
	children := v.list()
	object, _ := v.v.(map[string]any)
	for _, child := range object {
		children = append(children, value{child})
	}
	for _, child := range children {
		if found := child.find(name); found.v != nil {
			return found
		}
	}
	return value{}
}

func (v value) list() (items []value) {
	array, _ := v.v.([]any)
	for _, item := range array {
		items = append(items, value{item})
	}
	return items
}

func (v value) text() string { return fmt.Sprint(v.v) }

// number returns an integer, or 0 for anything else.
func (v value) number() int {
	n, _ := strconv.Atoi(v.text())
	return n
}

func (v value) isTrue() bool { return v.v == true }
