package kafka

import (
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestFetchListReportsOnlyChanges(t *testing.T) {
	l := newFetchList(sessionRequest(0, 0, 3))
	if got := l.record(true); len(got) != 3 || len(l.session.Active) != 0 {
		t.Fatalf("a full response has %d partitions, and %v stay active", len(got), l.session.Active)
	}
	for _, step := range []struct {
		name                  string
		result                core.PartitionFetch // for partition 0
		changed, active, last bool
	}{
		{name: "nothing"},
		{"an error", core.PartitionFetch{Err: topology.ErrUnavailable}, true, true, false},
		{"the end of the error", core.PartitionFetch{}, true, false, false},
		{"a closer replica", core.PartitionFetch{ReadFrom: new(topology.Ordinal)}, true, true, false},
		{"records", core.PartitionFetch{HighWatermark: 1, Batches: [][]byte{{1}}}, true, true, true},
		{"a new end", core.PartitionFetch{HighWatermark: 5}, true, true, true},
		{"a new start", core.PartitionFetch{HighWatermark: 5, LogStart: 1}, true, true, true},
		{"records that did not fit", core.PartitionFetch{HighWatermark: 5, LogStart: 1}, false, true, true},
	} {
		l.apply(sessionRequest(1, 1, 1))
		step.result.Turn = l.partitions[0].Turn
		l.partitions[0] = step.result
		changed, active := len(l.record(false)) == 1, len(l.session.Active) == 1
		if last := l.partitions[0].Turn > l.partitions[2].Turn; changed != step.changed || active != step.active || last != step.last {
			t.Errorf("%s: changed %t, active %t, last %t", step.name, changed, active, last)
		}
	}
}

func TestFetchListActivatesPartitionsThatMove(t *testing.T) {
	l := newFetchList(sessionRequest(0, 0, 10))
	l.record(true)
	req := sessionRequest(1, 1, 0)
	req.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{Topic: "t", Partitions: []int32{1, 1, 9, 7, 6, 5, 4, 77}}}
	l.apply(req)
	var kept []topology.Partition
	for i, p := range l.partitions {
		if kept = append(kept, p.Partition); l.index[fetchKey{topic: "t", partition: int32(p.Partition)}] != i {
			t.Errorf("partition %d is not indexed at %d", p.Partition, i)
		}
	}
	if !slices.Equal(kept, []topology.Partition{0, 8, 2, 3}) || !slices.Equal(l.session.Active, []int{1}) || len(l.index) != 4 || l.nameBytes != 4 {
		t.Errorf("partitions %v remain, and indexes %v are active", kept, l.session.Active)
	}
}
