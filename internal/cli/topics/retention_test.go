package topics

import (
	"regexp"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
)

func TestRetentionNamesQueuesJobsAndGaps(t *testing.T) {
	var out strings.Builder
	a := commands{Env: &command.Env{Out: &out}}
	err := a.describeRetention(core.TopicRetention{
		Topic: "t", RetainUnsettled: true, LimitBytes: 1 << 20, UnreportedPartitions: 2,
		Queues: []core.QueueRetention{{Queue: "mail", Job: "t:0:7", State: "waiting"}, {Job: "t:1:0"}},
	})
	want := regexp.MustCompile(`(?s)rejected above 1.*mail .* t:0:7 +waiting.*\(hidden\) .* t:1:0.*respond: 2`)
	if err != nil || !want.MatchString(out.String()) {
		t.Errorf("error %v, output:\n%s", err, &out)
	}
}
