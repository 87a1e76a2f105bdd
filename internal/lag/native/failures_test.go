package native

import (
	"testing"

	"github.com/skeinmq/skein/internal/lag"
)

func TestGroupWhoseRecordsFailIsNotOK(t *testing.T) {
	r := newRing(t, 3)
	began := r.now.UnixMilli()
	for p := range int32(6) { // no lag, and a single failure on each partition
		r.stands = append(r.stands, Standing{
			Group: "g", Topic: "t", Partitions: 7, Partition: p, Offset: 9, End: 9, Committed: began,
			Failures: lag.Failures{Retries: 1, DeadLetters: 2, Streak: 1, First: began, Last: began},
		})
	}
	r.pass(1, nil)
	if g := r.ask("g", lag.Warn); g.Lag != 0 || g.Retries != 6 || g.DeadLetters != 12 {
		t.Errorf("%+v", g)
	}
	r.pass(3, nil)
	if g := r.ask("g", lag.Err); g.Partitions[0].Status != lag.Stall || g.Cause != "records are failing: 6 since the last success (unassigned)" {
		t.Errorf("%+v", g)
	}

	for i := range r.stands {
		r.stands[i].Failures.Retries = 0 // all were given up
	}
	r.pass(60, nil)
	r.ask("g", lag.Warn)

	r.stands = append(r.stands, Standing{Group: "g", Topic: "t", Partitions: 7, Partition: 6, Offset: 9, End: 9, Committed: r.now.UnixMilli()})
	r.pass(1, nil)
	r.ask("g", lag.OK)
}
