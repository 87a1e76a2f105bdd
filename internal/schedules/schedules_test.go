package schedules

import (
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core"
)

func TestMergeSkipsNoName(t *testing.T) {
	// A page is written as its names, with "+" if it has more.
	for _, c := range []struct {
		pages string
		limit int
		want  string
	}{
		{"ac bd", 4, "abcd"},
		{"ac bd", 3, "abc+"},
		{"ab+ ce", 9, "ab+"},
		{"ad+ bc", 4, "abcd+"},
		{"", 1, ""},
	} {
		var pages []core.SchedulePage
		for _, text := range strings.Fields(c.pages) {
			names, more := strings.CutSuffix(text, "+")
			page := core.SchedulePage{More: more}
			for _, name := range names {
				page.Schedules = append(page.Schedules, core.ScheduleStatus{Schedule: core.Schedule{Name: string(name)}})
			}
			pages = append(pages, page)
		}
		merged, got := merge(pages, c.limit), ""
		for _, s := range merged.Schedules {
			got += s.Name
		}
		if merged.More {
			got += "+"
		}
		if got != c.want {
			t.Errorf("%q with limit %d: got %q, want %q", c.pages, c.limit, got, c.want)
		}
	}
}
