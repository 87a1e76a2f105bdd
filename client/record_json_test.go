package client

import (
	"encoding/json"
	"reflect"
	"testing"
)

func TestWrappedBytesAreUnwrapped(t *testing.T) {
	for text, want := range map[string][]byte{
		`null`:                   nil,
		`""`:                     {},
		`"{\"a\":\"\u00e9\n\"}"`: []byte("{\"a\":\"é\n\"}"),
		`"\ud800"`:               []byte("\ufffd"),
		`{"$base64":"/wA="}`:     {0xff, 0},
	} {
		if got, err := unwrapJSON(json.RawMessage(text), true); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s gives %#v, %v; want %#v", text, got, err, want)
		}
	}
}

func TestTextIsUnwrappedWithOneCopy(t *testing.T) {
	text := json.RawMessage(`"{\"user\":\"ann\",\"text\":\"a value that is stored as JSON\"}"`)
	if allocations := testing.AllocsPerRun(100, func() { _, _ = unwrapJSON(text, true) }); allocations > 1 {
		t.Errorf("got %v allocations, want 1", allocations)
	}
}
