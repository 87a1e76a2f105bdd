package httpd

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
)

// Fields are the members of a JSON object.
type Fields map[string]json.RawMessage

// Text returns a field as it would be written in a query. It is empty if the field is absent or null.
func (f Fields) Text(name string) (text string) {
	if json.Unmarshal(f[name], &text) != nil {
		return string(f[name])
	}
	return text
}

// Resolve applies the rules for query parameters to f. It returns the fields in names, with aliases
// renamed, and warns about the others. A request for a dry run or a filter fails with topology.ErrInvalid.
func (f Fields) Resolve(w http.ResponseWriter, names ...string) (Fields, error) {
	known := Fields{}
	for _, name := range names {
		if value, ok := f[name]; ok {
			known[name] = value
		}
	}
	for _, name := range slices.Sorted(maps.Keys(f)) {
		switch canonical := canonicalName(name, names); {
		case canonical == "":
			if err := cmp.Or(checkDryRun(name, f.Text(name)), checkFilter(name, names)); err != nil {
				return nil, err
			}
			if len(w.Header()[WarningHeader]) < maxWarnings {
				Warn(w, fmt.Sprintf("unknown body field %.40q was ignored; %s", name, suggest(name, names)))
			}
		case known[canonical] == nil:
			known[canonical] = f[name]
		case !bytes.Equal(known[canonical], f[name]):
			Warn(w, fmt.Sprintf("body field %.40q was ignored because %q is also set", name, canonical))
		}
	}
	return known, nil
}
