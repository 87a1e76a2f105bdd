package console

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

// maxBrowsePartitions bounds the reads of one page and the length of its cursor.
const maxBrowsePartitions = 256

// tailSize is how many records one update of a live tail can add.
const tailSize = 200

type recordsView struct {
	Rows    []record
	Unread  int64  // offsets that remain; a live tail skips them
	Next    string // URL that continues the scan or the tail, or empty
	Damaged bool
}

func showRecords(r *request) (any, error) {
	s, err := newScanner(r, r.Get("topic"))
	if err != nil {
		return nil, err
	}
	if key := r.Get("key"); key != "" {
		s.match = func(rec *apiclient.Record) bool { return string(decoded(rec.Key)) == key }
	}
	return browse(s, cmp.Or(r.Get("from"), "newest"))
}

// browse reads one page. The parameters "start" and "end" are cursors that narrow the partitions'
// spans, so any broker can continue a scan.
func browse(s *scanner, from string) (v recordsView, _ error) {
	spans, err := selectSpans(s, from)
	if err != nil {
		return v, err
	}
	starts, badStart := parseCursor(s.r.Get("start"))
	ends, badEnd := parseCursor(s.r.Get("end"))
	if err := cmp.Or(badStart, badEnd); err != nil {
		return v, err
	}
	for i := range min(len(spans), len(starts)) {
		spans[i].from = max(spans[i].from, starts[i])
	}
	for i := range min(len(spans), len(ends)) {
		spans[i].to = min(spans[i].to, ends[i])
	}
	tail := formatCursor(spans, func(sp span) topology.Offset { return max(sp.from, sp.to) })
	size := pageSize
	if from == "live" && len(starts) > 0 {
		size = tailSize
	}
	if v.Rows, err = s.page(spans, size, from == "newest" || from == "live"); err != nil {
		return v, err
	}
	v.Damaged = s.damaged
	for _, sp := range spans {
		v.Unread += int64(max(0, sp.to-sp.from))
	}
	switch {
	case from == "live":
		v.Next = s.r.With("start", tail)
	case v.Unread > 0 && from == "newest":
		v.Next = s.r.With("end", formatCursor(spans, func(sp span) topology.Offset { return sp.to }))
	case v.Unread > 0:
		v.Next = s.r.With("start", formatCursor(spans, func(sp span) topology.Offset { return sp.from }))
	}
	return v, nil
}

// selectSpans returns the offsets of each selected partition from the requested position on.
func selectSpans(s *scanner, from string) (spans []span, err error) {
	probe, offset := core.Start{Kind: core.FromEnd}, int64(0)
	switch from {
	case "newest", "oldest", "live":
	case "offset":
		offset, err = s.r.number("offset", 64)
	case "time":
		if s.r.Get("start") == "" { // a relative time must not overtake the cursor
			probe.Kind = core.FromTime
			probe.Time, err = s.r.time()
		}
	default:
		err = core.Invalid("from %.40q: must be newest, oldest, offset, time or live", from)
	}
	only, badPartition := s.r.partition()
	first, count := topology.Partition(0), topology.Partition(s.topic.Partitions)
	switch err = cmp.Or(err, badPartition); {
	case err != nil:
		return nil, err
	case only != nil:
		first, count = *only, 1
	case count > maxBrowsePartitions:
		return nil, core.Invalid("partition: choose one, because the topic has more than %d", maxBrowsePartitions)
	}
	for i := range count {
		res, err := s.fetch(first+i, probe, 1)
		if err != nil {
			return nil, err
		}
		if probe.Kind == core.FromTime {
			if offset = res.Next; len(res.Records) > 0 {
				offset = res.Records[0].Offset
			}
		}
		spans = append(spans, span{first + i, max(res.Start, topology.Offset(offset)), res.HighWatermark})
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
	s, err := newScanner(r, r.Get("topic"))
	if err != nil {
		return nil, err
	}
	_, rec, err := s.selected()
	if err != nil {
		return nil, err
	}
	return download(valueOf(rec)), nil
}
