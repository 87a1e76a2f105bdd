package main

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"
)

func TestFeedReaderGetsExactlyItsRecords(t *testing.T) {
	event := func(n int) string {
		return fmt.Sprintf("id: after-%d\ndata: {\"value\":{\"seq\":\"%06d\"}}\n\n", n, n)
	}
	for _, c := range []struct {
		name, stream, lastID string
		missing              int
		wrong                bool
	}{
		{name: "complete", stream: event(1) + ":\n\n" + event(3), lastID: "after-3"},
		{name: "quiet", stream: "event: position\ndata: {}\nid: start\n\n", lastID: "start", missing: 2},
		{name: "gap", stream: event(3), lastID: "after-3", missing: 1},
		{name: "truncated", stream: event(1) + strings.TrimSuffix(event(3), "\n"), lastID: "after-1", missing: 1},
		{name: "repeated", stream: event(1) + event(1), wrong: true},
		{name: "other feed", stream: event(2), wrong: true},
		{name: "skipped", stream: "event: skipped\ndata: {}\n\n", wrong: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := &feedRound{feedLoad: feedLoad{feeds: 2}}
			for n := range 6 {
				r.writes = append(r.writes, &feedWrite{})
				r.writes[n].acked.Store(n != 5)
			}
			rd := &feedReader{round: r, feed: 1, received: map[int]time.Time{}}
			r.streams = []*feedReader{rd}

			err := rd.read(io.NopCloser(strings.NewReader(c.stream)))
			if (err != nil) != c.wrong {
				t.Fatalf("read returned %v", err)
			}
			if c.wrong {
				return
			}
			_, missing := r.deliveries(0)
			if missing != c.missing || string(rd.lastID) != c.lastID {
				t.Errorf("%d missing after %q, want %d after %q", missing, rd.lastID, c.missing, c.lastID)
			}
		})
	}
}
