package httpd_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// A body that is refused is refused in terms of JSON.
func TestDecodeJSON(t *testing.T) {
	type thing struct {
		Name   string          `json:"name"`
		Offset topology.Offset `json:"offset"`
		List   []int           `json:"list"`
		Force  bool            `json:"force"`
		Config *struct {
			Age int `json:"age,omitempty"`
		} `json:"config"`
	}
	var v thing
	if err := httpd.DecodeJSON([]byte(` {"name":"a","offset":7,"list":[1],"force":true} `), &v); err != nil || v.Name != "a" || v.Offset != 7 || !v.Force {
		t.Fatalf("%+v, %v", v, err)
	}
	for body, want := range map[string]string{
		``:                `empty; expected`,
		`x`:               `malformed JSON at byte 1`,
		`{"name":"a"`:     `unexpected end`,
		`{"name":"a"} 1`:  `after top-level value`,
		`[]`:              `the body is a JSON array; expected a JSON object`,
		`{"name":1}`:      `name is a JSON number; expected a string`,
		`{"offset":1.5}`:  `offset is a JSON number 1.5; expected a whole number`,
		`{"force":"yes"}`: `force is a JSON string; expected true or false`,
		`{"list":{}}`:     `list is a JSON object; expected a JSON array`,
		`{"nmae":"a"}`:    `unknown field "nmae"; known fields: name, offset, list, force, config, age`,
	} {
		err := httpd.DecodeJSON([]byte(body), &v)
		if !errors.Is(err, topology.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", body, err, want)
		}
	}
}
