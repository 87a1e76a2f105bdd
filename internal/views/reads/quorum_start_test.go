package reads

import (
	"errors"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestP12StartNeedsAMajorityOfRunningReplicas(t *testing.T) {
	c := newFakeCluster(3)
	want := func(when string, start topology.Offset, wantErr error) {
		t.Helper()
		if got, err := c.brokers[2].starts.Highest(t.Context(), testLog, testToken); got != start || !errors.Is(err, wantErr) {
			t.Errorf("%s: start %d, %v; want %d, %v", when, got, err, start, wantErr)
		}
	}
	c.brokers[1].start.Store(7)
	c.brokers[0].down = true
	want("without the leader", 7, nil)
	c.brokers[1].down = true
	want("cut off", 0, topology.ErrUnavailable)
	c.brokers[0].stopped, c.brokers[1].stopped = true, true
	want("last survivor", 0, nil)
}

// The leader has stopped. One follower's copy begins at 7, and it has no logical start.
func TestA3EarliestIsNeverAboveArchivedRecords(t *testing.T) {
	for name, tc := range map[string]struct {
		lagging       int
		otherEnd      topology.Offset // StoredStartsEnd of the other follower
		otherStopped  bool
		want, deleted topology.Offset
	}{
		"this broker lags":      {lagging: 2, otherEnd: 3, want: 2},
		"its peer lags":         {lagging: 1, otherEnd: 3, want: 2},
		"last survivor":         {lagging: 2, otherEnd: 3, otherStopped: true},
		"deleted, never tiered": {lagging: 1, want: 7, deleted: 7},
	} {
		c := newFakeCluster(3)
		self, other := c.brokers[2], c.brokers[3-tc.lagging]
		self.hasArchive, c.brokers[0].down, c.brokers[0].stopped = true, true, true
		c.brokers[tc.lagging].start.Store(7)
		other.startsEnd, other.down, other.stopped = tc.otherEnd, tc.otherStopped, tc.otherStopped
		if got, err := self.starts.Highest(t.Context(), testLog, testToken); err != nil || got != tc.want || self.deleted != tc.deleted {
			t.Errorf("%s: start %d, %v, deleted below %d; want %d and %d", name, got, err, self.deleted, tc.want, tc.deleted)
		}
	}
}
