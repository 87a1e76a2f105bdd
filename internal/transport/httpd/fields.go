package httpd

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/skeinmq/skein/internal/base/requestjson"
)

// Fields are the members of a JSON object.
type Fields map[string]json.RawMessage

// ParseFields returns the fields of a JSON object, or none and an error of requestjson.Unmarshal.
func ParseFields(body []byte) (fields Fields, _ error) {
	if err := requestjson.Unmarshal(body, &fields); err != nil {
		return nil, err
	}
	return fields, nil
}

// Text returns a field as it would be written in a query. It is empty if the field is absent or null.
func (f Fields) Text(name string) (text string) {
	if json.Unmarshal(f[name], &text) != nil {
		return string(f[name])
	}
	return text
}

// Resolve applies the rules for query parameters to f. It returns the fields in names, with aliases
// renamed, and passes the others to NotUnderstood. Two spellings of one name are always an error.
func (f Fields) Resolve(w http.ResponseWriter, names ...string) (Fields, error) {
	known := Fields{}
	for _, name := range names {
		if value, ok := f[name]; ok {
			known[name] = value
		}
	}
	spellings := map[string]int{}
	for _, name := range slices.Sorted(maps.Keys(f)) {
		var err error
		spellings[foldName(name)]++
		switch canonical := canonicalName(name, names); {
		case canonical != "" && spellings[foldName(name)] > 1:
			err = invalidInput(fmt.Sprintf("%v %q", requestjson.ErrDuplicate, canonical))
		case slices.Contains(names, name):
		case canonical == "":
			err = checkDryRun(name, f.Text(name))
			if err == nil && len(w.Header()[WarningHeader]) < maxWarnings { // a suggestion is costly
				err = NotUnderstood(w, fmt.Sprintf("unknown body field %.40q; %s", name, suggest(name, names)))
			}
		case known[canonical] == nil:
			known[canonical] = f[name]
		case !bytes.Equal(known[canonical], f[name]):
			err = NotUnderstood(w, fmt.Sprintf("body field %.40q, because %q is also set", name, canonical))
		}
		if err != nil {
			return nil, err
		}
	}
	return known, nil
}
