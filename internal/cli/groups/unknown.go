package groups

import (
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strconv"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/topology"
)

// unknown stands in a table for a value that the cluster cannot read now.
const unknown = "unknown"

func summaryLag(g topology.GroupSummary) string {
	if g.Incomplete {
		return unknown
	}
	return command.LowerBound(strconv.FormatInt(g.Lag, 10), g.Lag, g.LagUnknown)
}

func isLagUnknown(p apiclient.PartitionLag) bool { return p.Status == "UNKNOWN" }

// bounded returns text, which is one of the totals of g, as a lower bound if they omit some partitions.
func bounded(g apiclient.GroupLag, text string, total int64) string {
	return command.LowerBound(text, total, g.OmitsTopics || slices.ContainsFunc(g.Partitions, isLagUnknown))
}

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
