package console

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/search"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// maxBrowsePartitions bounds the reads of one page and the length of its cursor.
	maxBrowsePartitions = 256
	// defaultScanLimit is how many records a search reads before it asks whether to continue.
	defaultScanLimit = 1_000_000

	// concurrentProbes bounds the reads that look for the partitions' bounds, each of which may hold a record.
	concurrentProbes = 32
	// probeTimeout exceeds the longest wait for a fetch quota.
	probeTimeout = maxQuotaWait + 2*time.Second
)

type recordsView struct {
	Rows      []record
	Unread    int64  // offsets that remain
	Withheld  int64  // offsets that wait for open transactions
	Missing   bool   // the record that a link names is not stored
	Next      string // URL that continues the scan or the tail, or empty
	Damaged   bool
	Undecoded bool // the schema registry was unavailable
	Reading   reading
	Search    *progress // nil without a filter
	Tail      *tail     // nil unless the page is a live tail

	Unavailable *unavailable // nil if every partition was read
}

// unavailable describes the partitions that a page leaves out.
type unavailable struct {
	Subject string // "Partition 2 is"
	Err     error  // of the first
}

func describeFailed(failed map[topology.Partition]error) *unavailable {
	partitions := slices.Sorted(maps.Keys(failed))
	if len(partitions) == 0 {
		return nil
	}
	names := make([]string, len(partitions))
	for i, p := range partitions {
		names[i] = strconv.Itoa(int(p))
	}
	subject := "Partitions " + strings.Join(names, ", ") + " are"
	if len(partitions) == 1 {
		subject = "Partition " + names[0] + " is"
	}
	return &unavailable{subject, failed[partitions[0]]}
}

// progress describes a search, including its earlier steps.
type progress struct {
	Scanned, Found, Total int64
	Step                  string // URL of the next step, or empty if the search has ended or paused
	AtLimit               bool
	HasGaps               bool // some records were damaged, or could not be decoded
}

func showRecords(r *request) (any, error) {
	if r.Form.Has("tail") { // the button that starts a live tail with the form's conditions
		return redirect(r.With("from", "live", "tail", "", "offset", "", "time", "", "until", "")), nil
	}
	s, err := newScan(r, r.Get("topic"))
	if err != nil {
		return nil, err
	}
	showProduceWarning(r, r.ProduceWarning(s.topic.ID))
	q, err := readQuery(r)
	if err != nil {
		return recordsView{}, err
	}
	s.filter, err = compileQuery(q)
	if err != nil {
		return recordsView{}, err
	}
	if r.Get("from") == "live" {
		return follow(s, q)
	}
	return browse(s, cmp.Or(r.Get("from"), "newest"), q)
}

// IsRecordLink reports whether the URL names one record. The search form always sends the field "q".
func (r *request) IsRecordLink() bool {
	isSearch := slices.ContainsFunc([]string{"q", "key", "header", "field", "until", "start"}, r.Form.Has)
	return r.Get("from") == "offset" && r.Get("partition") != "" && !isSearch
}

// Position returns where the page's next search starts. That of a record's link covers the whole topic.
func (r *request) Position() url.Values {
	if r.IsRecordLink() {
		return nil
	}
	return r.Form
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
	if s.isRecreated() {
		return v, fmt.Errorf("%w: the topic was deleted and created again; press Find to start over", topology.ErrGone)
	}
	spans, err := selectSpans(s, from, q.Since)
	if err != nil {
		return v, err
	}
	s.newestFirst = from == "newest"
	s.maxRows = pageSize - int(found%pageSize)
	s.maxRecords = limit - scanned%limit
	v, err = s.step(spans)
	if err != nil {
		return v, err
	}
	if r.IsRecordLink() {
		isShown := len(v.Rows) > 0 && fmt.Sprint(v.Rows[0].Offset) == r.Get("offset")
		v.Missing = !isShown
	}
	// A relative time must not move between steps.
	next := []any{"id", s.topic.ID, "time", formatInstant(q.Since), "until", formatInstant(q.Until)}
	if s.newestFirst {
		next = append(next, "end", formatCursor(spans, endOf))
	} else {
		next = append(next, "start", formatCursor(spans, startOf))
	}
	if s.filter != nil {
		v.Search = &progress{Scanned: scanned + s.scanned, Found: found + int64(len(s.rows)), AtLimit: s.scanned >= s.maxRecords}
		v.Search.Total = v.Search.Scanned + v.Unread
		next = append(next, "scanned", v.Search.Scanned, "found", v.Search.Found, "fit", v.Reading.fit)
		v.Search.HasGaps = v.Damaged || v.Undecoded || r.Form.Has("gaps")
		if v.Search.HasGaps {
			next = append(next, "gaps", true)
		}
	}
	if v.Unread > 0 {
		v.Next = r.With(next...)
	}
	if v.Search != nil && !v.Search.AtLimit && len(s.rows) < s.maxRows {
		v.Search.Step = v.Next
	}
	return v, nil
}

