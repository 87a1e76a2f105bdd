package yamlfile

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/skeinmq/skein/internal/base/units"
)

// Mapping reads the keys of a YAML mapping. It keeps the first error, with its line, so that a parser
// can read all its keys unconditionally. Any key that was not read is then unknown.
//
// Scalars are read as the text that was written, so that a name such as 007 or no keeps its spelling.
type Mapping struct {
	At Position

	fields   map[string]Field
	known    []string
	warnings []string
	err      error
}

// NewMapping returns the reader of a node that stems from Read.
func NewMapping(file string, node *yaml.Node) *Mapping {
	m := &Mapping{At: Position{file, node.Line}, fields: map[string]Field{}}
	node = Resolve(node)
	switch {
	case isBlank(node):
		m.Check("", errors.New("the entry has no value; write one, or remove the entry"))
	case strings.Contains(node.Value, "\u00a0"):
		m.Check("", fmt.Errorf("expected a mapping, but line %d contains a non-breaking space", node.Line))
	case node.Kind != yaml.MappingNode:
		m.Check("", errors.New(`expected a mapping of the form "key: value"`))
	default:
		for _, field := range Fields(node) {
			m.fields[field.Key] = field
		}
	}
	return m
}

// Check records err, if it is the first, for a key or with "" for the whole mapping.
func (m *Mapping) Check(key string, err error) {
	if err == nil || m.err != nil {
		return
	}
	at := m.At
	if key != "" {
		err = fmt.Errorf("%.100s: %w", key, err)
		at = m.positionOf(key)
	}
	m.err = fmt.Errorf("%s: %w", at, err)
}

func (m *Mapping) positionOf(key string) Position {
	if field, ok := m.fields[key]; ok {
		return Position{m.At.File, field.Line}
	}
	return m.At
}

// Err returns the first error that was recorded. Unlike Finish, it allows unknown keys.
func (m *Mapping) Err() error { return m.err }

// Finish returns the mapping's error. An unknown key comes first, because it often explains the others.
func (m *Mapping) Finish() error {
	for _, key := range m.Keys() {
		if slices.Contains(m.known, key) {
			continue
		}
		hint := "expected one of " + strings.Join(m.known, ", ")
		if lacksSpace(key) {
			hint = spaceHint
		}
		return fmt.Errorf("%s: unknown key %.60q; %s", m.positionOf(key), key, hint)
	}
	return m.err
}

// PrintWarnings passes on the warnings about the empty values that were accepted.
func (m *Mapping) PrintWarnings(warn func(string)) {
	for _, warning := range m.warnings {
		warn(warning)
	}
}

// AcceptEmptyText reports whether a key has the value "", and then records a warning with its meaning.
// A parser calls it instead of failing, for a key whose "" has that meaning.
func (m *Mapping) AcceptEmptyText(key, meaning string) bool {
	node := m.lookup(key)
	if node == nil || !isEmptyText(node) {
		return false
	}
	m.warnings = append(m.warnings, fmt.Sprintf(`%s: %s is "", which means %s`, m.positionOf(key), key, meaning))
	return true
}

// AcceptNoEntries reports whether nothing follows a key, and then records a warning. It is for a list
// or mapping that changes nothing if it is empty, as a template's loop or a comment can leave it.
func (m *Mapping) AcceptNoEntries(key string) bool { return m.acceptMissing(key, "entries") }

// AcceptNoValue is like AcceptNoEntries, for a single value whose absence changes nothing.
func (m *Mapping) AcceptNoValue(key string) bool { return m.acceptMissing(key, "value") }

func (m *Mapping) acceptMissing(key, what string) bool {
	node := m.lookup(key)
	if node == nil || !IsMissing(node) || !IsNull(node) {
		return false
	}
	m.warnings = append(m.warnings, fmt.Sprintf("%s: %s has no %s, so it is ignored", m.positionOf(key), key, what))
	return true
}

// Keys returns the keys that the mapping has, sorted.
func (m *Mapping) Keys() []string { return slices.Sorted(maps.Keys(m.fields)) }

// Known returns the keys that the parser has asked for.
func (m *Mapping) Known() []string { return m.known }

// Contains reports whether the mapping has a key, without making that key known.
func (m *Mapping) Contains(key string) bool {
	_, ok := m.fields[key]
	return ok
}

func (m *Mapping) lookup(key string) *yaml.Node {
	if !slices.Contains(m.known, key) {
		m.known = append(m.known, key)
	}
	return m.fields[key].Value
}

// Get returns the value of a key, or nil if it is absent. A blank value is an error.
func (m *Mapping) Get(key string) *yaml.Node {
	node := m.lookup(key)
	if node != nil && isBlank(node) {
		m.Check(key, NoValue(key))
	}
	return node
}

// Data is like Get for a part of a record, which may be blank if it is in quotes.
func (m *Mapping) Data(key string) *yaml.Node {
	node := m.lookup(key)
	if node != nil && IsMissing(node) {
		m.Check(key, NoValue(key))
	}
	return node
}

