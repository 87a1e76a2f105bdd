package kafka

import (
	"bytes"
	"errors"
	"math"
	"reflect"
	"sync"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// extent predicts the memory of a decoded request. kmsg allocates every list at its declared length,
// up to a hundred times the encoded size, so a large request is measured before it is decoded.
type extent struct {
	// entries counts list entries and tagged fields. Handlers look up a topic's name once per
	// partition, so entries under an overlong name count several times.
	entries int
	text    int // bytes of strings, which decoding copies
	opaque  int // bytes of byte slices, which alias the body
}

// errLongString rejects a string that no response could repeat. Kafka rejects it too, but kmsg does not.
var errLongString = errors.New("a string is longer than 32767 bytes")

// measure returns the extent of an encoded request in constant memory. It stops beyond maxEntries.
func measure(req kmsg.Request, body []byte) (extent, error) {
	m := measurer{r: prefixReader{kbin.Reader{Src: body}, req.IsFlexible()}}
	m.walk(layoutOf(req))
	if m.longestText > math.MaxInt16 {
		return m.extent, errLongString
	}
	return m.extent, m.r.Complete()
}

type measurer struct {
	extent
	r           prefixReader
	longestText int
}

// walk skips one value and returns its length if it is a string.
func (m *measurer) walk(l *layout) (text int) {
	switch l.kind {
	case fixedValue:
		m.r.Span(l.width)
	case stringValue:
		text = len(m.r.Span(m.r.length(2)))
		m.text += text
		m.longestText = max(m.longestText, text)
	case bytesValue:
		m.opaque += len(m.r.Span(m.r.length(4)))
	case listValue:
		n := m.r.length(4)
		for m.entries += n; n > 0 && m.r.Ok() && m.entries <= maxEntries; n-- {
			m.walk(l.parts[0])
		}
	case nullableValue:
		if m.r.Int8() != -1 {
			m.walk(l.parts[0])
		}
	case structValue:
		before, names := m.entries, 0
		for _, field := range l.parts {
			if names += m.walk(field); m.entries > maxEntries {
				return 0
			}
		}
		if m.r.flexible {
			for n := m.r.Uvarint(); n > 0 && m.r.Ok() && m.entries <= maxEntries; n-- {
				m.r.Uvarint()
				value := m.r.Span(int(m.r.Uvarint()))
				m.entries++
				m.text += len(value)
				if l.taggedList { // each byte could be an entry
					m.entries += len(value)
				}
			}
		}
		m.entries += (m.entries - before) * (names / freeFieldBytes)
	}
	return text
}

// layout is the encoding of a value in one version of a request.
type layout struct {
	kind       valueKind
	width      int       // of a fixedValue, in bytes
	parts      []*layout // the untagged fields of a structValue, or the content of a listValue or nullableValue
	taggedList bool      // a tagged field of the structValue may contain a list
}

type valueKind uint8

const (
	fixedValue valueKind = iota
	stringValue
	bytesValue
	listValue
	structValue
	nullableValue // a struct after a byte that is -1 for null
)

var layouts sync.Map // request key and version as an int32 -> *layout

// layoutOf derives the layout from kmsg's encoder, because kmsg exports no schema and a copy of it
// would have to follow every new version.
func layoutOf(req kmsg.Request) *layout {
	id := int32(req.Key())<<16 | int32(req.GetVersion())
	if l, ok := layouts.Load(id); ok {
		return l.(*layout)
	}
	sample := kmsg.RequestForKey(req.Key())
	sample.SetVersion(req.GetVersion())
	l := probeStruct(sample, reflect.ValueOf(sample).Elem())
	layouts.Store(id, l)
	return l
}

func probeStruct(sample kmsg.Request, v reflect.Value) *layout {
	l := &layout{kind: structValue}
	for field, value := range v.Fields() {
		if field.Name == "UnknownTags" || field.Name == "Version" && v.Addr().Interface() == any(sample) {
			continue
		}
		part, taggedList := probe(sample, value)
		if l.taggedList = l.taggedList || taggedList; part != nil {
			l.parts = append(l.parts, part)
		}
	}
	return l
}

// probe changes v, a part of sample that has its default value, and observes the encoding. A field
// that the version lacks changes nothing, and a tagged field also adds its tag. Both have no layout.
func probe(sample kmsg.Request, v reflect.Value) (_ *layout, taggedList bool) {
	original := reflect.ValueOf(v.Interface())
	defer v.Set(original)
	before := sample.AppendTo(nil)
	growth := func() int { return len(sample.AppendTo(nil)) - len(before) }

	l := &layout{kind: fixedValue, width: int(v.Type().Size())}
	switch p := v.Addr().Interface().(type) {
	case *string:
		*p, l.kind = *p+"x", stringValue
	case **string:
		*p, l.kind = new("x"), stringValue
	case *[]byte:
		*p, l.kind = []byte{1}, bytesValue
	case *[16]byte:
		p[0]++
	case *bool:
		*p = !*p
	case *float64:
		*p++
	default:
		switch {
		case v.CanInt():
			v.SetInt(v.Int() ^ 1)
		case v.CanUint():
			v.SetUint(v.Uint() ^ 1)
		case v.Kind() == reflect.Slice:
			setEntries(v, 2)
			two := growth()
			setEntries(v, 1)
			if one := growth(); one == 0 || two != 2*one {
				return nil, one != 0
			}
			if entry := v.Index(0); entry.Kind() == reflect.Struct {
				return &layout{kind: listValue, parts: []*layout{probeStruct(sample, entry)}}, false
			}
			entry, _ := probe(sample, v.Index(0))
			return &layout{kind: listValue, parts: []*layout{entry}}, false
		case v.Kind() == reflect.Pointer:
			v.Set(reflect.New(v.Type().Elem()))
			return &layout{kind: nullableValue, parts: []*layout{probeStruct(sample, v.Elem())}}, false
		default: // in requests, any other struct outside a list is always tagged
			return nil, true
		}
	}
	if l.kind == fixedValue && growth() == 0 && !bytes.Equal(before, sample.AppendTo(nil)) || l.kind != fixedValue && growth() == 1 {
		return l, false
	}
	return nil, false
}

// setEntries gives a list n entries with default values.
func setEntries(list reflect.Value, n int) {
	list.Set(reflect.MakeSlice(list.Type(), n, n))
	for i := range n {
		if entry, ok := list.Index(i).Addr().Interface().(interface{ Default() }); ok {
			entry.Default()
		}
	}
}
