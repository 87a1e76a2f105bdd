package consumehttp

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// nextHeader carries the offset for the next read.
const nextHeader = "Skein-Next-Offset"

// defaultFetchRecords is the default for maxRecords.
const defaultFetchRecords = 1000

// handleFetch reads a partition without a group. It needs no lease, because committed records never
// change (P8).
func (a *API) handleFetch(w http.ResponseWriter, r *http.Request, q url.Values) error {
	t, err := a.cfg.Fetcher.FindTopic(r.Context(), httpd.CallerOf(r), r.PathValue("topic"))
	if err != nil {
		return unlessCanceled(r, err)
	}
	if err := identifyTopic(w.Header(), q, &t); err != nil {
		return err
	}
	p, err := parsePartition(r.PathValue("partition"), &t)
	if err != nil {
		return err
	}
	req, err := parseFetch(q)
	if err != nil {
		return err
	}
	req.Topic, req.Partition, req.Encoding = t, p, codec.FetchJSON
	if firstType(r.Header.Get("Accept")) == codec.BatchType {
		req.Encoding = codec.FetchBatches
		req.Encoding.SendFile = canSendFile(r)
	}
	if err := a.applyDecode(q, &req.Encoding); err != nil {
		return err
	}
	if err := applyPeerKeys(httpd.CallerOf(r), q, &req); err != nil {
		return err
	}
	return unlessCanceled(r, a.cfg.Fetcher.Fetch(r.Context(), httpd.CallerOf(r), req, func(res *core.FetchResult) (int, error) {
		h := w.Header()
		h.Set("Cache-Control", "no-store")
		h.Set(nextHeader, strconv.FormatInt(int64(res.Next), 10))
		if res.Omitted > 0 {
			h.Set(omittedHeader, strconv.FormatInt(res.Omitted, 10))
		}
		for _, lost := range res.Damaged {
			h.Add(damagedHeader, lost.String())
		}
		if !res.Proxied && res.ContentType == codec.JSONType {
			res.Parts = slices.Insert(res.Parts, 0, codec.FetchHeader(&req, res))
		}
		return a.WriteRecords(w, r, res.Payload)
	}))
}

// A broker that proxies a search by key adds these to its fetch. A peer that ignores them returns all
// records, which is also correct.
const (
	keysParam     = "anyKey"        // see core.Encoding.Keys
	untilParam    = "until"         // see core.FetchRequest.Until
	omittedHeader = "Skein-Omitted" // see core.FetchResult.Omitted
)

// applyPeerKeys applies those parameters if c is a peer.
func applyPeerKeys(c core.Caller, q url.Values, r *core.FetchRequest) error {
	if c.Via == nil || !q.Has(keysParam) {
		return nil
	}
	until, err := strconv.ParseUint(q.Get(untilParam), 10, 63)
	if err != nil {
		return fmt.Errorf("%w %s: must be an offset", topology.ErrInvalid, untilParam)
	}
	r.Encoding.Keys = q[keysParam]
	r.Until = topology.Offset(until)
	return nil
}

func parseFetch(q url.Values) (r core.FetchRequest, err error) {
	given := slices.DeleteFunc([]string{"offset", "time", "last"}, func(name string) bool { return !q.Has(name) })
	if len(given) > 1 {
		return r, fmt.Errorf("%w query: %s cannot be combined; use one of offset, time and last", topology.ErrInvalid, strings.Join(given, " and "))
	}
	if len(given) == 1 {
		if err := parseStart(&r.Start, given[0], q.Get(given[0])); err != nil {
			return r, err
		}
	}
	if err := parseClock(&r.Start, q); err != nil {
		return r, err
	}
	r.FetchLimits, err = parseLimits(q)
	if err == nil && !q.Has("maxRecords") {
		r.MaxRecords = defaultFetchRecords
	}
	return r, err
}

func parseStart(r *core.Start, name, v string) error {
	if name == "time" {
		t, err := httpd.ParseTime(v)
		if err != nil {
			return fmt.Errorf("time: %w", err)
		}
		r.Kind, r.Time = core.FromTime, t
		return nil
	}
	n, err := strconv.ParseUint(v, 10, 63)
	if err != nil {
		return fmt.Errorf("%w %s %q: must be a non-negative integer", topology.ErrInvalid, name, v)
	}
	if name == "offset" {
		r.Kind, r.Offset = core.FromOffset, topology.Offset(n)
	} else {
		r.Kind, r.Last = core.FromEnd, int64(n)
	}
	return nil
}

// parseClock parses which clock the parameter time refers to.
func parseClock(r *core.Start, q url.Values) error {
	if !q.Has("clock") {
		return nil
	}
	clock, err := units.ParseEnum(q.Get("clock"), topology.ClockAppend, topology.ClockRecord)
	switch {
	case err != nil:
		return fmt.Errorf("%w clock: %w", topology.ErrInvalid, err)
	case !q.Has("time"):
		return fmt.Errorf("%w query: clock requires time", topology.ErrInvalid)
	}
	r.RecordTime = clock == topology.ClockRecord
	return nil
}

// parsePartition parses the number of a partition of t. It may exceed the count that this broker knows.
func parsePartition(text string, t *topology.Topic) (topology.Partition, error) {
	n, err := strconv.ParseUint(text, 10, 31)
	if err != nil {
		return 0, fmt.Errorf("%w partition %q: topic %q has partitions 0 to %d", topology.ErrInvalid, text, t.Name, t.Partitions-1)
	}
	return topology.Partition(n), nil
}

// Offsets are meaningful only within one topic id. A reader without a group keeps its own offsets,
// so it receives the id and sends it back.
const (
	topicIDHeader      = "Skein-Topic-Id"
	topicIDParam       = "topicId"
	reasonTopicChanged = "topic-changed"
)

var errTopicChanged = errors.New("the topic was deleted and re-created, or this is a different cluster")

// identifyTopic reports the id of t in h, and checks it against the id that the query expects.
func identifyTopic(h http.Header, q url.Values, t *topology.Topic) error {
	h.Set(topicIDHeader, t.ID.String())
	v := q.Get(topicIDParam)
	if v == "" {
		return nil
	}
	want, err := uuid.Parse(v)
	if err != nil {
		return fmt.Errorf("%w %s %.64q: must be a UUID, as in the %s header", topology.ErrInvalid, topicIDParam, v, topicIDHeader)
	}
	if want != t.ID {
		return fmt.Errorf("%w: topic %q has id %s, not %s: %w", topology.ErrConflict, t.Name, t.ID, want, errTopicChanged)
	}
	return nil
}
