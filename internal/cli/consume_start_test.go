//go:build integration

package cli

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestReadersStartInsideABatch(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.Create("t", 1)
	first := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	var lines strings.Builder
	for day := range 5 {
		fmt.Fprintf(&lines, `{"value":%d,"timestamp":%d}`+"\n", day, first.AddDate(0, 0, day).UnixMilli())
	}
	mustRun(t, b, lines.String(), "produce", "t", "--records", "--expected-offset", "0") // one request
	var page struct{ Records []struct{ Offset int } }
	for _, query := range []string{"last=2", "time=2026-01-04T00:00:00Z&clock=record"} {
		if b.Do("GET /v1/topic/t/partitions/0/records?"+query, "", &page); len(page.Records) != 2 || page.Records[0].Offset != 3 {
			t.Errorf("%s: %+v", query, page)
		}
	}
	const byTime = "--from 2026-01-04T00:00:00Z --time record"
	mustRun(t, b, "", "groups", "seek", "g", "--topic", "t", "--to", "2026-01-04T00:00:00Z", "--time", "record")
	for _, flags := range []string{byTime, byTime + " --follow -n 2", "--offset -2", "--offset 3", "--group g -n 2"} {
		if r := run(t, b, "", strings.Fields("consume t "+flags)...); !slices.Equal(strings.Fields(r.out), []string{"3", "4"}) {
			t.Errorf("%s printed %q: %s", flags, r.out, r.err)
		}
	}
}
