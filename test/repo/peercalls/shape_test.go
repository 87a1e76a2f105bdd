package peercalls

import (
	"cmp"
	"fmt"
	"go/types"
	"reflect"
	"slices"
	"strings"
)

// shape describes how package call encodes a body of type t.
func shape(t types.Type) string {
	if p, ok := types.Unalias(t).(*types.Pointer); ok {
		if t = p.Elem(); describe(t, "", nil) == "{}" {
			return "null"
		}
	}
	return describe(t, "", nil)
}

// leaves are the types whose encoding does not follow from their structure.
var leaves = map[string]string{
	internal + "interbroker/call.None": "empty", internal + "interbroker/call.Raw": "raw",
	"encoding/json/jsontext.Value": "json", "github.com/google/uuid.UUID": "uuid", "time.Time": "time",
}

// describe follows the rules of encoding/json. outer holds the enclosing types, to end a recursion.
func describe(t types.Type, indent string, outer []types.Type) string {
	t = types.Unalias(t)
	if leaf, ok := leaves[t.String()]; ok {
		return leaf
	}
	if slices.Contains(outer, t) {
		return "recursive"
	}
	outer = append(outer, t)
	prefix := ""
	for _, method := range []string{"MarshalJSON", "MarshalText"} {
		if m, _, _ := types.LookupFieldOrMethod(t, true, nil, method); m != nil {
			prefix = method + " of "
		}
	}
	switch u := t.Underlying().(type) {
	case *types.Pointer:
		return describe(u.Elem(), indent, outer)
	case *types.Basic:
		return prefix + types.Typ[u.Kind()].Name()
	case *types.Slice:
		if types.Identical(u.Elem(), types.Typ[types.Byte]) {
			return prefix + "base64"
		}
		return prefix + "[]" + describe(u.Elem(), indent, outer)
	case *types.Array:
		return fmt.Sprintf("%s[%d]%s", prefix, u.Len(), describe(u.Elem(), indent, outer))
	case *types.Map:
		return fmt.Sprintf("%smap[%s]%s", prefix, describe(u.Key(), indent, outer), describe(u.Elem(), indent, outer))
	case *types.Struct:
		if lines := fields(u, indent+"  ", outer); lines != "" {
			return prefix + "{\n" + lines + indent + "}"
		}
		return prefix + "{}"
	}
	return prefix + "any"
}

// fields returns a line for each encoded field. A question mark means that it may be null.
func fields(s *types.Struct, indent string, outer []types.Type) (lines string) {
	for i := range s.NumFields() {
		f, tag := s.Field(i), reflect.StructTag(s.Tag(i)).Get("json")
		name, options, _ := strings.Cut(tag, ",")
		t, nullable := f.Type(), ""
		if p, ok := t.Underlying().(*types.Pointer); ok {
			t, nullable = p.Elem(), "?"
		}
		if embedded, ok := t.Underlying().(*types.Struct); ok && f.Embedded() && name == "" {
			lines += fields(embedded, indent, outer)
		} else if tag != "-" && (f.Exported() || ok && f.Embedded()) {
			name = strings.TrimSuffix(cmp.Or(name, f.Name())+","+options, ",")
			lines += fmt.Sprintf("%s%s: %s%s\n", indent, name, nullable, describe(t, indent, outer))
		}
	}
	return lines
}

// gobNames lists the Go names of the fields of t, by which encoding/gob matches them.
func gobNames(t types.Type) string {
	switch u := t.Underlying().(type) {
	case interface{ Elem() types.Type }:
		return gobNames(u.Elem())
	case *types.Struct:
		var names []string
		for f := range u.Fields() {
			if f.Exported() {
				names = append(names, f.Name()+gobNames(f.Type()))
			}
		}
		if len(names) > 0 {
			return "{" + strings.Join(names, " ") + "}"
		}
	}
	return ""
}
