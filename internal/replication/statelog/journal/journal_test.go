package journal

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestK2HoldsResponsesForEarlierRecords(t *testing.T) {
	j := New(1<<20, nil)
	var got []string
	respond := func(value string) {
		Hold(j, func(value string, err error) { got = append(got, fmt.Sprint(value, "/", err)) })(value, nil)
	}
	expect := func(want ...string) {
		t.Helper()
		if !slices.Equal(got, want) {
			t.Errorf("got responses %q, want %q", got, want)
		}
		got = nil
	}
	respond("idle")
	expect("idle/<nil>")

	j.Add(1)
	respond("first")
	batch := j.Unwritten()
	j.Add(2)
	respond("second")
	expect()
	j.Written(batch)
	expect("first/<nil>")
	j.Abort(errors.New("deposed"))
	expect("/deposed")
}

func TestSnapshotsWhenTheLogOutgrowsTheState(t *testing.T) {
	var j *Journal
	j = New(100, func() { j.Add(strings.Repeat("s", 98)) })
	var at []int
	for i := 1; i <= 60; i++ {
		j.Add("10 bytes")
		if batch := j.Unwritten(); batch.Snapshot > 0 {
			at = append(at, i)
		}
	}
	if want := []int{11, 32, 53}; !slices.Equal(at, want) {
		t.Errorf("snapshots followed records %v, want %v", at, want)
	}
}
