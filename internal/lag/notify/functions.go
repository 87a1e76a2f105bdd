package notify

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"text/template"
	"time"
)

var functions = template.FuncMap{
	// Burrow's functions. text/template turns the panic of a division by zero into an error.
	"add":             arithmetic(func(a, b int64) int64 { return a + b }),
	"minus":           arithmetic(func(a, b int64) int64 { return a - b }),
	"multiply":        arithmetic(func(a, b int64) int64 { return a * b }),
	"divide":          arithmetic(func(a, b int64) int64 { return a / b }),
	"jsonencoder":     encodeJSON,
	"topicsbystatus":  topicsByStatus,
	"partitioncounts": partitionCounts,
	"maxlag":          func(p *partitionData) int64 { return cmp.Or(p, &partitionData{}).CurrentLag },
	"formattimestamp": func(ms any, layout string) (string, error) {
		n, err := number(ms)
		return time.UnixMilli(int64(n)).Format(layout), err
	},

	// Built-in functions that must be aware of marks; see escape.go.
	"html":     escapeHTML,
	"js":       func(args ...any) string { return template.JSEscapeString(plainText(args...)) },
	"urlquery": func(args ...any) string { return url.QueryEscape(plainText(args...)) },
	"printf":   printf,

	// Built-in functions that existing templates need to be lenient: integers compare with floats,
	// and a missing value is not an error that would suppress the alert.
	"eq":    equalsAny,
	"ne":    func(a, b any) bool { return !equalsAny(a, b) },
	"lt":    ordered(func(c int) bool { return c < 0 }),
	"le":    ordered(func(c int) bool { return c <= 0 }),
	"gt":    ordered(func(c int) bool { return c > 0 }),
	"ge":    ordered(func(c int) bool { return c >= 0 }),
	"len":   length,
	"index": index,
}

func plainText(args ...any) string { return marked(fmt.Sprint(args...)).plain() }

func isString(v any) bool { return reflect.ValueOf(v).Kind() == reflect.String }

func number(v any) (float64, error) {
	if r := reflect.ValueOf(v); r.CanInt() || r.CanUint() || r.CanFloat() {
		return r.Convert(reflect.TypeFor[float64]()).Float(), nil
	}
	return 0, fmt.Errorf("expected a number, got %T", v)
}

func arithmetic(op func(a, b int64) int64) func(a, b any) (int64, error) {
	return func(a, b any) (int64, error) {
		x, errA := integer(a)
		y, errB := integer(b)
		if err := cmp.Or(errA, errB); err != nil {
			return 0, err
		}
		return op(x, y), nil
	}
}

// integer truncates floats, and keeps all 64 bits of integers such as .Start.UnixNano.
func integer(v any) (int64, error) {
	if r := reflect.ValueOf(v); r.CanInt() {
		return r.Int(), nil
	}
	n, err := number(v)
	return int64(n), err
}

func compare(a, b any) (int, error) {
	if isString(a) && isString(b) {
		return cmp.Compare(plainText(a), plainText(b)), nil
	}
	x, errA := number(a)
	y, errB := number(b)
	return cmp.Compare(x, y), cmp.Or(errA, errB)
}

func ordered(holds func(int) bool) func(a, b any) (bool, error) {
	return func(a, b any) (bool, error) {
		c, err := compare(a, b)
		return holds(c), err
	}
}

// equalsAny is eq. An enumeration, such as a status, equals both its number and its name.
func equalsAny(a, first any, more ...any) bool {
	hasName := func(v, name any) bool {
		s, ok := v.(fmt.Stringer)
		return ok && s.String() == name
	}
	return slices.ContainsFunc(append(more, first), func(b any) bool {
		if c, err := compare(a, b); err == nil {
			return c == 0
		}
		return hasName(a, b) || hasName(b, a) || reflect.DeepEqual(a, b)
	})
}

func length(v any) int {
	switch {
	case v == nil:
		return 0
	case isString(v):
		return len(plainText(v))
	}
	return reflect.ValueOf(v).Len()
}

// index differs from the built-in function in returning no value for an index out of range.
func index(item any, keys ...any) (reflect.Value, error) {
	v := reflect.ValueOf(item)
	for _, key := range keys {
		switch v.Kind() {
		case reflect.Invalid:
		case reflect.Map:
			zero := reflect.Zero(v.Type().Elem())
			if v = v.MapIndex(reflect.ValueOf(plainText(key))); !v.IsValid() {
				v = zero
			}
		case reflect.Slice, reflect.String:
			i, err := integer(key)
			if err != nil || i < 0 || i >= int64(v.Len()) {
				return reflect.Value{}, err
			}
			v = v.Index(int(i))
		default:
			return v, errors.New("expected a list, map or string")
		}
	}
	return v, nil
}

func printf(format any, args ...any) string {
	for i, arg := range args {
		if s, ok := arg.(string); ok {
			args[i] = marked(s)
		}
	}
	return fmt.Sprintf(fmt.Sprint(format), args...)
}

func encodeJSON(v any) (string, error) {
	if s, ok := v.(string); ok {
		v = marked(s).plain()
	}
	b, err := json.Marshal(v)
	return string(b), err
}

func topicsByStatus(partitions []*partitionData) map[string][]untrusted {
	topics := map[string][]untrusted{}
	for _, p := range partitions {
		if status := p.Status.String(); !slices.Contains(topics[status], p.Topic) {
			topics[status] = append(topics[status], p.Topic)
		}
	}
	return topics
}

func partitionCounts(partitions []*partitionData) map[string]int {
	counts := map[string]int{"warn": 0, "stop": 0, "stall": 0, "rewind": 0, "unknown": 0}
	for _, p := range partitions {
		counts[strings.ToLower(p.Status.String())]++
	}
	return counts
}
