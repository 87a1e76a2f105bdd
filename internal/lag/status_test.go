package lag

import "testing"

func TestCauseOfAGroupNamesItsTotalLag(t *testing.T) {
	g := GroupStatus{Partitions: []PartitionStatus{
		{Topic: "t", Status: Stop, Lag: 9, Cause: "lag is 9"},
		{Topic: "t", Partition: 1, Status: Stop, Lag: 164, Cause: "lag is 164"},
	}}
	Summarize(&g, false)
	if want := "total lag is 173; partition 0 of t: lag is 9"; g.Cause != want {
		t.Errorf("got %q, want %q", g.Cause, want)
	}
}
