package access

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// copyingQueue reads the topic t, and accepts every request.
type copyingQueue struct {
	core.Queues
	settings topology.QueueSettings
	findErr  error
	received *core.ReceiveRequest
}

func (q *copyingQueue) FindQueue(context.Context, core.Caller, string) (topology.Queue, error) {
	return topology.Queue{Topics: []string{"t"}, QueueSettings: q.settings}, q.findErr
}

func (*copyingQueue) ChangeQueue(context.Context, core.Caller, core.QueueChange) (topology.Queue, bool, error) {
	return topology.Queue{}, false, nil
}

func (q *copyingQueue) Receive(_ context.Context, _ core.Caller, r core.ReceiveRequest, _ core.Responder[core.ReceiveResult]) error {
	q.received = &r
	return nil
}

// oneGroup reads the topic t, and accepts every request.
type oneGroup struct{ core.GroupAdmin }

func (oneGroup) DescribeGroup(context.Context, core.Caller, string) (d topology.GroupDetail, _ error) {
	d.Members = []topology.GroupMember{{Topics: []string{"t"}}}
	return d, nil
}

func (oneGroup) UpdateGroup(context.Context, core.Caller, string, []byte) (topology.GroupSettings, error) {
	return topology.GroupSettings{}, nil
}

type anyShareGroup struct{ core.ShareGroups }

func (anyShareGroup) Heartbeat(context.Context, core.Caller, core.ShareHeartbeat) (core.ConsumerAssignment, error) {
	return core.ConsumerAssignment{}, nil
}

// brokerForMember allows everything to the group a, and adds own.
func brokerForMember(queue *copyingQueue, own ...core.ACL) core.Broker {
	ofGroup := []core.ACL{
		allowTo("Group:a", "all", "topic", "*"), allowTo("Group:a", "all", "group", "*"), allowTo("Group:a", "write", "schedule", "reserved"),
	}
	b := core.Broker{Queues: queue, GroupAdmin: oneGroup{}, ShareGroups: anyShareGroup{}, Schedules: noSchedules{}, Fetcher: &feedSigner{}}
	return newTestGuard(slices.Concat(ofGroup, own)...).Wrap(b, nil)
}

func wantOutlives(t *testing.T, what string, err error, isRejected bool) {
	t.Helper()
	outlives := errors.Is(err, topology.ErrForbidden) && strings.Contains(err.Error(), "outlives your token")
	if outlives != isRejected || !outlives && err != nil {
		t.Errorf("%s: got %v; want a rejection: %t", what, err, isRejected)
	}
}

func TestCustomDeadLetterTopicNeedsOwnACLs(t *testing.T) {
	write, read := allowTo("OIDC:ann", "write", "topic", "custom"), allowTo("OIDC:ann", "read", "topic", "t")
	for name, tc := range map[string]struct {
		target     string
		own        []core.ACL
		isRejected bool
	}{
		"the default": {"dlq.q", nil, false},
		"only read":   {"custom", []core.ACL{read}, true},
		"only write":  {"custom", []core.ACL{write}, true},
		"both":        {"custom", []core.ACL{read, write}, false},
	} {
		b := brokerForMember(&copyingQueue{}, tc.own...)
		patch := fmt.Appendf(nil, `{"deadLetterTopic":%q}`, tc.target)
		_, _, err := b.Queues.ChangeQueue(t.Context(), memberOf("a"), core.QueueChange{Name: "q", Settings: patch})
		wantOutlives(t, name+", queue", err, tc.isRejected)
		_, err = b.GroupAdmin.UpdateGroup(t.Context(), memberOf("a"), "q", patch)
		wantOutlives(t, name+", consumer group", err, tc.isRejected)
	}
}

func TestAddingATopicToAQueueThatCopiesNeedsOwnRead(t *testing.T) {
	pushes := topology.QueueSettings{Push: "hook"}
	for name, tc := range map[string]struct {
		queue      copyingQueue
		topic      string
		isRejected bool
	}{
		"a push":               {copyingQueue{settings: pushes}, "payroll", true},
		"custom dead letters":  {copyingQueue{settings: topology.QueueSettings{DeadLetterTopic: "custom"}}, "payroll", true},
		"default dead letters": {copyingQueue{settings: topology.QueueSettings{DeadLetterTopic: "dlq.q"}}, "payroll", false},
		"a new queue":          {copyingQueue{findErr: topology.ErrUnknownGroup}, "payroll", false},
		"a topic that it has":  {copyingQueue{settings: pushes}, "t", false},
		"an own topic":         {copyingQueue{settings: pushes}, "own", false},
	} {
		b := brokerForMember(&tc.queue, allowTo("OIDC:ann", "read", "topic", "own"))
		ctx, ann, topics := t.Context(), memberOf("a"), []string{tc.topic}
		for way, change := range map[string]core.QueueChange{
			"add":     {Name: "q", AddTopics: topics},
			"replace": {Name: "q", Topics: &topics},
			"seek":    {Name: "q", Starts: []core.PartitionOffset{{Topic: tc.topic}}},
		} {
			_, _, err := b.Queues.ChangeQueue(ctx, ann, change)
			wantOutlives(t, name+", "+way, err, tc.isRejected)
		}
		err := b.Queues.Receive(ctx, ann, core.ReceiveRequest{Queue: "q", Topics: topics}, nil)
		wantOutlives(t, name+", receive", err, tc.isRejected)
		if err == nil && tc.queue.received.MustExist {
			t.Errorf("%s: the receive cannot subscribe", name)
		}
		_, err = b.ShareGroups.Heartbeat(ctx, ann, core.ShareHeartbeat{Group: "q", Topics: topics})
		wantOutlives(t, name+", heartbeat", err, tc.isRejected)
	}
}

func TestMemberReceivesWithoutTheCoordinator(t *testing.T) {
	queue := &copyingQueue{findErr: topology.ErrUnavailable}
	err := brokerForMember(queue).Queues.Receive(t.Context(), memberOf("a"), core.ReceiveRequest{Queue: "q", Topics: []string{"t"}}, nil)
	if err != nil || !queue.received.MustExist {
		t.Errorf("got %+v, %v; want a receive that adds no topic", queue.received, err)
	}
}

func TestReservedScheduleNameNeedsAnOwnACL(t *testing.T) {
	onTopic := allowTo("OIDC:ann", "write", "topic", "t")
	put := func(name string, own ...core.ACL) error {
		r := core.SchedulePut{Definition: core.ScheduleDefinition{Topic: "t"}}
		r.Name = name
		_, _, err := brokerForMember(nil, own...).Schedules.PutSchedule(t.Context(), memberOf("a"), r)
		return err
	}
	wantOutlives(t, "a free name", put("free", onTopic), false)
	wantOutlives(t, "the group's name", put("reserved", onTopic), true)
	wantOutlives(t, "an own name", put("reserved", onTopic, allowTo("OIDC:ann", "write", "schedule", "reserved")), false)
}
