package sse

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/skeinmq/skein/internal/core/topology"
)

// AwaitedTopicID is the event id of a client that connected before its topic existed. All records
// are new to that client, so "latest" means the start of the topic.
const AwaitedTopicID = "awaiting-topic"

// IsEventSource reports whether r comes from an EventSource, which stops reconnecting for good after
// any status but 200. Browsers send Sec-Fetch-Mode only to HTTPS and loopback addresses.
func IsEventSource(r *http.Request) bool {
	h := r.Header
	return h.Get("Accept") == MediaType && h.Get("Cache-Control") == "no-cache" &&
		(h.Get("Sec-Fetch-Mode") != "" || strings.HasPrefix(r.UserAgent(), "Mozilla/"))
}

// IsTransient reports whether a stream that failed to open with err may open later.
func IsTransient(err error) bool {
	for _, target := range []error{
		topology.ErrUnknownTopic, topology.ErrBusy, topology.ErrUnavailable, topology.ErrShuttingDown,
		topology.ErrNotLeader, topology.ErrOutcomeUnknown, topology.ErrDiskFull,
	} {
		if errors.Is(err, target) {
			return true
		}
	}
	return false
}

// WriteUnavailable reports cause as the only event of a stream, so that an EventSource reconnects.
func WriteUnavailable(w http.ResponseWriter, r *http.Request, cause error) {
	id := r.Header.Get("Last-Event-ID") // repeated, because an event without an id may reset it
	if id == "" && r.URL.Query().Get("lastEventId") == "" && errors.Is(cause, topology.ErrUnknownTopic) {
		id = AwaitedTopicID
	}
	detail, _ := json.Marshal(cause.Error()) // a string always marshals
	w.Header().Set("Content-Type", MediaType)
	w.Header().Set("Cache-Control", CacheControl)
	_, _ = fmt.Fprintf(w, "retry: %s\nevent: unavailable\nid: %s\ndata: {\"detail\":%s}\n\n", retryMillis, id, detail)
}
