package console

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/skeinmq/skein/internal/core/search"
)

const (
	// tailSize is how many records one update of a live tail can add.
	tailSize = 200
	// A tail that is further behind than this many offsets skips to the newest records. Without a filter,
	// that is the number of rows that its page keeps.
	maxTailBacklog         = 1000
	maxFilteredTailBacklog = 100_000
)

// tail describes what a live tail has not shown since it began.
type tail struct {
	Recreated  bool   // the topic was deleted and created again
	Skipped    int64  // offsets
	SkippedURL string // of the records from the first skipped one on
}

// follow runs one update of a live tail. The first shows the newest records. Each later one continues
// forwards from the cursor "start", so that a tail catches up after a pause or a burst.
//
// The URL also carries the tail: "began", "recreated", "skipped", and in "gap" the cursor of the first skip.
func follow(s *scan, q search.Query) (recordsView, error) {
	r := s.r
	isFirst := r.Get("start") == ""
	if isFirst {
		r.Form.Set("began", strconv.FormatInt(time.Now().UnixMilli(), 10))
	}
	if s.isRecreated() { // the new topic is read from its start
		r.Form.Del("start")
		r.Form.Del("gap")
		r.Form.Del("skipped")
		r.Form.Set("recreated", "true")
	}
	skipped, badSkipped := r.numberOr("skipped", 0)
	cursor, badCursor := parseCursor(r.Get("start"))
	if err := cmp.Or(badSkipped, badCursor); err != nil {
		return recordsView{}, err
	}
	spans, err := selectSpans(s, "live", q.Since)
	if err != nil {
		return recordsView{}, err
	}
	for i := range min(len(cursor), len(spans)) {
		if cursor[i] != unplaced {
			skipped += int64(spans[i].from - cursor[i]) // retention has overtaken the tail
		}
	}

	maxBacklog := int64(maxTailBacklog)
	if s.filter != nil {
		maxBacklog = maxFilteredTailBacklog
	}
	s.newestFirst = isFirst || s.countUnread(spans) > maxBacklog
	s.maxRecords = math.MaxInt64
	s.maxRows = tailSize
	if isFirst {
		s.maxRows = pageSize
	}
	selected := slices.Clone(spans)
	v, err := s.step(spans)
	if err != nil {
		return v, err
	}

	if s.newestFirst {
		if !isFirst {
			skipped += v.Unread
		}
		v.Unread = 0
		for i, sp := range selected {
			switch {
			case s.failed[sp.partition] == nil:
				spans[i].from = max(sp.from, sp.to)
			case isFirst:
				spans[i].from = unplaced
			}
		}
	} else {
		slices.Reverse(v.Rows)
	}
	gap := r.Get("gap")
	if skipped > 0 {
		gap = cmp.Or(gap, formatCursor(selected, startOf))
	}
	v.Tail = &tail{
		Recreated: r.Form.Has("recreated"), Skipped: skipped,
		SkippedURL: r.With("id", s.topic.ID, "from", "oldest", "start", gap, "gap", "", "skipped", "", "recreated", "", "fit", ""),
	}
	v.Next = r.With("id", s.topic.ID, "start", formatCursor(spans, startOf), "until", formatInstant(q.Until),
		"gap", gap, "skipped", skipped, "recreated", r.Get("recreated"), "began", r.Get("began"), "fit", v.Reading.fit)
	return v, nil
}
