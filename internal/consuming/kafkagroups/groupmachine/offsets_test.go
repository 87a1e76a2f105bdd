package groupmachine

import (
	"bytes"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestRepeatedPartitionsAreWrittenOnce(t *testing.T) {
	d := newDriver(t)
	written := func() int { return bytes.Count(bytes.Join(d.log, nil), []byte(`"partition"`)) }
	offsets := []Offset{{Partition: orders, Offset: 9}, {Partition: orders, Offset: 5}}
	for range 2 {
		d.expect(d.commitAll(outsider, offsets...).err, nil)
		d.failOver()
		d.expect(d.fetch().value[0].Offset, topology.Offset(5))
		d.expect(written(), 1)
	}
	partitions := []Partition{orders, {Topic: "uncommitted"}, orders}
	d.expect(call(d, func(r Reply[map[string]bool]) { d.m.DeleteOffsets("g", partitions, r) }).err, nil)
	d.expect(d.fetch().value[0].Offset, topology.Offset(-1))
	d.expect(written(), 2)
}

func TestAssignedOmitsInvalidTopics(t *testing.T) {
	assignment := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{
		{Topic: strings.Repeat("t", 250), Partitions: []int32{0}}, {Topic: orders.Topic, Partitions: []int32{0}},
	}}
	if got := Assigned(consumerProtocol, assignment.AppendTo(nil)); len(got) != 1 || got[0] != orders {
		t.Errorf("got %v, want only %v", got, orders)
	}
}
