package schema

import (
	"fmt"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// protoIncompatibilities applies the rules of Confluent's registry. Messages correspond by name and
// fields by number. Imported messages are compared where a field uses them.
func protoIncompatibilities(reader, writer protoreflect.FileDescriptor) []string {
	if reader.Package() != writer.Package() {
		return []string{fmt.Sprintf("the reader's package is %q, but the writer's is %q", reader.Package(), writer.Package())}
	}
	c := protoComparison{compared: map[protoreflect.FullName]bool{}}
	c.declarations(reader.Messages(), writer.Messages())
	return c.reasons
}

type protoComparison struct {
	compared map[protoreflect.FullName]bool
	reasons  []string
}

func (c *protoComparison) reject(d protoreflect.Descriptor, format string, args ...any) {
	if len(c.reasons) < maxReasons {
		c.reasons = append(c.reasons, string(d.FullName())+": "+fmt.Sprintf(format, args...))
	}
}

// declarations requires each of the writer's messages, because any of them can be a record's type.
func (c *protoComparison) declarations(reader, writer protoreflect.MessageDescriptors) {
	for i := range writer.Len() {
		w := writer.Get(i)
		if w.IsMapEntry() {
			continue
		}
		r := reader.ByName(w.Name())
		if r == nil {
			c.reject(w, "the reader does not have this message")
			continue
		}
		c.message(r, w)
		c.declarations(r.Messages(), w.Messages())
	}
}

func (c *protoComparison) message(reader, writer protoreflect.MessageDescriptor) {
	if c.compared[writer.FullName()] {
		return
	}
	c.compared[writer.FullName()] = true
	for i := range writer.Fields().Len() {
		w := writer.Fields().Get(i)
		switch r := reader.Fields().ByNumber(w.Number()); {
		case r != nil:
			c.field(r, w)
		case w.Cardinality() == protoreflect.Required:
			c.reject(w, "the reader does not have required field %d", w.Number())
		case declaredOneof(w) != nil && reader.Oneofs().ByName(w.ContainingOneof().Name()) != nil:
			c.reject(w, "the reader's oneof %s does not have field %d", w.ContainingOneof().Name(), w.Number())
		}
	}
	for i := range reader.Fields().Len() {
		r := reader.Fields().Get(i)
		w := writer.Fields().ByNumber(r.Number())
		if r.Cardinality() == protoreflect.Required && (w == nil || w.Cardinality() != protoreflect.Required) {
			c.reject(r, "the reader requires field %d, but the writer does not", r.Number())
		}
	}
	for i := range reader.Oneofs().Len() {
		c.oneof(reader.Oneofs().Get(i), writer)
	}
}

// oneof rejects a oneof of which the writer can set two fields, because the reader would drop one.
func (c *protoComparison) oneof(reader protoreflect.OneofDescriptor, writer protoreflect.MessageDescriptor) {
	var first protoreflect.FieldDescriptor
	for i := range reader.Fields().Len() {
		switch w := writer.Fields().ByNumber(reader.Fields().Get(i).Number()); {
		case w == nil:
		case first == nil:
			first = w
		case declaredOneof(w) == nil || declaredOneof(w) != declaredOneof(first):
			c.reject(reader, "the writer can set both %s and %s, but the reader has them in a oneof", first.Name(), w.Name())
			return
		}
	}
}

// declaredOneof returns the field's oneof, except the one that represents proto3's optional.
func declaredOneof(f protoreflect.FieldDescriptor) protoreflect.OneofDescriptor {
	if o := f.ContainingOneof(); o != nil && !o.IsSynthetic() {
		return o
	}
	return nil
}

func (c *protoComparison) field(r, w protoreflect.FieldDescriptor) {
	switch {
	case r.IsMap() && w.IsMap():
		c.field(r.MapKey(), w.MapKey())
		c.field(r.MapValue(), w.MapValue())
	case wireClass(r.Kind()) != wireClass(w.Kind()),
		r.Message() != nil && r.Message().FullName() != w.Message().FullName():
		c.reject(r, "field %d is %s for the reader, but %s for the writer", r.Number(), protoTypeName(r), protoTypeName(w))
	case r.Message() != nil:
		c.message(r.Message(), w.Message())
	case r.IsList() != w.IsList() && wireClass(r.Kind()) != protoreflect.BytesKind:
		c.reject(r, "numeric field %d is repeated in only one of the schemas", r.Number())
	}
}

// wireClass returns one kind for all those that the Protobuf language guide calls interchangeable.
func wireClass(k protoreflect.Kind) protoreflect.Kind {
	switch k {
	case protoreflect.Int32Kind, protoreflect.Uint32Kind, protoreflect.Uint64Kind, protoreflect.BoolKind, protoreflect.EnumKind:
		return protoreflect.Int64Kind
	case protoreflect.Sint32Kind:
		return protoreflect.Sint64Kind
	case protoreflect.Sfixed32Kind:
		return protoreflect.Fixed32Kind
	case protoreflect.Sfixed64Kind:
		return protoreflect.Fixed64Kind
	case protoreflect.StringKind:
		return protoreflect.BytesKind
	}
	return k
}

func protoTypeName(f protoreflect.FieldDescriptor) string {
	switch {
	case f.IsMap():
		return "a map"
	case f.Message() != nil:
		return string(f.Message().FullName())
	case f.Enum() != nil:
		return string(f.Enum().FullName())
	}
	return f.Kind().String()
}
