package schema

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
)

// protoDecoder writes Protobuf's JSON mapping. It replaces protojson, which quotes 64-bit integers
// and has no size limit. Fields have their names from the .proto file, and those without presence
// appear even with their zero value.
type protoDecoder struct {
	types  *dynamicpb.Types
	out    []byte
	end    int // the limit of len(out)
	values int // remaining of MaxValues
	err    error
}

func (p *protoSchema) decode(dst []byte, f Frame, end int) ([]byte, error) {
	var descriptor protoreflect.MessageDescriptor
	var err error
	if f.indexes != nil {
		descriptor, _, err = p.readMessageIndexes(f.indexes)
	} else {
		descriptor, f.payload, err = p.readMessageIndexes(f.payload)
	}
	if err != nil {
		return nil, err
	}
	d := protoDecoder{types: p.types, out: dst, end: end, values: MaxValues}
	d.message(d.unmarshal(descriptor, f.payload, 0), 0)
	return d.out, d.err
}

func (p *protoSchema) readMessageIndexes(payload []byte) (message protoreflect.MessageDescriptor, rest []byte, _ error) {
	errIndexes := errors.New("the message indexes name no message of the schema")
	count, n := binary.Varint(payload)
	if n <= 0 || count < 0 {
		return nil, nil, errIndexes
	}
	if count > 0 {
		payload = payload[n:] // otherwise the zero is read again, as the only index
	}
	messages := p.file.Messages()
	for range max(count, 1) {
		index, n := binary.Varint(payload)
		if n <= 0 || index < 0 || index >= int64(messages.Len()) || messages.Get(int(index)).IsMapEntry() {
			return nil, nil, errIndexes
		}
		message, payload = messages.Get(int(index)), payload[n:]
		messages = message.Messages()
	}
	return message, payload, nil
}

func (d *protoDecoder) fail(err error) {
	d.err = cmp.Or(d.err, err)
}

func (d *protoDecoder) unmarshal(descriptor protoreflect.MessageDescriptor, data []byte, depth int) protoreflect.Message {
	message := dynamicpb.NewMessage(descriptor)
	if d.count(descriptor, data, depth); d.err == nil {
		if err := (proto.UnmarshalOptions{Resolver: d.types, DiscardUnknown: true}).Unmarshal(data, message); err != nil {
			d.fail(errors.New(strings.TrimLeft(strings.TrimPrefix(err.Error(), "proto:"), " \u00a0")))
		}
	}
	return message
}

// count charges the values of an encoded message before they are allocated: two bytes of input can
// become a message of hundreds.
func (d *protoDecoder) count(descriptor protoreflect.MessageDescriptor, data []byte, depth int) {
	if depth >= MaxRecordDepth {
		d.fail(tooDeep(MaxRecordDepth))
	}
	for len(data) > 0 && d.err == nil {
		number, wireType, n := protowire.ConsumeField(data)
		if n < 0 {
			d.fail(errors.New("invalid Protobuf encoding"))
			return
		}
		_, _, tag := protowire.ConsumeTag(data)
		value := data[tag:n]
		data = data[n:]
		field := descriptor.Fields().ByNumber(number)
		if field == nil {
			extension, err := d.types.FindExtensionByNumber(descriptor.FullName(), number)
			if err != nil {
				continue
			}
			field = extension.TypeDescriptor()
		}
		switch wireType {
		case protowire.BytesType:
			value, _ = protowire.ConsumeBytes(value)
		case protowire.StartGroupType:
			value, _ = protowire.ConsumeGroup(number, value)
		default:
			value = nil
		}
		if field.Message() != nil {
			d.count(field.Message(), value, depth+1)
		} else {
			d.values -= packedCount(field.Kind(), value)
		}
		if d.values--; d.values < 0 {
			d.fail(errTooManyValues)
		}
	}
}

// packedCount returns the number of elements in a packed field.
func packedCount(kind protoreflect.Kind, data []byte) (count int) {
	switch wireClass(kind) {
	case protoreflect.BytesKind:
		return 0
	case protoreflect.Fixed32Kind, protoreflect.FloatKind:
		return len(data) / 4
	case protoreflect.Fixed64Kind, protoreflect.DoubleKind:
		return len(data) / 8
	}
	for _, b := range data {
		if b < 0x80 { // the last byte of a varint
			count++
		}
	}
	return count
}

// open starts an object or an array, and reports whether decoding continues.
func (d *protoDecoder) open(bracket byte, depth int) bool {
	if depth >= MaxRecordDepth {
		d.fail(tooDeep(MaxRecordDepth))
	}
	d.out = append(d.out, bracket)
	return d.err == nil
}

func (d *protoDecoder) name(name string) {
	d.out = appendSeparator(d.out)
	d.text(name)
	d.out = append(d.out, ':')
}

// fieldName writes a name that protojson resolves to f. It tries JSON names first, and one of those
// can equal the name of another field.
func (d *protoDecoder) fieldName(fields protoreflect.FieldDescriptors, f protoreflect.FieldDescriptor) {
	switch other := fields.ByJSONName(f.TextName()); {
	case other == nil || other.Number() == f.Number():
		d.name(f.TextName())
	case fields.ByJSONName(f.JSONName()).Number() == f.Number():
		d.name(f.JSONName())
	default:
		d.fail(fmt.Errorf("field %s has no JSON name that distinguishes it from %s", f.FullName(), other.Name()))
	}
}

func (d *protoDecoder) text(s string) {
	if !utf8.ValidString(s) {
		d.fail(errInvalidUTF8)
	}
	d.out = appendString(d.out, s)
}

