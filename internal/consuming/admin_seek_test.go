package consuming

import (
	"errors"
	"math"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestRelativeSeekAndDryRun(t *testing.T) {
	r := newTestCluster(t)
	topic, w := r.topics.Create("t", 3), r.brokers[0]
	for range 10 {
		r.produceAll(topic, "1")
	}
	request := topology.SeekRequest{Topic: "t", To: topology.SeekShift, Shift: new(int64(1))}
	if _, err := w.s.Admin.Seek(t.Context(), "g", request); !errors.Is(err, topology.ErrInvalid) {
		t.Fatalf("relative seek of an unknown group: %v", err)
	}
	w.register("c", "g", earliest, "t")
	for _, step := range []struct {
		shift           int64
		dryRun, clamped bool
		to, committed   topology.Offset
	}{
		{shift: 4, dryRun: true, to: 4},
		{shift: 4, to: 4, committed: 4},
		{shift: -1, to: 3, committed: 3},
		{shift: math.MaxInt64, dryRun: true, clamped: true, to: 10, committed: 3},
		{shift: -5, clamped: true},
	} {
		lost := false
		r.set(func() {
			r.late = func(to topology.Ordinal, name string) error {
				if name == callSeek && to == 1 && !lost { // the retry must not shift again
					lost = true
					return errors.New("response lost")
				}
				return nil
			}
		})
		request.Shift, request.DryRun, request.Force = &step.shift, step.dryRun, !step.dryRun
		changes, err := w.s.Admin.Seek(t.Context(), "g", request)
		if err != nil || len(changes) != 3 || (len(request.Warnings(changes)) == 1) != step.clamped {
			t.Fatalf("%+v: %+v, %v", step, changes, err)
		}
		for i, c := range changes {
			if got := r.brokers[i].committed("g", topic, c.Partition); c.To != step.to || got != step.committed {
				t.Errorf("%+v: partition %d reported %d and committed %d", step, i, c.To, got)
			}
		}
	}
}

// The member still owns the partition, and its response is still open. Only the rewind voids it.
func TestD2AckDoesNotUndoASeek(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	w.register("c", "g", earliest, "t")
	w.produce(topic, 0, "0", "1")
	id := w.poll("c").id()
	if _, err := w.s.Admin.Seek(t.Context(), "g", topology.SeekRequest{Topic: "t", To: topology.SeekEarliest, Force: true}); err != nil {
		t.Fatal(err)
	}
	mustStatus(t, w.do(t.Context(), "POST", "/v1/consumer/commit?consumerId=c&ack="+id, "", ""), 409)
	if at := w.committed("g", topic, 0); at != 0 {
		t.Errorf("committed %d, want the offset of the seek", at)
	}
	w.want(w.poll("c"), "t@0=0", "t@1=1")
}
