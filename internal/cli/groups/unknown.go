package groups

import (
	"encoding/json"
	"errors"
	"net/http"
	"strconv"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/core/topology"
)

// unknown stands in a table for a value that the cluster cannot read now.
const unknown = "unknown"

func summaryLag(g topology.GroupSummary) string {
	if g.Incomplete {
		return unknown
	}
	return lowerBound(strconv.FormatInt(g.Lag, 10), g.Lag, g.LagUnknown)
}

// lowerBound returns text, which measures a lag, and marks it if the lag of some partitions is unknown.
func lowerBound(text string, lag int64, isPartial bool) string {
	switch {
	case !isPartial:
		return text
	case lag == 0:
		return unknown
	}
	return ">=" + text
}

func isLagUnknown(p apiclient.PartitionLag) bool { return p.Status == "UNKNOWN" }

// whyUnknown returns the broker's explanation if err says that a status cannot be read now.
func whyUnknown(err error) (cause string, isUnknown bool) {
	e, ok := errors.AsType[*apiclient.Error](err)
	if !ok || e.Status != http.StatusServiceUnavailable {
		return "", false
	}
	return e.Detail, true
}

// unknownStatus is the entry of such a group in a JSON list of statuses.
func unknownStatus(group, cause string) json.RawMessage {
	entry, _ := json.Marshal(map[string]any{"group": group, "incomplete": true, "cause": cause}) // strings always encode
	return entry
}
