package source

import (
	"reflect"
	"testing"

	"github.com/skeinmq/skein/internal/core/manifest"
)

func TestGroupSelection(t *testing.T) {
	type selection struct{ a, b, isDefault bool }
	for setting, want := range map[string]selection{
		"":                    {true, true, true},
		"groups:":             {true, true, true},
		"groups: ['!b']":      {true, false, true},
		"groups: '*'":         {true, true, false},
		"groups: [a]":         {true, false, false},
		"groups: ['*', '!b']": {true, false, false},
		"groups: []":          {},
		"groups: ''":          {},
	} {
		links, err := parse([]byte(minimal+"    "+setting+"\n"), ".")
		if err != nil {
			t.Fatalf("%q: %v", setting, err)
		}
		l := links[0]
		if got := (selection{l.Groups.Match("a"), l.Groups.Match("b"), l.DefaultGroups}); got != want {
			t.Errorf("%q selects %+v, want %+v", setting, got, want)
		}
	}
}

// A source only counts the retries if they are too many.
func TestM16NoOffsetPassesAnUnlistedRetry(t *testing.T) {
	retry := manifest.Retry{Offset: 3, Deliveries: 1}
	pending := []manifest.PendingRetry{{Partition: 1, Retry: retry}}
	d := &Description{found: map[string]manifest.Topic{"listed": {Partitions: 2}, "counted": {Partitions: 2}}}
	d.addNativeGroup(manifest.GroupOffsets{Name: "g", Topics: []manifest.TopicOffsets{
		{Topic: "listed", Offsets: [][2]int64{{1, 9}}, Retries: 1, Pending: pending},
		{Topic: "counted", Offsets: [][2]int64{{0, 9}, {1, 9}}, Retries: 2, Pending: pending},
	}})
	want := []manifest.Offset{
		{Topic: "listed"}, {Topic: "listed", Partition: 1, Offset: 9, Retries: []manifest.Retry{retry}},
		{Topic: "counted"}, {Topic: "counted", Partition: 1},
	}
	if got := d.Groups[0].Offsets; !reflect.DeepEqual(got, want) {
		t.Errorf("the offsets are %+v, want %+v", got, want)
	}
	if !reflect.DeepEqual(d.Held, map[string][]string{"g": {"counted"}}) || len(d.Notes) != 1 {
		t.Errorf("held back %v, with the notes %q", d.Held, d.Notes)
	}
}
