package native

import (
	"testing"

	"github.com/skeinmq/skein/internal/lag"
)

func TestDeletedOffsetsLeaveTheStatus(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		r := newRing(t, 3)
		committed := r.now.UnixMilli()
		r.stands = []Standing{
			{Group: "g", Topic: "new", Partitions: 2, Committed: committed},
			{Group: "g", Topic: "new", Partitions: 2, Partition: 1, Committed: committed, End: 7, Member: "m"},
			{Group: "g", Topic: "old", Partitions: 1, Committed: committed, End: 100},
		}
		r.pass(30, nil)
		before, _ := r.judge("g").Group(t.Context(), "g")
		if before.Lag != 107 {
			t.Fatalf("with all offsets, the status is %+v", before)
		}

		r.stands = r.stands[:1]
		if restarts {
			for _, b := range r.brokers {
				b.save()
				b.open()
			}
		}
		r.pass(lag.MissedRounds+1, nil)
		after := r.ask("g", lag.OK)
		windows, _ := r.judge("g").usage()
		if after.Lag != 0 || after.Members != 0 || windows != 2 {
			t.Errorf("restart %t: %d windows, and the status %+v", restarts, windows, after)
		}
		ends, _ := r.judge("g").TopicEnds("new")
		if ends[1] != lag.Unknown {
			t.Errorf("restart %t: the end %d outlasts the partition's last sample", restarts, ends[1])
		}
	}
}

func TestWindowsOutlastAnOutageOfTheOnlyReporter(t *testing.T) {
	r := newRing(t, 3)
	judge := r.judge("g")
	reporter := r.brokers[(judge.self+1)%3]
	r.stands = []Standing{{Group: "g", Topic: "t", Partitions: 3, Partition: int32(reporter.self), End: 9, Committed: r.now.UnixMilli()}}
	r.pass(2, nil)
	reporter.unready = true
	r.pass(2*missed, nil)

	reporter.unready = false
	if err := judge.look(t.Context()); err != nil { // before the reporter's next refresh
		t.Fatal(err)
	}
	if _, ok := judge.state.Windows("g"); !ok {
		t.Error("the judge has dropped the group's windows")
	}
}

// The ends are exported as metrics, which must not outlast the broker's last group.
func TestTopicEndsFollowTheLastGroup(t *testing.T) {
	r := newRing(t, 3)
	r.stands = []Standing{{Group: "g", Topic: "t", Partitions: 3, End: 9, Committed: r.now.UnixMilli()}}
	r.pass(1, nil)
	r.stands = nil
	r.pass(12, nil)
	for _, b := range r.brokers {
		if topics := b.Topics(); len(topics) > 0 {
			t.Errorf("broker %d keeps the ends of %v", b.self, topics)
		}
	}
}

func TestWindowsOfADeletedTopicAreNotRestored(t *testing.T) {
	r := newRing(t, 1)
	r.stands = []Standing{{Group: "g", Topic: "t", TopicID: [16]byte{1}, Partitions: 1, Offset: 9, End: 9, Committed: r.now.UnixMilli()}}
	r.pass(1, nil)
	r.brokers[0].save()
	r.brokers[0].open()
	r.stands = []Standing{{Group: "g", Topic: "t", TopicID: [16]byte{2}, Partitions: 1, End: 3, Committed: r.now.UnixMilli()}}
	r.pass(1, nil)
	r.ask("g", lag.OK) // and no rewind
}
