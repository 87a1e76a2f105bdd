package zookeeper

import (
	"errors"
	"slices"
	"testing"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/lag"
)

func TestMistakesAreReportedTogether(t *testing.T) {
	_, err := NewLease(lag.ZooKeeperSettings{Servers: []string{"zk"}, Timeout: 1, Refresh: 1, Path: "here"}, zerolog.Nop())
	var keys []string
	for _, e := range err.(interface{ Unwrap() []error }).Unwrap() {
		var wrong *lag.SettingError
		if errors.As(e, &wrong) {
			keys = append(keys, wrong.Key)
		}
	}
	if want := []string{"servers[0]", "timeout", "refresh", "path"}; !slices.Equal(keys, want) {
		t.Errorf("mistakes in %v, want %v: %v", keys, want, err)
	}
	if _, err := NewOffsets(lag.ZooKeeperSettings{}, zerolog.Nop()); err == nil {
		t.Error("no servers, and no error")
	}
}

type observed []lag.Observation

func (o *observed) Observe(seen ...lag.Observation) { *o = append(*o, seen...) }
func (o *observed) Readings() []lag.Reading         { return nil }
func (o *observed) Unscanned() []lag.Span           { return nil }

func TestGroupsInZooKeeperAreNotGoneForKafka(t *testing.T) {
	o, err := NewOffsets(lag.ZooKeeperSettings{Servers: []string{"zk:2181"}}, zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	o.groups["old"] = map[place]bool{{"orders", 0}: true}
	var seen observed
	o.Beside(&seen, func(string) bool { return true }).Observe(lag.GroupGone{Group: "g"}, lag.Groups{Groups: []string{"new"}})
	if got := seen[1].(lag.Groups).Groups; !slices.Equal(got, []string{"new", "old"}) {
		t.Errorf("groups %v, want new and old", got)
	}
}
