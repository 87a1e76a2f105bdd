package kafka

import (
	"errors"
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// fill gives every list three entries, and every other field a value that is not its default.
func fill(v reflect.Value) {
	switch {
	case !v.CanSet():
	case v.CanInt():
		v.SetInt(77)
	case v.Kind() == reflect.String:
		v.SetString("name")
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem())
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 3, 3))
		for i := range 3 {
			fill(v.Index(i))
		}
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			fill(field)
		}
	}
}

func decodedEntries(v reflect.Value) (n int) {
	switch {
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8:
		for i := range v.Len() {
			n += 1 + decodedEntries(v.Index(i))
		}
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			n += decodedEntries(field)
		}
	}
	return n
}

func TestLayoutsMatchEverySupportedRequest(t *testing.T) {
	for key, api := range newAPITable(&Config{}) {
		for version := api.min; version <= api.max; version++ {
			req, decoded := kmsg.RequestForKey(key), kmsg.RequestForKey(key)
			fill(reflect.ValueOf(req).Elem())
			req.SetVersion(version)
			decoded.SetVersion(version)
			body := req.AppendTo(nil)
			if err := decoded.ReadFrom(body); err != nil {
				t.Fatal(err)
			}
			m := measurer{r: prefixReader{kbin.Reader{Src: body}, req.IsFlexible()}}
			m.walk(layoutOf(req))
			want := decodedEntries(reflect.ValueOf(decoded).Elem())
			if !m.r.Ok() || len(m.r.Src) > 0 || m.entries < want || m.entries > want && !req.IsFlexible() {
				t.Errorf("%s v%d: ok is %t with %d bytes left and %d entries, want %d", kmsg.NameForKey(key), version, m.r.Ok(), len(m.r.Src), m.entries, want)
			}
		}
	}
}

// FuzzMeasure checks that a request never decodes to more entries than it was charged for.
func FuzzMeasure(f *testing.F) {
	apis := newAPITable(&Config{})
	for key, api := range apis {
		req := kmsg.RequestForKey(key)
		fill(reflect.ValueOf(req).Elem())
		req.SetVersion(api.max)
		f.Add(key, api.max, req.AppendTo(nil))
	}
	f.Fuzz(func(t *testing.T, key, version int16, body []byte) {
		if api, ok := apis[key]; !ok || version < api.min || version > api.max {
			return
		}
		req := kmsg.RequestForKey(key)
		req.SetVersion(version)
		if size, err := measure(req, body); err == nil && size.entries <= maxEntries {
			_ = req.ReadFrom(body) // it allocates even if it fails
			if got := decodedEntries(reflect.ValueOf(req).Elem()); got > size.entries {
				t.Errorf("%d entries were decoded, but %d measured", got, size.entries)
			}
		}
	})
}

func TestRequestWithAnOverlongStringIsRejected(t *testing.T) {
	for length, want := range map[int]error{32_767: nil, 32_768: errLongString} {
		body := kbin.AppendCompactBytes(nil, make([]byte, length)) // encoded like a string
		body = append(body, 0, noTags)                             // after the coordinator's key comes its type
		if _, err := measure(&kmsg.FindCoordinatorRequest{Version: 3}, body); !errors.Is(err, want) {
			t.Errorf("%d bytes: got %v, want %v", length, err, want)
		}
	}
}
