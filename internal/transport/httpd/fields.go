package httpd

import (
	"bytes"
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
// renamed, and passes the others to NotUnderstood.
func (f Fields) Resolve(w http.ResponseWriter, names ...string) (Fields, error) {
	known := Fields{}
	for _, name := range names {
		if value, ok := f[name]; ok {
			known[name] = value
		}
	}
	for _, name := range slices.Sorted(maps.Keys(f)) {
		var err error
		switch canonical := canonicalName(name, names); {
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
