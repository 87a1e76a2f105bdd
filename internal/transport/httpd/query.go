package httpd

import (
	"cmp"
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
	"delayseconds": "delay", "delayms": "delay", "runat": "deliverAt",
}

var nameSeparators = strings.NewReplacer("_", "", "-", "", ".", "")

// foldName removes the differences between partitionKey, partition_key and PARTITION-KEY.
func foldName(name string) string { return nameSeparators.Replace(strings.ToLower(name)) }

// resolveAliases returns r with aliases replaced by the parameters in names. It keeps an alias that
// contradicts its parameter, for queryProblems to find.
func resolveAliases(r *http.Request, names []string) *http.Request {
	if KnownQuery(r.URL.RawQuery, names) {
		return r
	}
	given := r.URL.Query()
	var pairs []string
	for pair := range strings.SplitSeq(r.URL.RawQuery, "&") {
		name, value := cutPair(pair)
		switch canonical := canonicalName(name, names); {
		case canonical == "", slices.Contains(names, name):
			pairs = append(pairs, pair)
		case !given.Has(canonical):
			pairs = append(pairs, canonical+"="+value)
		case !slices.Equal(given[canonical], given[name]):
			pairs = append(pairs, pair)
		}
	}
	u := *r.URL
	u.RawQuery = strings.Join(pairs, "&")
	return withURL(r, &u)
}

// cutPair splits name=value. It unescapes the name, unless that is malformed.
func cutPair(pair string) (name, escapedValue string) {
	name, escapedValue, _ = strings.Cut(pair, "=")
	if unescaped, err := url.QueryUnescape(name); err == nil {
		name = unescaped
	}
	return name, escapedValue
}

// queryProblems describes the parameters of r that are unknown or contradict each other, up to maxWarnings.
func queryProblems(r *http.Request, names []string) (problems []string) {
	if KnownQuery(r.URL.RawQuery, names) {
		return nil
	}
	given := r.URL.Query()
	for pair := range strings.SplitSeq(r.URL.RawQuery, "&") {
		var problem string
		switch name, _ := cutPair(pair); {
		case pair == "", r.Pattern == streamPath && isPolyfillParameter(name):
		case slices.Contains(names, name):
			given[name] = slices.Compact(given[name])
			if !isList(r, name) && len(given[name]) > 1 {
				problem = fmt.Sprintf("a second value of query parameter %q, which takes one", name)
			}
			delete(given, name)
		case canonicalName(name, names) != "":
			problem = fmt.Sprintf("query parameter %.40q, because %q is also set", name, canonicalName(name, names))
		default:
			problem = fmt.Sprintf("unknown query parameter %.40q; %s", name, suggest(name, names))
		}
		if problem != "" && !slices.Contains(problems, problem) {
			problems = append(problems, problem)
		}
		if len(problems) == maxWarnings {
			break
		}
	}
	return problems
}

// isPolyfillParameter reports whether EventSource polyfills add the parameter to a URL, to defeat caches
// or to ask for padding.
func isPolyfillParameter(name string) bool {
	return name == "r" || name == "_" || name == "padding" || strings.HasPrefix(name, "evs_")
}

// isList reports whether a parameter of r may be repeated.
func isList(r *http.Request, name string) bool {
	switch name {
	case "topic", "ahead", "pause", "header", KeepHeadersParam, "receipt", "id", "letter":
		return true
	case "ack":
		return strings.HasPrefix(r.URL.Path, "/v1/queues/")
	case "partition", "lastEventId": // a polyfill appends the latter to whatever the URL has
		return r.Pattern == streamPath
	case "schema", "keySchema", "protoMessage", "keyProtoMessage": // once for each topic
		return !strings.HasPrefix(r.URL.Path, "/v1/topic/")
	case "key", "value":
		return strings.HasPrefix(r.URL.Path, "/registry/")
	}
	return false
}

// KnownQuery reports whether every parameter of a raw query is spelled exactly as one of names and
// occurs once. It does not allocate.
func KnownQuery(query string, names []string) bool {
	var seen uint64 // bit i is names[i]
	for pair := range strings.SplitSeq(query, "&") {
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
		return "this route takes none"
	}
	folded := foldName(name[:min(len(name), 40)])
	best := parameterHints[folded]
	if !slices.Contains(names, best) {
		distance := func(n string) int {
			if isWithinOneEdit(folded, foldName(n)) { // a swap counts once
				return 1
			}
			return spelling.Distance(folded, foldName(n))
		}
		// Of two names that are equally near, take the longer: letters are more often dropped than added.
		best = slices.MinFunc(names, func(a, b string) int { return cmp.Or(distance(a)-distance(b), len(b)-len(a)) })
		if distance(best) > 2 {
			return "expected " + strings.Join(names, ", ")
		}
	}
	return fmt.Sprintf("did you mean %q?", best)
}
