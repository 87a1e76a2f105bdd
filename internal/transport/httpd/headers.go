package httpd

import (
	"fmt"
	"net/http"
	"strings"
)

// mistakenHeaders are request headers that have no effect, with what to use instead.
var mistakenHeaders = []struct{ name, hint string }{
	{"Idempotency-Key", "use Idempotency-Key"}, // with a prefix
	{"Idempotency_Key", "use Idempotency-Key"},
	{"IdempotencyKey", "use Idempotency-Key"},
	{"Partition-Key", "use the query parameter partitionKey"},
	{"PartitionKey", "use the query parameter partitionKey"},
	{"Partition", "use the query parameter partition"},
	{"Topic-Id", "use the query parameter topicId"},
	{"Poll-Id", "use the query parameter ack"},
}

// HeaderHint returns advice if a request header looks meant for the broker but has no effect, and
// otherwise "". It ignores case and does not allocate.
func HeaderHint(name string) string {
	rest, extension := cutPrefixFold(name, "X-")
	rest, ours := cutPrefixFold(rest, "Skein-")
	if ours && !extension && isKnownHeader(rest) {
		return ""
	}
	for _, h := range mistakenHeaders {
		if sameName(rest, h.name) && !sameName(name, "Idempotency-Key") {
			return h.hint
		}
	}
	if ours {
		return "expected Skein-Header, Skein-Header-NAME, Skein-Cluster-Id, Skein-Verify or Skein-Worker"
	}
	return ""
}

// isKnownHeader takes the name of a request header without its prefix "Skein-".
func isKnownHeader(name string) bool {
	_, isRecordHeader := cutPrefixFold(name, "Header-")
	return isRecordHeader || sameName(name, "Header") || sameName(name, "Cluster-Id") || sameName(name, "Verify") || sameName(name, "Worker")
}

func warnAboutHeaders(w http.ResponseWriter, h http.Header) {
	for name := range h {
		if hint := HeaderHint(name); hint != "" {
			Warn(w, fmt.Sprintf("header %.40q was ignored; %s", name, hint))
		}
	}
}

func sameName(a, b string) bool { return len(a) == len(b) && strings.EqualFold(a, b) }

func cutPrefixFold(s, prefix string) (rest string, found bool) {
	if len(s) >= len(prefix) && strings.EqualFold(s[:len(prefix)], prefix) {
		return s[len(prefix):], true
	}
	return s, false
}
