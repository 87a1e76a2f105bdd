//go:build integration || console

package console_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
)

// addNumbers produces the values "n-FROM" to "n-(TO-1)" to topic t in one batch.
func addNumbers(v *visitor, from, to int) {
	var lines strings.Builder
	for n := from; n < to; n++ {
		fmt.Fprintf(&lines, "\"n-%d\"\n", n)
	}
	v.want("POST /v1/topic/t/messages "+lines.String(), 200, "", "Content-Type", "application/x-ndjson")
}

const shownNumber = `<pre class="kind-JSON">"n-(\d+)"`

// liveTail does what the script of a live tail does.
type liveTail struct {
	*visitor
	next, page string
}

// catchUp returns the numbers that the tail gains, oldest first.
func (l *liveTail) catchUp() (shown []string) {
	for {
		l.page = l.want("GET "+l.next, 200, "data-next")
		l.next = regexp.MustCompile(`data-next="(.*?)"`).FindStringSubmatch(l.page)[1]
		for _, m := range slices.Backward(regexp.MustCompile(shownNumber).FindAllStringSubmatch(l.page, -1)) {
			shown = append(shown, m[1])
		}
		if !strings.Contains(l.page, `data-seconds="0"`) {
			return shown
		}
	}
}

func TestLiveTailLosesNothingSilently(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	b.Create("t", 1)
	v := visit(t, b)
	tail := &liveTail{visitor: v, next: "/ui/topic?topic=t&from=live"}
	filtered := &liveTail{visitor: v, next: tail.next + "&q=n-10"}
	tail.catchUp()
	filtered.catchUp()

	addNumbers(v, 0, 450)
	if got := tail.catchUp(); !slices.Equal(got, numbers(0, 450)) || strings.Contains(tail.page, "skipped up to") {
		t.Errorf("after a burst the tail shows %v, want all records and no notice", got)
	}

	addNumbers(v, 450, 1500)
	if got := tail.catchUp(); !slices.Equal(got, numbers(1300, 1500)) {
		t.Errorf("far behind, the tail shows %v, want the newest 200", got)
	}
	tail.catchUp()
	notice := regexp.MustCompile(`skipped up to 850 records. <a href="(.*?)"`).FindStringSubmatch(tail.page)
	if notice == nil {
		t.Fatalf("the notice is missing from the next update:\n%s", tail.page)
	}
	if got, _ := v.collect(notice[1], shownNumber); !slices.Equal(got, numbers(450, 1500)) {
		t.Errorf("the notice leads to %v, want the records from 450 on", got)
	}
	if got := filtered.catchUp(); len(got) != 111 {
		t.Errorf("the filtered tail shows %v, want all 111 matches", got)
	}

	b.Do("DELETE /v1/topics/t", "", nil)
	b.Create("t", 1)
	addNumbers(v, 0, 240)
	if got := tail.catchUp(); !slices.Equal(got, numbers(0, 240)) || !strings.Contains(tail.page, "created again") {
		t.Errorf("the tail shows %v of a new topic, want all records and a notice", got)
	}
	v.want("GET "+notice[1], 404, "created again")
}
