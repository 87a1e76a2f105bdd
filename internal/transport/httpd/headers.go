package httpd

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
)

// commonHeaders are accepted on every route, because client libraries set them once for many requests.
var commonHeaders = []string{ClusterIDHeader, WorkerHeader, "Skein-Verify"}

// parameterHeaders are headers that people send in place of a query parameter. Not every parameter is
// here, because senders have their own use for a header such as From or X-Timestamp.
var parameterHeaders = []string{"Partition-Key", "PartitionKey", "Partition", "Topic-Id", "Delay", "Deliver-At"}

// IsMistakenHeader reports whether a request header looks meant for a route, but has no effect there.
// headers and parameters are those of the route. It ignores case, and does not allocate for a header
// that is unrelated.
func IsMistakenHeader(name string, headers, parameters []string) bool {
	rest, _ := cutPrefixFold(name, "X-")
	if _, isOurs := cutPrefixFold(rest, "Skein-"); isOurs {
		_, isRecordHeader := cutPrefixFold(name, "Skein-Header-")
		if isRecordHeader {
			name = "Skein-Header"
		}
		return !containsFold(headers, name) && !containsFold(commonHeaders, name)
	}
	for _, known := range headers {
		if isWithinOneEdit(rest, known) {
			return !sameName(name, known)
		}
	}
	return containsFold(parameterHeaders, rest) && canonicalName(rest, parameters) != ""
}

// headerProblems describes the mistaken headers of r, up to maxWarnings.
func headerProblems(r *http.Request, headers, parameters []string) (problems []string) {
	for name := range r.Header {
		isMistaken := IsMistakenHeader(name, headers, parameters) && !isKeptHeader(r, name, parameters)
		if isMistaken && len(problems) < maxWarnings {
			problems = append(problems, fmt.Sprintf("unknown header %.40q; %s", name, suggestHeader(name, headers, parameters)))
		}
	}
	slices.Sort(problems)
	return problems
}

// isKeptHeader reports whether r asks a route that has KeepHeadersParam to store a header.
func isKeptHeader(r *http.Request, name string, parameters []string) bool {
	if !slices.Contains(parameters, KeepHeadersParam) {
		return false
	}
	kept := strings.Split(strings.Join(r.URL.Query()[KeepHeadersParam], ","), ",")
	return slices.ContainsFunc(kept, func(k string) bool { return sameName(strings.TrimSpace(k), name) })
}

// suggestHeader names the header or query parameter that was probably meant, or else all headers.
func suggestHeader(name string, headers, parameters []string) string {
	unprefixed, _ := cutPrefixFold(name, "X-")
	bare, _ := cutPrefixFold(unprefixed, "Skein-")
	if sameName(bare, "Poll-Id") {
		bare = "ack"
	}
	if parameter := canonicalName(bare, parameters); parameter != "" && !sameName(bare, "Header") {
		return fmt.Sprintf("did you mean the query parameter %q?", parameter)
	}
	if containsFold(headers, bare) {
		unprefixed = bare
	}
	known := slices.Concat(headers, commonHeaders)
	slices.Sort(known)
	return suggest(unprefixed, slices.Compact(known))
}

// isWithinOneEdit reports whether a and b are equal apart from their case, and at most one character that
// was added, dropped, replaced or swapped with the next.
func isWithinOneEdit(a, b string) bool {
	if len(a) > len(b) {
		a, b = b, a
	}
	if len(b)-len(a) > 1 {
		return false
	}
	const caseBit = 'a' - 'A'
	for a != "" && a[0]|caseBit == b[0]|caseBit {
		a, b = a[1:], b[1:]
	}
	switch {
	case len(a) < len(b):
		return sameName(a, b[1:])
	case len(a) < 2:
		return true
	}
	isSwapped := a[0]|caseBit == b[1]|caseBit && a[1]|caseBit == b[0]|caseBit
	if isSwapped {
		return sameName(a[2:], b[2:])
	}
	return sameName(a[1:], b[1:])
}

func containsFold(names []string, name string) bool {
	return slices.ContainsFunc(names, func(n string) bool { return sameName(n, name) })
}

func sameName(a, b string) bool { return len(a) == len(b) && strings.EqualFold(a, b) }

func cutPrefixFold(s, prefix string) (rest string, found bool) {
	if len(s) >= len(prefix) && strings.EqualFold(s[:len(prefix)], prefix) {
		return s[len(prefix):], true
	}
	return s, false
}
