package topics

import (
	"regexp"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
)

func TestDescribeShowsCreatorAndUnknownEnds(t *testing.T) {
	var out strings.Builder
	a := commands{Env: &command.Env{Out: &out}}
	topic := core.TopicInfo{Logs: []core.PartitionInfo{{Partition: 0}, {Partition: 1, EndUnknown: true}}}
	topic.Creator = "shop"
	if err := a.describeTopic(topic); err != nil {
		t.Fatal(err)
	}
	if !regexp.MustCompile(`(?s)Creator:? +shop\n.*\nPartition 1: its leader did not respond`).MatchString(out.String()) {
		t.Errorf("got:\n%s", &out)
	}
}

func TestDescribeShowsNoUnknownNumber(t *testing.T) {
	var out strings.Builder
	a := commands{Env: &command.Env{Out: &out}}
	known := core.PartitionInfo{Partition: 0, HighWatermark: 5, Bytes: 100}
	topic := core.TopicInfo{Logs: []core.PartitionInfo{known, {Partition: 1, EndUnknown: true, SizeUnknown: true}}}
	if err := a.describeTopic(topic); err != nil {
		t.Fatal(err)
	}
	if !regexp.MustCompile(`(?s)Records:? +unknown\nSize:? +unknown\n.*100 B.*( +unknown){5}\n`).MatchString(out.String()) {
		t.Errorf("got:\n%s", &out)
	}
}
