package httpd

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/base/spelling"
)

// parameterAliases maps a folded name to the parameter that it means on routes that have that
// parameter. Only names with the same meaning and unit belong here; the others are parameterHints.
var parameterAliases = map[string][]string{
	"key":             {"partitionKey"},
	"partitionkey":    {"key"},
	"groupid":         {"group"},
	"consumergroup":   {"group"},
	"consumer":        {"consumerId"},
	"topics":          {"topic"},
	"headers":         {"header"},
	"keepheader":      {"keepHeaders"},
	"from":            {"onNewGroup"},
	"onnewgroup":      {"from"},
	"autooffsetreset": {"onNewGroup", "from"},
	"limit":           {"maxRecords"},
	"maxpollrecords":  {"maxRecords"},
	"receipts":        {"receipt"},
}

// parameterHints maps a folded name to the parameter to suggest for it.
var parameterHints = map[string]string{
	"timeout": "wait", "time": "timestamp", "ts": "timestamp", "timestamp": "time", "since": "time",
	"from": "offset", "id": "consumerId", "clientid": "consumerId", "count": "maxRecords", "max": "maxRecords",
	"delayseconds": "delay", "delayms": "delay",
}

var nameSeparators = strings.NewReplacer("_", "", "-", "", ".", "")

// foldName removes the differences between partitionKey, partition_key and PARTITION-KEY.
func foldName(name string) string { return nameSeparators.Replace(strings.ToLower(name)) }

// resolveQuery returns r with aliases replaced by the parameters in names, and warns about unknown
// and repeated parameters. Values, and the pairs that it cannot resolve, reach the handler unchanged.
func resolveQuery(w http.ResponseWriter, r *http.Request, names []string) *http.Request {
	if KnownQuery(r.URL.RawQuery, names) {
		return r
	}
	given := r.URL.Query()
	pairs := strings.Split(r.URL.RawQuery, "&")
	for i, pair := range pairs {
		escaped, value, _ := strings.Cut(pair, "=")
		name, err := url.QueryUnescape(escaped)
		if err != nil || pair == "" || slices.Contains(names, name) {
			continue
		}
		switch canonical := canonicalName(name, names); {
		case canonical == "":
			if len(w.Header()[WarningHeader]) < maxWarnings {
				Warn(w, fmt.Sprintf("unknown query parameter %.40q was ignored; %s", name, suggest(name, names)))
			}
		case !given.Has(canonical):
			pairs[i] = canonical + "=" + value
		case given.Get(canonical) != given.Get(name):
			Warn(w, fmt.Sprintf("query parameter %.40q was ignored because %q is also set", name, canonical))
		}
	}
	u := *r.URL
	u.RawQuery = strings.Join(pairs, "&")
	resolved := u.Query()
	for _, name := range names {
		if !isList(r, name) && len(slices.Compact(resolved[name])) > 1 {
			Warn(w, fmt.Sprintf("query parameter %q has several values; only the first is used", name))
		}
	}
	return withURL(r, &u)
}

// isList reports whether a parameter of r may be repeated.
func isList(r *http.Request, name string) bool {
	if name == "ack" {
		return strings.HasPrefix(r.URL.Path, "/v1/queues/")
	}
	return slices.Contains([]string{"topic", "ahead", "header", "keepHeaders", "receipt", "id"}, name) || name == "partition" && r.Pattern == streamPath ||
		(name == "key" || name == "value") && strings.HasPrefix(r.URL.Path, "/registry/")
}

// KnownQuery reports whether every parameter of a raw query is spelled exactly as one of names and
// occurs once. It does not allocate.
func KnownQuery(query string, names []string) bool {
	var seen uint64 // bit i is names[i]
	for query != "" {
		var pair string
		pair, query, _ = strings.Cut(query, "&")
		if pair == "" {
			continue
		}
		name, _, _ := strings.Cut(pair, "=")
		i := slices.Index(names, name)
		if i < 0 || seen&(1<<i) != 0 {
			return false
		}
		seen |= 1 << i
	}
	return true
}

// canonicalName returns the element of names that name is an alias of, or "".
func canonicalName(name string, names []string) string {
	folded := foldName(strings.TrimSuffix(name, "[]")) // axios and PHP write lists as topic[]=a
	for _, n := range names {
		if strings.EqualFold(n, folded) {
			return n
		}
	}
	for _, n := range parameterAliases[folded] {
		if slices.Contains(names, n) {
			return n
		}
	}
	return ""
}

// suggest names the parameter that was probably meant, or else all of them.
func suggest(name string, names []string) string {
	if len(names) == 0 {
		return "this endpoint has no query parameters"
	}
	folded := foldName(name[:min(len(name), 40)])
	best := parameterHints[folded]
	if !slices.Contains(names, best) {
		distance := func(n string) int { return spelling.Distance(folded, foldName(n)) }
		best = slices.MinFunc(names, func(a, b string) int { return distance(a) - distance(b) })
		if distance(best) > 2 {
			return "expected " + strings.Join(names, ", ")
		}
	}
	return fmt.Sprintf("did you mean %q?", best)
}