// isRecreated reports whether the cursors in the URL belong to an earlier topic of the same name.
func (s *scan) isRecreated() bool {
	id := s.r.Get("id")
	return id != "" && id != s.topic.ID.String()
}

// step runs the scan, and describes what it has read and what it has not.
func (s *scan) step(spans []span) (recordsView, error) {
	err := s.run(spans)
	if err != nil && s.scanned == 0 { // otherwise the next step reports it, if it lasts
		return recordsView{}, err
	}
	unread := describeFailed(s.failed)
	if len(s.failed) == len(spans) && s.scanned == 0 && unread != nil {
		return recordsView{}, unread.Err
	}
	return recordsView{
		Rows: s.rows, Unread: s.countUnread(spans), Withheld: s.withheld,
		Damaged: s.damaged, Undecoded: s.decoder.unavailable, Unavailable: unread, Reading: newReading(s),
	}, nil
}

// countUnread leaves out the partitions that have failed, whose ends may be unknown.
func (s *scan) countUnread(spans []span) (offsets int64) {
	for _, sp := range spans {
		if s.failed[sp.partition] == nil {
			offsets += int64(max(0, sp.to-sp.from))
		}
	}
	return offsets
}

func formatInstant(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.RFC3339Nano)
}

// selectSpans returns the unread offsets of each selected partition.
func selectSpans(s *scan, from string, since time.Time) (spans []span, err error) {
	rd := s.reader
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
	began, badBegan := rd.r.numberOr("began", 0)
	first, count := topology.Partition(0), rd.topic.Partitions
	switch err = cmp.Or(err, badPartition, badStart, badEnd, badBegan); {
	case err != nil:
		return nil, err
	case only != nil:
		first, count = *only, 1
	case count > maxBrowsePartitions:
		return nil, core.Invalid("partition: choose one, because the topic has more than %d", maxBrowsePartitions)
	}
	// The probes run together and have their own deadline, so that a hung broker leaves time for the rest.
	spans = make([]span, count)
	failures := make([]error, count)
	withheld := make([]int64, count)
	var probes errgroup.Group
	probes.SetLimit(concurrentProbes)
	for i := range count {
		sp, probe := span{first + topology.Partition(i), topology.Offset(offset), math.MaxInt64}, core.Start{Kind: core.FromEnd}
		if i < len(ends) {
			sp.to = ends[i]
		}
		switch hasStart := i < len(starts); {
		case hasStart && starts[i] != unplaced:
			sp.from = max(sp.from, starts[i])
		case from == "time":
			sp.from = unplaced
			probe = core.Start{Kind: core.FromTime, Time: since, RecordTime: true}
		case hasStart:
			sp.from = unplaced
			probe = core.Start{Kind: core.FromTime, Time: time.UnixMilli(began)}
		}
		probes.Go(func() error {
			ctx, cancel := context.WithTimeout(rd.r.ctx, probeTimeout)
			defer cancel()
			failures[i] = confirmOutage(func() (err error) {
				spans[i], withheld[i], err = rd.fork(ctx).clip(sp, probe)
				return err
			})
			return nil
		})
	}
	_ = probes.Wait()
	for i, sp := range spans {
		s.withheld += withheld[i]
		if err := s.skip(sp.partition, failures[i]); err != nil {
			return nil, err
		}
	}
	return spans, nil
}

// clip narrows sp to the stored offsets from probe on. After an error it returns sp unchanged.
func (rd *reader) clip(sp span, probe core.Start) (_ span, withheld int64, _ error) {
	res, err := rd.fetch(sp.partition, probe, core.FetchLimits{MaxRecords: 1})
	if err != nil {
		return sp, 0, err
	}
	if probe.Kind == core.FromTime {
		if sp.from = res.next; len(res.records) > 0 {
			sp.from = res.records[0].Offset
		}
	}
	sp.from, sp.to = max(sp.from, res.start), min(sp.to, res.end)
	return sp, res.withheld, nil
}

// unplaced stands in a cursor for a partition that has been unavailable since the first step. It starts
// at the search's time, or at the time "began" of a live tail.
const unplaced topology.Offset = -1

func startOf(sp span) topology.Offset { return sp.from }
func endOf(sp span) topology.Offset   { return sp.to }

func formatCursor(spans []span, offsetOf func(span) topology.Offset) string {
	offsets := make([]string, len(spans))
	for i, sp := range spans {
		offsets[i] = strconv.FormatInt(int64(offsetOf(sp)), 10)
	}
	return strings.Join(offsets, " ")
}

func parseCursor(text string) (offsets []topology.Offset, _ error) {
	for field := range strings.FieldsSeq(text) {
		n, err := strconv.ParseInt(field, 10, 64)
		if err != nil || topology.Offset(n) < unplaced {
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
