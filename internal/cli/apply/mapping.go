package apply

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
	"github.com/skeinmq/skein/internal/cli/command"
)

type position struct {
	file string
	line int
}

func (p position) String() string { return fmt.Sprintf("%s:%d", command.InputName(p.file), p.line) }

// mapping reads the keys of a YAML mapping. It keeps the first error, with its line, so that a parser
// can read all its keys unconditionally. Any key that was not read is then unknown.
//
// Scalars are read as the text that was written, so that a name such as 007 or no keeps its spelling.
type mapping struct {
	at     position
	node   *yaml.Node
	values map[string]yaml.Node
	known  []string
	err    error
}

func newMapping(file string, node *yaml.Node) *mapping {
	m := &mapping{at: position{file, node.Line}, node: resolve(node)}
	if m.node.Kind != yaml.MappingNode {
		m.check("", errors.New(`expected a mapping of the form "key: value"`))
		return m
	}
	m.check("", m.node.Decode(&m.values)) // it also resolves merge keys
	return m
}

func resolve(node *yaml.Node) *yaml.Node {
	if node.Alias != nil {
		return node.Alias
	}
	return node
}

func isNull(node *yaml.Node) bool { return node.ShortTag() == "!!null" }

// check records err, if it is the first, for a key or with "" for the whole mapping.
func (m *mapping) check(key string, err error) {
	if err == nil || m.err != nil {
		return
	}
	if key != "" {
		err = fmt.Errorf("%s: %w", key, err)
	}
	m.err = fmt.Errorf("%s: %w", m.positionOf(key), err)
}

func (m *mapping) positionOf(key string) position {
	for pair := range slices.Chunk(m.node.Content, 2) {
		if key != "" && pair[0].Value == key {
			return position{m.at.file, pair[0].Line}
		}
	}
	return m.at
}

// finish returns the mapping's error. An unknown key comes first, because it often explains the others.
func (m *mapping) finish() error {
	for _, key := range slices.Sorted(maps.Keys(m.values)) {
		if !slices.Contains(m.known, key) {
			return fmt.Errorf("%s: unknown key %.60q; expected one of %s", m.positionOf(key), key, strings.Join(m.known, ", "))
		}
	}
	return m.err
}

// get returns the value of a key, or nil if it is absent.
func (m *mapping) get(key string) *yaml.Node {
	if !slices.Contains(m.known, key) {
		m.known = append(m.known, key)
	}
	node, ok := m.values[key]
	if !ok {
		return nil
	}
	return resolve(&node)
}

// has reports whether a key has a value other than null.
func (m *mapping) has(key string) bool {
	node := m.get(key)
	return node != nil && !isNull(node)
}

// text returns "" for an absent key. A key without a value is an error: an unset variable in a
// template must not remove a restriction such as deny or host.
func (m *mapping) text(key string) string {
	node := m.get(key)
	if node == nil {
		return ""
	}
	return m.scalar(key, node)
}

func (m *mapping) scalar(key string, node *yaml.Node) string {
	switch {
	case node.Kind != yaml.ScalarNode:
		m.check(key, errors.New("must be a single value"))
	case isNull(node):
		m.check(key, errors.New("has no value"))
	}
	return node.Value
}

func (m *mapping) required(key string) string {
	text := m.text(key)
	if text == "" {
		m.check("", fmt.Errorf("%s is required", key))
	}
	return text
}

// items returns the elements of a list.
func (m *mapping) items(key string) []*yaml.Node {
	if !m.has(key) {
		return nil
	}
	node := m.get(key)
	if node.Kind != yaml.SequenceNode {
		m.check(key, errors.New(`must be a list, such as [a, b] or lines that start with "- "`))
		return nil
	}
	return node.Content
}

// list returns a list of scalars. It is never nil.
func (m *mapping) list(key string) []string {
	texts := []string{}
	for _, item := range m.items(key) {
		texts = append(texts, m.scalar(key, resolve(item)))
	}
	return texts
}

// each calls read for the keys of a nested mapping, in sorted order.
func (m *mapping) each(key string, read func(nested *mapping, key string)) {
	if !m.has(key) {
		return
	}
	nested := newMapping(m.at.file, m.get(key))
	for _, name := range slices.Sorted(maps.Keys(nested.values)) {
		read(nested, name)
	}
	if m.err == nil {
		m.err = nested.err
	}
}

func (m *mapping) boolean(key string) bool { return parsed(m, key, units.ParseBool) }

// parsed returns the parsed value of a key, or the zero value if it is absent.
func parsed[T any](m *mapping, key string, parse func(string) (T, error)) (value T) {
	if m.get(key) == nil {
		return value
	}
	value, err := parse(withoutExponent(m.text(key)))
	m.check(key, err)
	return value
}

var exponentForm = regexp.MustCompile(`^\d(\.\d+)?e\+\d\d$`)

// withoutExponent restores a number that a Helm template has printed as 1.048576e+06.
func withoutExponent(text string) string {
	if !exponentForm.MatchString(text) {
		return text
	}
	n, _ := strconv.ParseFloat(text, 64) // the pattern admits only valid numbers
	return strconv.FormatFloat(n, 'f', -1, 64)
}

func parseCount(text string) (int, error) {
	n, err := strconv.ParseFloat(strings.ReplaceAll(strings.TrimSpace(text), "_", ""), 64)
	if err != nil || n != math.Trunc(n) || n < 0 || n > math.MaxInt32 {
		return 0, fmt.Errorf("invalid value %.40q: must be a whole number, 0 or more", text)
	}
	return int(n), nil
}
