//go:build integration

package cli

import (
	"fmt"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
)

func TestGroupSeekSkipsToAPastTimeOnlyAsKafkasToolsDo(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.Create("t", 1)
	for _, year := range []int{2018, 2019, 2021} {
		b.Add("t", 0, client.Record{Value: []byte("v"), Timestamp: time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)})
	}
	wantRun(t, b, 0, "t 0 - 1", "groups seek g -t t --to 1")
	for _, step := range []struct {
		flags, output string
		committed     int
	}{
		{"--to 2020-01-01 --time record --force --dry-run", "t 0 1 1", 1},
		{"--to 2020-01-01 --time record --force --dry-run", "the group is behind that time on 1 of 1 partition", 1},
		{"--to 2020-01-01 --time record --force", "t 0 1 1", 1},
		{"--to-datetime 2020-01-01 --dry-run", "t 0 1 2", 1},
		{"--to-datetime 2020-01-01 --yes", "t 0 1 2", 2},
	} {
		wantRun(t, b, 0, step.output, fmt.Sprint("groups seek g -t t ", step.flags))
		if got := b.Committed("g", "t", 0); got != step.committed {
			t.Errorf("after %s, the group is at %d, want %d", step.flags, got, step.committed)
		}
	}
}
