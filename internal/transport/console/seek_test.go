//go:build integration || console

package console_test

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestReplayLeavesAGroupThatIsBehind(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	v := visit(t, b)
	b.Create("t", 1)
	for _, year := range []int{2018, 2019, 2021} {
		b.Add("t", 0, client.Record{Value: []byte("v"), Timestamp: time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)})
	}
	b.Do("POST /v1/groups/g/seek", `{"topic":"t","to":"offset","offset":1}`, nil)

	const replay = "/ui/group/seek?group=g&topic=t&to=time&time=2020-01-01"
	v.want(v.previewSeek(replay, "Unchanged: behind that time"), 200, "already there")
	if got := b.Committed("g", "t", 0); got != 1 {
		t.Errorf("the group is at %d, want 1", got)
	}
}