// specialForm returns the name of a well-known type that is not written as an object of its fields.
func specialForm(descriptor protoreflect.MessageDescriptor) protoreflect.Name {
	if descriptor.FullName().Parent() == "google.protobuf" {
		switch name := descriptor.Name(); name {
		case "Any", "Timestamp", "Duration", "FieldMask", "Struct", "ListValue", "Value", "BoolValue", "BytesValue",
			"StringValue", "DoubleValue", "FloatValue", "Int32Value", "Int64Value", "UInt32Value", "UInt64Value":
			return name
		}
	}
	return ""
}

func (d *protoDecoder) message(m protoreflect.Message, depth int) {
	if d.err != nil {
		return
	}
	fields := m.Descriptor().Fields()
	switch specialForm(m.Descriptor()) {
	case "":
		if d.open('{', depth) {
			d.fields(m, depth)
			d.out = append(d.out, '}')
		}
	case "Any":
		d.any(m.Get(fields.ByNumber(1)).String(), m.Get(fields.ByNumber(2)).Bytes(), depth)
	case "Timestamp", "Duration", "FieldMask":
		text, err := protojson.Marshal(m.Interface())
		if err != nil {
			d.fail(fmt.Errorf("invalid %s", m.Descriptor().FullName()))
		}
		d.out = append(d.out, text...)
	case "Value":
		// The JSON of the rejected values would be read as a null_value and a string_value.
		kind, number := m.WhichOneof(m.Descriptor().Oneofs().Get(0)), m.Get(fields.ByNumber(2)).Float()
		switch {
		case kind == nil:
			d.fail(errors.New("a google.protobuf.Value has no kind"))
		case math.IsNaN(number) || math.IsInf(number, 0):
			d.fail(fmt.Errorf("a google.protobuf.Value holds %v, which is not a JSON number", number))
		default:
			d.field(kind, m.Get(kind), depth)
		}
	default: // the type stands for its only field
		d.field(fields.Get(0), m.Get(fields.Get(0)), depth)
	}
}

func (d *protoDecoder) fields(m protoreflect.Message, depth int) {
	fields := m.Descriptor().Fields()
	for i := 0; i < fields.Len() && d.err == nil; i++ {
		if f := fields.Get(i); !f.HasPresence() || m.Has(f) {
			d.fieldName(fields, f)
			d.field(f, m.Get(f), depth+1)
		}
	}
	if m.Descriptor().ExtensionRanges().Len() == 0 {
		return
	}
	var extensions []protoreflect.FieldDescriptor
	for f := range m.Range {
		if f.IsExtension() {
			extensions = append(extensions, f)
		}
	}
	slices.SortFunc(extensions, func(a, b protoreflect.FieldDescriptor) int { return cmp.Compare(a.Number(), b.Number()) })
	for _, f := range extensions {
		d.name(f.TextName())
		d.field(f, m.Get(f), depth+1)
	}
}

func (d *protoDecoder) any(typeURL string, data []byte, depth int) {
	if d.open('{', depth) && (typeURL != "" || len(data) > 0) {
		t, err := d.types.FindMessageByURL(typeURL)
		if err != nil {
			d.fail(fmt.Errorf("an Any holds %q, which the schema neither declares nor imports", abbreviate(typeURL, 100)))
			return
		}
		d.name("@type")
		d.text(typeURL)
		d.values -= len(data) / 256 // each level of Any copies its content
		if m := d.unmarshal(t.Descriptor(), data, depth); specialForm(t.Descriptor()) == "" {
			d.fields(m, depth)
		} else {
			d.name("value")
			d.message(m, depth+1)
		}
	}
	d.out = append(d.out, '}')
}

func (d *protoDecoder) field(f protoreflect.FieldDescriptor, v protoreflect.Value, depth int) {
	if len(d.out) > d.end {
		d.fail(ErrTooLarge)
	}
	switch {
	case f.IsList():
		d.open('[', depth)
		for i := 0; i < v.List().Len() && d.err == nil; i++ {
			d.out = appendSeparator(d.out)
			d.single(f, v.List().Get(i), depth+1)
		}
		d.out = append(d.out, ']')
	case f.IsMap():
		d.open('{', depth)
		var keys []protoreflect.MapKey
		for key := range v.Map().Range {
			keys = append(keys, key)
		}
		slices.SortFunc(keys, func(a, b protoreflect.MapKey) int { return strings.Compare(a.String(), b.String()) })
		for i := 0; i < len(keys) && d.err == nil; i++ {
			d.name(keys[i].String())
			d.single(f.MapValue(), v.Map().Get(keys[i]), depth+1)
		}
		d.out = append(d.out, '}')
	default:
		d.single(f, v, depth)
	}
}

func (d *protoDecoder) single(f protoreflect.FieldDescriptor, v protoreflect.Value, depth int) {
	if len(d.out) > d.end {
		d.fail(ErrTooLarge)
		return
	}
	switch v := v.Interface().(type) {
	case protoreflect.Message:
		d.message(v, depth)
	case protoreflect.EnumNumber:
		if f.Enum().FullName() == "google.protobuf.NullValue" {
			d.out = append(d.out, "null"...)
		} else if symbol := f.Enum().Values().ByNumber(v); symbol != nil {
			d.text(string(symbol.Name()))
		} else {
			d.out = strconv.AppendInt(d.out, int64(v), 10)
		}
	case string:
		d.text(v)
	case []byte:
		d.out = append(base64.StdEncoding.AppendEncode(append(d.out, '"'), v), '"')
	case float32:
		d.out = appendFloat(d.out, float64(v), 32)
	case float64:
		d.out = appendFloat(d.out, v, 64)
	default: // integers and booleans
		d.out = fmt.Append(d.out, v)
	}
}
