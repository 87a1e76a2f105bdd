package consumehttp

import (
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/recordjson"
	"github.com/skeinmq/skein/internal/core/search"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec"
)

// applyFilter makes e, which is codec.Events, keep only the records with the query's key and headers.
// The broker that reads a partition filters it, so a stream's own reader gets no other records. It also
// returns the filter, or nil if the query has none.
func (a *API) applyFilter(q url.Values, e *core.Encoding) (core.RecordFilter, error) {
	keys, headers := slices.Compact(slices.Clone(q["key"])), q["header"]
	hidden := func(h string) bool { return strings.HasPrefix(h, recordbatch.HiddenPrefix) }
	switch {
	case len(keys)+len(headers) == 0:
		return nil, nil
	case q.Has("group") || consumerID(q) != "":
		return nil, core.Invalid("filter: cannot be combined with group, which would commit the other records unseen")
	case len(keys) > 1, len(headers) > recordjson.MaxHeaders:
		return nil, core.Invalid("filter: at most one key and %d headers", recordjson.MaxHeaders)
	case slices.Contains(keys, ""), slices.Contains(headers, ""): // an unset variable must not select everything
		return nil, core.Invalid("filter: key and header must not be empty")
	case slices.ContainsFunc(headers, hidden):
		return nil, core.Invalid("filter: header names that begin with %s are reserved", recordbatch.HiddenPrefix)
	}
	query := search.Query{Key: q.Get("key"), Headers: headers}
	filter, err := search.New(query)
	if err != nil {
		return nil, fmt.Errorf("%w filter: %w", topology.ErrInvalid, err)
	}
	e.New = codec.FilterEvents(query)
	e.Keys = keys
	e.Filter = url.Values{"key": keys, "header": headers}.Encode()
	return filter, nil
}

// encodeFilter passes the choice of applyFilter on to a peer.
func encodeFilter(q url.Values, e core.Encoding) {
	filter, _ := url.ParseQuery(e.Filter) // applyFilter encoded it
	maps.Copy(q, filter)
}
