//go:build integration

package twins

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// facts are what a user has seen in one step. A key is a source and a field, such as
// "GET /v1/groups/g partitions[t 0].lag". Brackets identify an item of a list.
type facts map[string]string

func (f facts) note(key string, fact any) {
	f[withoutIDs(key)] = withoutIDs(fmt.Sprint(fact))
}

// append adds to a fact whose parts have an order.
func (f facts) append(key string, part any) { f.note(key, fmt.Sprint(f[withoutIDs(key)], " ", part)) }

// noteResponse notes the status of a response, and the body of a successful one, which it returns.
func (f facts) noteResponse(source string, r nodetest.Response) value {
	f.note(source+" HTTP-status", fmt.Sprint(r.Status, " ", r.Header.Get("Skein-Reason")))
	f.note(source+" Skein-Duplicate", r.Header.Get("Skein-Duplicate"))
	if r.Status >= 300 {
		return value{}
	}
	body := parse(r.Body)
	f.noteJSON(source+" ", body.v)
	return body
}

// scheduledAt ends the key of the header that says when a schedule's record was due.
const scheduledAt = ".scheduledAt"

// noteJSON notes every leaf of a decoded JSON value.
func (f facts) noteJSON(path string, v any) {
	switch v := v.(type) {
	case nil:
	case map[string]any:
		for name, field := range v {
			f.noteJSON(path+"."+name, field)
		}
	case []any:
		if len(v) == 2 && v[0] == topology.HeaderScheduledAt { // a time must not become a part of the key
			f.note(path+scheduledAt, v[1])
			return
		}
		for i, item := range v {
			f.noteJSON(fmt.Sprintf("%s[%s]", path, identify(i, item)), item)
		}
	default:
		f.note(path, v)
	}
}

// identify names an item by its content, so that an additional item does not displace the others.
func identify(index int, item any) string {
	switch item := item.(type) {
	case string:
		return item
	case map[string]any:
		if description, isToken := item["description"].(string); isToken {
			return description
		}
		var parts []string
		for _, field := range []string{"name", "id", "queue", "topic", "partition", "offset", "principal", "resource", "operation"} {
			switch part := item[field].(type) {
			case string, json.Number:
				parts = append(parts, fmt.Sprint(part))
			}
		}
		if parts != nil {
			return strings.Join(parts, " ")
		}
	}
	return strconv.Itoa(index)
}

// mismatch is the facts of one step on which the twins disagree.
type mismatch struct {
	step  step
	kind  string // the first field that differs, without the names of items
	lines []string
}

func (m *mismatch) String() string {
	const maxLines = 2500
	lines := strings.Join(m.lines[:min(maxLines, len(m.lines))], "\n")
	return fmt.Sprintf("%d differences at step %v\n%s", len(m.lines), m.step, lines)
}

type comparison struct {
	plain, changed facts
	history        map[string]bool // the names of the steps so far
	gaps           map[string]int  // of the plain twin
	tolerance      time.Duration   // for times and ages
}

var itemNames = regexp.MustCompile(`\[[^]]*]`)

// mismatch returns nil if the twins agree.
func (c comparison) mismatch() *mismatch {
	all := maps.Clone(c.plain)
	maps.Copy(all, c.changed)
	var m mismatch
	for _, key := range slices.Sorted(maps.Keys(all)) {
		a, b := c.plain[key], c.changed[key]
		if a == b {
			continue
		}
		field := itemNames.ReplaceAllString(key, "")
		if c.mayDiffer(key, field, a, b) {
			continue
		}
		if m.kind == "" {
			m.kind = field
		}
		m.lines = append(m.lines, fmt.Sprintf("%s: plain %q, changed %q", key, a, b))
	}
	if m.kind == "" {
		return nil
	}
	return &m
}

// value is untyped JSON. The product's types would turn an absent field into 0.
type value struct{ v any }

func parse(text string) (out value) {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	if decoder.Decode(&out.v) != nil {
		return value{text}
	}
	return out
}

func (v value) get(field string) value {
	object, _ := v.v.(map[string]any)
	return value{object[field]}
}

func (v value) list() (items []value) {
	array, _ := v.v.([]any)
	for _, item := range array {
		items = append(items, value{item})
	}
	return items
}

// each returns a field of every item of a list.
func (v value) each(field string) (texts []string) {
	for _, item := range v.list() {
		texts = append(texts, item.get(field).text())
	}
	return texts
}

// text returns "" for null.
func (v value) text() string {
	if v.v == nil {
		return ""
	}
	return fmt.Sprint(v.v)
}

func (v value) number() int {
	n, _ := strconv.Atoi(v.text())
	return n
}

func encode(v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return string(text)
}
