package requestjson_test

import (
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/requestjson"
)

// body has the types that encoding/json/v2 reads differently by default.
type body struct {
	Name     string `json:"name"`
	MaxCount int    `json:"maxCount"`
	Quoted   int64  `json:"quoted,string"`
	Wait     time.Duration
	At       time.Time
	Number   *json.Number
	Bytes    []byte
	Array    [2]byte
	Raw      json.RawMessage
	Map      map[string]*body
	List     []body
	Any      any
}

func FuzzUnmarshalAgreesWithV1(f *testing.F) {
	for _, seed := range []string{
		``, ` `, `null`, `{} 1`, "\ufeff{}", `{"NAME":"a","max_count":1,"MAXCOUNT":2}`, `{"name":null,"maxCount":null,"raw":null,"map":null}`,
		"{\"name\":\"\xff\\ud800\"}", `{"quoted":"12","wait":5,"number":"1.5"}`, `{"at":"2026-01-02T3:04:05,5Z"}`, `{"maxCount":1.0}`,
		`{"bytes":"YQ\n==","array":[1,2,3]}`, `{"bytes":[1],"array":[1]}`, `{"map":{"a":{},"A":null},"list":[{}],"any":[1e3],"raw": [ 1 ]}`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		got := body{Name: "default", MaxCount: -1}
		want := got
		err := requestjson.Unmarshal(text, &got)
		wantErr := json.Unmarshal(text, &want)
		switch {
		case errors.Is(err, requestjson.ErrDuplicate):
			if !strings.Contains(string(text), ",") {
				t.Errorf("%q has no second field: %v", text, err)
			}
		case (err == nil) != (wantErr == nil):
			t.Errorf("%q: error %v, want %v", text, err, wantErr)
		case err == nil && !reflect.DeepEqual(got, want):
			t.Errorf("%q: got %+v, want %+v", text, got, want)
		}
	})
}

func TestRepeatedFieldIsNamed(t *testing.T) {
	for text, field := range map[string]string{
		`{"name":"a","name":"a"}`:            "name",
		`{"name":"a","NAME":"b"}`:            "NAME",
		`{"other":1,"other":2}`:              "other",
		`{"map":{"a/b":null,"a/b":null}}`:    "map.a/b",
		`{"list":[{},{"wait":1,"Wait":2}]}`:  "list.1.Wait",
		`{"raw":{"a":{"b":1,"\u0062":2}}}`:   "raw.a.b",
		`{"any":[{"a":1,"b":2,"a":3}]}`:      "any.0.a",
		`{"other":{"a":1,"a":2},"name":"x"}`: "other.a",
	} {
		err := requestjson.Unmarshal([]byte(text), new(body))
		if !errors.Is(err, requestjson.ErrDuplicate) || err.Error() != `duplicate field "`+field+`"` {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestVerbatimExemptsOnlyItsValue(t *testing.T) {
	var v struct{ A, B requestjson.Verbatim }
	err := requestjson.Unmarshal([]byte(`{"a": {"x":1, "x":2}, "b":null}`), &v)
	if err != nil || string(v.A) != `{"x":1, "x":2}` || string(v.B) != "null" {
		t.Errorf("got %s, %v", v, err)
	}
	for _, text := range []string{`{"a":{},"a":{}}`, `{"a":{},"other":{"x":1,"x":2}}`} {
		if err := requestjson.Unmarshal([]byte(text), &v); !errors.Is(err, requestjson.ErrDuplicate) {
			t.Errorf("%s: %v", text, err)
		}
	}
}
