package httpd

import (
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"slices"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/topology"
)

// maxDeleteBody bounds the body of a DELETE, which is read only to look for safeguards.
const maxDeleteBody = 64 << 10

// rejectSafeguards responds with 400, and returns true, if a write tries to limit its effect with a
// parameter that is not in names: a dry run, or a topic or partition to delete. A warning would
// arrive after the damage.
func rejectSafeguards(w http.ResponseWriter, r *http.Request, names []string) bool {
	deletes := r.Method == http.MethodDelete
	if !deletes && KnownQuery(r.URL.RawQuery, names) {
		return false
	}
	given := r.URL.Query()
	for _, name := range names {
		given.Del(name)
	}
	if deletes && r.ContentLength != 0 {
		Warn(w, "the body of a DELETE request is ignored")
		if body, release, err := ReadBody(w, r, maxDeleteBody); err == nil {
			var fields Fields
			_ = json.Unmarshal(body, &fields) // any other body has no fields
			release()
			for name := range fields {
				given.Add(name, fields.Text(name))
			}
		}
	}
	for name, values := range given {
		narrows := deletes && slices.Contains([]string{"topic", "topics", "partition", "partitions"}, foldName(name))
		for _, value := range values {
			err := checkDryRun(name, value)
			if narrows && value != r.PathValue(name) {
				err = fmt.Errorf("%w parameter %.40q: DELETE applies to the whole resource; nothing was changed", topology.ErrInvalid, name)
			}
			if err != nil {
				RefuseError(w, err)
				return true
			}
		}
	}
	return false
}

// checkDryRun returns an error if an unknown parameter asks for a dry run.
func checkDryRun(name, value string) error {
	if !slices.Contains([]string{"dryrun", "validateonly", "preview"}, foldName(name)) {
		return nil
	}
	if on, err := units.ParseBool(value); err == nil && !on {
		return nil
	}
	return fmt.Errorf(`%w parameter %.40q: only seeks and topic changes support a dry run, with "dryRun": true in the body; nothing was changed`, topology.ErrInvalid, name)
}

// filterName matches the folded names of parameters that ask for only some records.
var filterName = regexp.MustCompile(`^(header|filter|where|match|contains|grep|search)|^(partition|record|message)?key(s|prefix|filter)?(\[|$)|^(q|query|value)$`)

// checkFilter returns an error if name, which is not among a route's parameters, tries to select the
// records that the route returns. Ignoring it would return the others too.
func checkFilter(name string, names []string) error {
	if !slices.Contains(names, "decode") && !slices.Contains(names, "onNewGroup") { // the route neither reads nor subscribes
		return nil
	}
	switch folded := foldName(name); {
	case folded == "last", folded == "tail":
		return fmt.Errorf("%w parameter %.40q: only a read of one partition takes last; a stream can start at a time, as in from=15m", topology.ErrInvalid, name)
	case filterName.MatchString(folded):
		return fmt.Errorf("%w parameter %.40q: not a filter of this route; only a stream without a group filters, with key=KEY and header=NAME=VALUE", topology.ErrInvalid, name)
	}
	return nil
}

// rejectFilters responds with 400, and returns true, if checkFilter fails for a parameter of r.
func rejectFilters(w http.ResponseWriter, r *http.Request, names []string) bool {
	if KnownQuery(r.URL.RawQuery, names) {
		return false
	}
	for name := range r.URL.Query() {
		if err := checkFilter(name, names); err != nil && !slices.Contains(names, name) {
			RefuseError(w, err)
			return true
		}
	}
	return false
}
