package console

import (
	"cmp"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/search"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// maxBrowsePartitions bounds the reads of one page and the length of its cursor.
	maxBrowsePartitions = 256
	// tailSize is how many records one update of a live tail can add.
	tailSize = 200
	// defaultScanLimit is how many records a search reads before it asks whether to continue.
	defaultScanLimit = 1_000_000
)

type recordsView struct {
	Rows      []record
	Unread    int64  // offsets that remain; a live tail skips them
	Next      string // URL that continues the scan or the tail, or empty
	Damaged   bool
	Undecoded bool      // the schema registry was unavailable
	Search    *progress // nil without a filter
}

// progress describes a search, including its earlier steps.
type progress struct {
	Scanned, Found, Total int64
	Step                  string // URL of the next step, or empty if the search has ended or paused
	AtLimit               bool
}

func showRecords(r *request) (any, error) {
	s, err := newScan(r, r.Get("topic"))
	if err != nil {
		return nil, err
	}
	q, err := readQuery(r)
	if err != nil {
		return recordsView{}, err
	}
	m, err := search.New(q)
	if err != nil {
		return recordsView{}, core.Invalid("search: %v", err)
	}
	if q.Contains != "" || q.Key != "" || q.Field != "" || q.Headers != nil || !q.Since.IsZero() || !q.Until.IsZero() {
		s.match = m.Match
	}
	return browse(s, cmp.Or(r.Get("from"), "newest"), q)
}

func readQuery(r *request) (q search.Query, err error) {
	q = search.Query{Contains: r.Get("q"), Key: r.Get("key"), Field: strings.TrimSpace(r.Get("field"))}
	if header := r.Get("header"); header != "" {
		q.Headers = []string{header}
	}
	if r.Get("from") == "time" {
		q.Since, err = r.time("time")
	}
	if err == nil && r.Get("until") != "" {
		q.Until, err = r.time("until")
	}
	return q, err
}

// browse runs one step of a scan. Its whole state is in the URL, so any broker can continue it: the
// cursors "start" and "end" narrow the partitions' spans, and "scanned" and "found" are the progress.
func browse(s *scan, from string, q search.Query) (v recordsView, _ error) {
	r := s.r
	scanned, badScanned := r.numberOr("scanned", 0)
	found, badFound := r.numberOr("found", 0)
	limit, badLimit := r.numberOr("limit", defaultScanLimit)
	if limit == 0 {
		badLimit = cmp.Or(badLimit, core.Invalid("limit: must be greater than 0"))
	}
	if err := cmp.Or(badScanned, badFound, badLimit); err != nil {
		return v, err
	}
	spans, err := selectSpans(s.reader, from, q.Since)
	if err != nil {
		return v, err
	}
	tail := formatCursor(spans, func(sp span) topology.Offset { return max(sp.from, sp.to) })
	s.newestFirst, s.maxRows, s.maxRecords = from == "newest" || from == "live", pageSize-int(found%pageSize), limit-scanned%limit
	if from == "live" && r.Get("start") != "" {
		s.maxRows = tailSize
	}
	if err := s.run(spans); err != nil && (s.scanned == 0 || from == "live") {
		return v, err // otherwise the next step reports it, if it lasts
	}
	v.Rows, v.Damaged, v.Undecoded = s.rows, s.damaged, s.decoder.unavailable
	for _, sp := range spans {
		v.Unread += int64(max(0, sp.to-sp.from))
	}
	// A relative time must not move between steps.
	next := []any{"time", formatInstant(q.Since), "until", formatInstant(q.Until)}
	switch from {
	case "live":
		v.Next = r.With(append(next, "start", tail)...)
		return v, nil
	case "newest":
		next = append(next, "end", formatCursor(spans, func(sp span) topology.Offset { return sp.to }))
	default:
		next = append(next, "start", formatCursor(spans, func(sp span) topology.Offset { return sp.from }))
	}
	if s.match != nil {
		v.Search = &progress{Scanned: scanned + s.scanned, Found: found + int64(len(s.rows)), AtLimit: s.scanned == s.maxRecords}
		v.Search.Total = v.Search.Scanned + v.Unread
		next = append(next, "scanned", v.Search.Scanned, "found", v.Search.Found)
	}
	if v.Unread > 0 {
		v.Next = r.With(next...)
	}
	if v.Search != nil && !v.Search.AtLimit && len(s.rows) < s.maxRows {
		v.Search.Step = v.Next
	}
	return v, nil
}

func formatInstant(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.RFC3339Nano)
}

// selectSpans returns the unread offsets of each selected partition.
func selectSpans(rd *reader, from string, since time.Time) (spans []span, err error) {
	offset := int64(0)
	switch from {
	case "newest", "oldest", "live", "time":
	case "offset":
		offset, err = rd.r.number("offset", 64)
	default:
		err = core.Invalid("from %.40q: must be newest, oldest, offset, time or live", from)
	}
	only, badPartition := rd.r.partition()
	starts, badStart := parseCursor(rd.r.Get("start"))
	ends, badEnd := parseCursor(rd.r.Get("end"))
	first, count := topology.Partition(0), rd.topic.Partitions
	switch err = cmp.Or(err, badPartition, badStart, badEnd); {
	case err != nil:
		return nil, err
	case only != nil:
		first, count = *only, 1
	case count > maxBrowsePartitions:
		return nil, core.Invalid("partition: choose one, because the topic has more than %d", maxBrowsePartitions)
	}
	for i := range count {
		sp, probe := span{first + topology.Partition(i), topology.Offset(offset), math.MaxInt64}, core.Start{Kind: core.FromEnd}
		if i < len(ends) {
			sp.to = ends[i]
		}
		if i < len(starts) {
			sp.from = max(sp.from, starts[i])
		} else if from == "time" {
			probe = core.Start{Kind: core.FromTime, Time: since, RecordTime: rd.r.RecordTime()}
		}
		res, err := rd.fetch(sp.partition, probe, core.FetchLimits{MaxRecords: 1})
		if err != nil {
			return nil, err
		}
		if probe.Kind == core.FromTime {
			if sp.from = res.next; len(res.records) > 0 {
				sp.from = res.records[0].Offset
			}
		}
		sp.from, sp.to = max(sp.from, res.start), min(sp.to, res.end)
		spans = append(spans, sp)
	}
	return spans, nil
}

func formatCursor(spans []span, offsetOf func(span) topology.Offset) string {
	offsets := make([]string, len(spans))
	for i, sp := range spans {
		offsets[i] = strconv.FormatInt(int64(offsetOf(sp)), 10)
	}
	return strings.Join(offsets, " ")
}

func parseCursor(text string) (offsets []topology.Offset, _ error) {
	for field := range strings.FieldsSeq(text) {
		n, err := strconv.ParseUint(field, 10, 63)
		if err != nil {
			return nil, core.Invalid("cursor: %.40q is not an offset", field)
		}
		offsets = append(offsets, topology.Offset(n))
	}
	return offsets, nil
}

func downloadValue(r *request) (any, error) {
	rd, err := newReader(r, r.Get("topic"))
	if err != nil {
		return nil, err
	}
	_, rec, err := rd.selected()
	if err != nil {
		return nil, err
	}
	return download(rec.Value), nil
}