// Has reports whether a key has a value other than null.
func (m *Mapping) Has(key string) bool {
	node := m.Get(key)
	return node != nil && !IsNull(node)
}

// Text returns "" for an absent key. Even a null is an error, because a generator's unset variable
// must not remove a restriction such as deny or host.
func (m *Mapping) Text(key string) string { return m.Scalar(key, m.Get(key)) }

// Scalar returns the text of a node that belongs to key, or "" for nil.
func (m *Mapping) Scalar(key string, node *yaml.Node) string {
	switch {
	case node == nil:
		return ""
	case node.Kind != yaml.ScalarNode:
		m.Check(key, errors.New("must be a single value"))
	case IsNull(node):
		m.Check(key, NoValue(key))
	}
	return node.Value
}

// Required is like Text, but an absent key is an error.
func (m *Mapping) Required(key string) string {
	text := m.Text(key)
	if text == "" {
		m.Check("", fmt.Errorf("%s is required", key))
	}
	return text
}

// Default is the value that resets a setting.
const Default = "default"

// Setting returns the text of a setting that can be reset. A null is returned as Default.
func (m *Mapping) Setting(key string) (text string, isGiven bool) {
	node := m.lookup(key)
	switch {
	case node == nil:
		return "", false
	case isBlank(node) && !lacksSpace(key):
		m.Check(key, errors.New("has no value; write one (such as default or none), or remove the key"))
		return "", false
	case IsNull(node) && !isBlank(node):
		return Default, true
	}
	return WithoutExponent(m.Text(key)), true
}

// Bool returns false for an absent key.
func (m *Mapping) Bool(key string) bool { return Parsed(m, key, units.ParseBool) }

// Entries returns the elements of a list of mappings. example shows the first key of one.
func (m *Mapping) Entries(key, example string) []*yaml.Node {
	if m.AcceptNoEntries(key) || !m.Has(key) {
		return nil
	}
	node := m.Get(key)
	if node.Kind != yaml.SequenceNode {
		m.Check(key, fmt.Errorf(`must be a list; start each entry with a dash and a space, as in "- %s"`, example))
		return nil
	}
	return node.Content
}

// Items returns the elements of a list, in which a single value counts as one.
func (m *Mapping) Items(key string) []*yaml.Node {
	if !m.Has(key) {
		return nil
	}
	node := m.Get(key)
	if node.Kind == yaml.SequenceNode {
		return node.Content
	}
	mayBeSeveral := strings.ContainsAny(node.Value, ", \t\n") || strings.HasPrefix(node.Value, "-")
	if node.Kind != yaml.ScalarNode || mayBeSeveral {
		m.Check(key, errors.New(`must be a list, such as [a, b] or lines that start with "- "`))
		return nil
	}
	return []*yaml.Node{node}
}

// List returns the texts of Items. It is never nil.
func (m *Mapping) List(key string) []string {
	texts := []string{}
	for i, item := range m.Items(key) {
		item = Resolve(item)
		if isBlank(item) || IsNull(item) {
			m.Check(key, fmt.Errorf("entry %d has no value; write one, or remove the entry", i+1))
		}
		texts = append(texts, m.Scalar(key, item))
	}
	return texts
}

// Each calls read for the keys of a nested mapping, in sorted order, until one has an error.
func (m *Mapping) Each(key string, read func(nested *Mapping, key string)) {
	if !m.Has(key) {
		return
	}
	nested := NewMapping(m.At.File, m.Get(key))
	for _, name := range nested.Keys() {
		if m.err != nil || nested.err != nil {
			break
		}
		read(nested, name)
	}
	if m.err == nil {
		m.err = nested.err
	}
}

// Parsed returns the parsed value of a key, or the zero value if it is absent.
func Parsed[T any](m *Mapping, key string, parse func(string) (T, error)) (value T) {
	if m.Get(key) == nil {
		return value
	}
	value, err := parse(WithoutExponent(m.Text(key)))
	m.Check(key, err)
	return value
}

var exponentForm = regexp.MustCompile(`^\d(\.\d+)?e\+\d\d$`)

// WithoutExponent restores a number that a Helm template has printed as 1.048576e+06.
func WithoutExponent(text string) string {
	if !exponentForm.MatchString(text) {
		return text
	}
	n, _ := strconv.ParseFloat(text, 64) // the pattern admits only valid numbers
	return strconv.FormatFloat(n, 'f', -1, 64)
}

// ParseCount parses a whole number that is not negative. A generator may write it as 30.0.
func ParseCount(text string) (int, error) {
	digits := strings.ReplaceAll(strings.TrimSpace(text), "_", "")
	n, err := strconv.ParseFloat(digits, 64)
	if err != nil {
		var whole int64
		whole, err = strconv.ParseInt(digits, 0, 64) // YAML's other forms, such as 0x10
		n = float64(whole)
	}
	if err != nil || n != math.Trunc(n) || n < 0 || n > math.MaxInt32 {
		return 0, fmt.Errorf("invalid value %.40q: must be a whole number, 0 or more", text)
	}
	return int(n), nil
}
