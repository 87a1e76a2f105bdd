package sqs

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"maps"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

const (
	// maxParameters bounds the memory of a parsed form. The largest valid one has about 400.
	maxParameters = 1000
	// maxNameParts allows for SendMessageBatchRequestEntry.1.MessageAttribute.1.Value.StringListValue.1.
	maxNameParts = 8
)

// parameter is a node in the tree that the dotted names of a form describe.
type parameter struct {
	name     string // the whole name, such as Attribute.1.Value
	value    string
	children map[string]*parameter
}

// parseForm returns the root of the parameters in a URL's query and in a body.
func parseForm(query string, body []byte) (*parameter, error) {
	if strings.Count(query, "&")+bytes.Count(body, []byte("&")) >= maxParameters {
		return nil, invalidValue("The request has more than %d parameters.", maxParameters)
	}
	form, err := url.ParseQuery(query + "&" + string(body))
	if err != nil {
		return nil, errMalformedQuery.withMessage("The parameters are malformed: %v.", err)
	}
	root := new(parameter)
	for name, values := range form {
		switch {
		case len(slices.Compact(values)) > 1:
			return nil, errMalformedQuery.withMessage("Parameter %.200q has several values.", name)
		case !utf8.ValidString(values[0]):
			return nil, errMalformedQuery.withMessage("Parameter %.200q is not valid UTF-8.", name)
		case strings.Count(name, ".") >= maxNameParts:
			return nil, errMalformedQuery.withMessage("The name of parameter %.200q has more than %d parts.", name, maxNameParts)
		}
		root.add(name).value = values[0]
	}
	return root, nil
}

// add returns the descendant with a dotted name, and creates it if necessary.
func (p *parameter) add(name string) *parameter {
	start := 0
	for part := range strings.SplitSeq(name, ".") {
		if p.children == nil {
			p.children = map[string]*parameter{}
		}
		if p.children[part] == nil {
			p.children[part] = &parameter{name: name[:start+len(part)]}
		}
		p = p.children[part]
		start += len(part) + 1
	}
	return p
}

// get returns the value of a child, or "" if there is none.
func (p *parameter) get(name string) string {
	if child := p.children[name]; child != nil {
		return child.value
	}
	return ""
}

// decode stores p in v, which is a part of an operation's request. It ignores unknown members.
func (p *parameter) decode(operation string, v reflect.Value) error {
	switch target := v.Addr().Interface().(type) {
	case *string:
		*target = strings.Clone(p.value) // it may be kept, unlike the rest of the form
	case **int64:
		n, err := strconv.ParseInt(p.value, 10, 64)
		if err != nil {
			return invalidValue("Value %.100q for parameter %.200s is invalid. Reason: Must be an integer.", p.value, p.name)
		}
		*target = &n
	case *[]byte:
		decoded, err := base64.StdEncoding.DecodeString(p.value)
		if err != nil {
			return invalidValue("The value of parameter %.200s is invalid. Reason: Must be in base64.", p.name)
		}
		*target = decoded
	default:
		if v.Kind() == reflect.Struct {
			return p.decodeStruct(operation, v)
		}
		return p.decodeCollection(operation, v)
	}
	return nil
}

func (p *parameter) decodeStruct(operation string, v reflect.Value) error {
	for _, field := range reflect.VisibleFields(v.Type()) {
		if field.Anonymous || !field.IsExported() {
			continue
		}
		name := memberName(field)
		// Some SDKs name the elements after their collection, as in Tags.1.Key.
		child := cmp.Or(p.children[name], p.children[field.Name])
		if kind := field.Type.Kind(); kind == reflect.Slice || kind == reflect.Map {
			child = cmp.Or(p.children[elementName(operation, name)], child)
		}
		if child == nil {
			continue
		}
		err := child.decode(operation, v.FieldByIndex(field.Index))
		if err != nil {
			return err
		}
	}
	return nil
}

func (p *parameter) decodeCollection(operation string, v reflect.Value) error {
	elements, err := p.elements()
	if err != nil {
		return err
	}
	if v.Kind() == reflect.Map {
		return decodeMap(operation, elements, v)
	}
	v.Set(reflect.MakeSlice(v.Type(), len(elements), len(elements)))
	for i, element := range elements {
		err := element.decode(operation, v.Index(i))
		if err != nil {
			return err
		}
	}
	return nil
}

func decodeMap(operation string, entries []*parameter, v reflect.Value) error {
	v.Set(reflect.MakeMap(v.Type()))
	for _, entry := range entries {
		key := cmp.Or(entry.children["Name"], entry.children["Key"])
		if key == nil {
			return errMissingParameter.withMessage("Parameter %.200s must have a Name or a Key.", entry.name)
		}
		name := reflect.ValueOf(strings.Clone(key.value))
		if v.MapIndex(name).IsValid() {
			return invalidValue("Parameter %.200s repeats the name %.300q.", key.name, key.value)
		}
		value := reflect.New(v.Type().Elem()).Elem()
		given := cmp.Or(entry.children["Value"], new(parameter))
		err := given.decode(operation, value)
		if err != nil {
			return err
		}
		v.SetMapIndex(name, value)
	}
	return nil
}

// elements returns the elements of a collection in the order of their numbers. A single one needs no number.
func (p *parameter) elements() (list []*parameter, _ error) {
	if p.value == "" && len(p.children) == 0 { // SDKs send an empty list like this
		return nil, nil
	}
	numbered := map[uint64]*parameter{}
	for part, child := range p.children {
		n, err := strconv.ParseUint(part, 10, 32)
		if err == nil {
			numbered[n] = child
		}
	}
	if len(numbered) == 0 {
		return []*parameter{p}, nil
	}
	if len(numbered) < len(p.children) || p.value != "" {
		return nil, errMalformedQuery.withMessage("Each element of parameter %.200s must have its own number.", p.name)
	}
	for _, n := range slices.Sorted(maps.Keys(numbered)) {
		list = append(list, numbered[n])
	}
	return list, nil
}
