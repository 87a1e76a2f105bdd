package monitor

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/lag"
)

// Mistake is something wrong in a settings file.
type Mistake struct {
	Line int // 0: the file as a whole
	Key  string
	Text string
}

func (m Mistake) Error() string {
	switch {
	case m.Line == 0 && m.Key == "":
		return m.Text
	case m.Key == "":
		return fmt.Sprintf("line %d: %s", m.Line, m.Text)
	}
	return fmt.Sprintf("line %d: %s: %s", m.Line, m.Key, m.Text)
}

// Mistakes are all that is wrong in a settings file, by line.
type Mistakes []Mistake

func (m Mistakes) Error() string {
	lines := make([]string, len(m))
	for i := range m {
		lines[i] = m[i].Error()
	}
	return strings.Join(lines, "\n")
}

// reader fills Settings from YAML and remembers where each key stands.
type reader struct {
	mistakes Mistakes
	lines    map[string]int
}

func (r *reader) wrong(line int, key, format string, args ...any) {
	r.mistakes = append(r.mistakes, Mistake{line, key, fmt.Sprintf(format, args...)})
}

// settle is the error of all mistakes, nil without any.
func (r *reader) settle() error {
	if len(r.mistakes) == 0 {
		return nil
	}
	slices.SortStableFunc(r.mistakes, func(a, b Mistake) int { return cmp.Or(cmp.Compare(a.Line, b.Line), cmp.Compare(a.Key, b.Key)) })
	return r.mistakes
}

// report adds what a constructor found wrong with the settings below key.
func (r *reader) report(key string, err error) {
	if err == nil {
		return
	}
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		for _, e := range joined.Unwrap() {
			r.report(key, e)
		}
		return
	}
	if setting, ok := errors.AsType[*lag.SettingError](err); ok {
		key, err = key+"."+setting.Key, setting.Err
	}
	r.wrong(r.line(key), key, "%v", err)
}

// line is where key stands, or the nearest one above it.
func (r *reader) line(key string) int {
	for key != "" {
		if n := r.lines[key]; n > 0 {
			return n
		}
		key = key[:max(0, strings.LastIndexAny(key, ".["))]
	}
	return 1
}

// read decodes n into to. The yaml package resolves aliases, merge keys and duplicates. Its
// KnownFields mode cannot replace this walk: it rejects 7d for a time.Duration and "10" for an int,
// and its errors quote values, which may be secrets, instead of naming the setting.
func (r *reader) read(n *yaml.Node, key string, to reflect.Value) {
	if n = cmp.Or(n.Alias, n); n.Tag == "!!null" {
		return
	}
	switch to.Kind() {
	case reflect.Pointer:
		to.Set(reflect.New(to.Type().Elem()))
		r.read(n, key, to.Elem())
	case reflect.Struct:
		entries := r.mapping(n, key)
		var known []string
		for field, value := range to.Fields() {
			name := field.Tag.Get("yaml")
			if entry, ok := entries[name]; ok {
				r.read(&entry, join(key, name), value)
			}
			known = append(known, name)
			delete(entries, name)
		}
		for name := range entries {
			r.report(join(key, name), fmt.Errorf("unknown setting; expected one of %s", strings.Join(known, ", ")))
		}
	case reflect.Map:
		to.Set(reflect.MakeMap(to.Type()))
		for name, entry := range r.mapping(n, key) {
			value := reflect.New(to.Type().Elem()).Elem()
			r.read(&entry, join(key, name), value)
			to.SetMapIndex(reflect.ValueOf(name), value)
		}
	case reflect.Slice:
		items := n.Content
		if n.Kind != yaml.SequenceNode {
			items = []*yaml.Node{n} // a single value is a list of one
		}
		to.Set(reflect.MakeSlice(to.Type(), len(items), len(items)))
		for i, item := range items {
			at := fmt.Sprintf("%s[%d]", key, i)
			r.lines[at] = item.Line
			r.read(item, at, to.Index(i))
		}
	default:
		r.report(key, decodeScalar(n, to))
	}
}

func join(key, name string) string { return strings.TrimPrefix(key+"."+name, ".") }

// mapping returns the entries of n and records the lines of their keys.
func (r *reader) mapping(n *yaml.Node, key string) (entries map[string]yaml.Node) {
	if n.Kind != yaml.MappingNode {
		r.report(key, errors.New("expected a mapping of names to values"))
		return nil
	}
	for pair := range slices.Chunk(n.Content, 2) {
		r.lines[join(key, pair[0].Value)] = pair[0].Line
		if pair[0].Tag == "!!null" {
			pair[0].Tag = "!!str" // a notifier or cluster may be named null
		}
	}
	err := n.Decode(&entries)
	if list, ok := errors.AsType[*yaml.TypeError](err); ok {
		err = errors.New(strings.Join(list.Errors, "; "))
	}
	r.report(key, err)
	return entries
}

func decodeScalar(n *yaml.Node, to reflect.Value) (err error) {
	if n.Kind != yaml.ScalarNode {
		return errors.New("expected a single value")
	}
	switch p := to.Addr().Interface().(type) {
	case *string:
		*p = n.Value
	case *time.Duration:
		*p, err = units.ParseDuration(n.Value)
	case *bool:
		*p, err = units.ParseBool(n.Value)
	case *float64:
		if *p, err = strconv.ParseFloat(n.Value, 64); err != nil {
			return fmt.Errorf("invalid number %q", n.Value)
		}
	default:
		i, err := strconv.ParseInt(n.Value, 10, 64)
		if err != nil {
			return fmt.Errorf("invalid integer %q", n.Value)
		}
		to.SetInt(i)
	}
	if to.CanInt() && to.Int() < 0 {
		to.SetZero()
		return fmt.Errorf("invalid value %q: must not be negative", n.Value)
	}
	return err
}
