package access

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// oneQueue has the queue q on the topics t and private, and no other topic.
type oneQueue struct {
	core.Queues
	core.Fetcher
}

var twoTopics = topology.Queue{Name: "q", Topics: []string{"private", "t"}}

func (oneQueue) FindTopic(context.Context, core.Caller, string) (topology.Topic, error) {
	return topology.Topic{}, topology.ErrUnknownTopic
}

func (oneQueue) FindQueue(context.Context, core.Caller, string) (topology.Queue, error) {
	return twoTopics, nil
}

func (oneQueue) ChangeQueue(context.Context, core.Caller, core.QueueChange) (topology.Queue, bool, error) {
	return twoTopics, false, nil
}

func (oneQueue) DescribeQueue(context.Context, core.Caller, string) (topology.QueueStatus, error) {
	return topology.QueueStatus{Queue: twoTopics, QueueCounts: topology.QueueCounts{Backlog: 3}, Partitions: []topology.QueuePartition{
		{Topic: "private", QueueCounts: topology.QueueCounts{Backlog: 2}}, {Topic: "t", QueueCounts: topology.QueueCounts{Backlog: 1}},
	}}, nil
}

func (oneQueue) ListQueues(context.Context, core.Caller, string) ([]topology.QueueStatus, error) {
	return []topology.QueueStatus{{Queue: topology.Queue{Name: "other"}}, {Queue: twoTopics, QueueCounts: topology.QueueCounts{Backlog: 3}}}, nil
}

func (oneQueue) QueueEntries(context.Context, core.Caller, string, topology.QueueState, int) ([]topology.QueueEntry, error) {
	return []topology.QueueEntry{{Topic: "private"}, {Topic: "t", Reason: "no such address"}}, nil
}

func (oneQueue) Receive(ctx context.Context, _ core.Caller, r core.ReceiveRequest, respond core.Responder[core.ReceiveResult]) error {
	if r.Wait > 0 {
		<-ctx.Done()
		return ctx.Err()
	}
	_, err := respond(&core.ReceiveResult{})
	return err
}

func (oneQueue) Commit(context.Context, core.Caller, *core.OutboxRequest) (core.OutboxResult, error) {
	return core.OutboxResult{}, nil
}

func wrapQueue(g *testGuard) core.Broker {
	return g.Wrap(core.Broker{Queues: oneQueue{}, Fetcher: oneQueue{}, Outbox: oneQueue{}}, nil)
}

// Each operation succeeds with its ACLs, and fails without any one of them.
func TestQueuePermissions(t *testing.T) {
	change := func(r core.QueueChange) func(core.Broker) error {
		r.Name = "q"
		return func(b core.Broker) error { _, _, err := b.Queues.ChangeQueue(t.Context(), alice, r); return err }
	}
	patch := func(settings string) func(core.Broker) error {
		return change(core.QueueChange{Settings: []byte(settings)})
	}
	alter, read := allow("alter", "group", "q"), allow("read", "group", "q")
	readT, readPrivate := allow("read", "topic", "t"), allow("read", "topic", "private")
	for name, tc := range map[string]struct {
		call func(core.Broker) error
		acls []core.ACL
	}{
		"settings":  {patch(`{"lease":"1m","deadLetterTopic":null}`), []core.ACL{alter}},
		"configs":   {change(core.QueueChange{Settings: []byte("{}"), KafkaConfigs: map[string]*string{"a": nil}}), []core.ACL{allow("alter-configs", "group", "q")}},
		"subscribe": {change(core.QueueChange{AddTopics: []string{"t"}}), []core.ACL{read, readT}},
		"seek":      {change(core.QueueChange{Starts: []core.PartitionOffset{{Topic: "t"}}}), []core.ACL{read, readT}},
		"remove":    {change(core.QueueChange{RemoveTopics: []string{"t"}}), []core.ACL{allow("delete", "group", "q"), readT}},
		"replace":   {change(core.QueueChange{Topics: &[]string{"new"}}), []core.ACL{alter, readT, readPrivate, allow("read", "topic", "new")}},
		"push":      {patch(`{"push":"hook"}`), []core.ACL{alter, readT, readPrivate}},
		"dead letters": {patch(`{"deadLetterTopic":"out","deadlettertopic":""}`),
			[]core.ACL{alter, readT, readPrivate, allow("write", "topic", "out"), allow("create", "topic", "out")}},
		"receive": {func(b core.Broker) error {
			return b.Queues.Receive(t.Context(), alice, core.ReceiveRequest{Queue: "q", Topics: []string{"t", "private"}}, func(*core.ReceiveResult) (int, error) { return 0, nil })
		}, []core.ACL{read, readT, readPrivate}},
		"transaction": {func(b core.Broker) error {
			_, err := b.Outbox.Commit(t.Context(), alice, &core.OutboxRequest{Queue: "q", Topics: []core.OutboxRecords{{Topic: "out"}}})
			return err
		}, []core.ACL{read, allow("write", "topic", "out")}},
	} {
		if err := tc.call(wrapQueue(newTestGuard(tc.acls...))); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		for i, acl := range tc.acls {
			if err := tc.call(wrapQueue(newTestGuard(slices.Delete(slices.Clone(tc.acls), i, i+1)...))); !errors.Is(err, topology.ErrForbidden) {
				t.Errorf("%s without %+v: got %v, want a denial", name, acl, err)
			}
		}
	}
}

func TestQueuesHideTopics(t *testing.T) {
	g := newTestGuard(allow("all", "group", "q"), allow("describe", "topic", "t"))
	w := wrapQueue(g).Queues
	if s, err := w.DescribeQueue(t.Context(), alice, "q"); err != nil || len(s.Topics) != 1 || len(s.Partitions) != 1 || s.Backlog != 1 {
		t.Errorf("DescribeQueue: %+v, %v", s, err)
	}
	if list, err := w.ListQueues(t.Context(), alice, ""); err != nil || len(list) != 1 || len(list[0].Topics) != 1 || list[0].Backlog != 1 {
		t.Errorf("ListQueues: %+v, %v", list, err)
	}
	for topic, want := range map[string]int{"t": 1, "private": 0} {
		if list, err := w.ListQueues(t.Context(), alice, topic); err != nil || len(list) != want {
			t.Errorf("ListQueues of %s: %+v, %v", topic, list, err)
		}
	}
	if list, err := w.QueueEntries(t.Context(), alice, "q", "", 10); err != nil || len(list) != 1 {
		t.Errorf("QueueEntries: %+v, %v", list, err)
	}
	if q, _, err := w.ChangeQueue(t.Context(), alice, core.QueueChange{Name: "q", Settings: []byte("{}")}); err != nil || len(q.Topics) != 1 {
		t.Errorf("ChangeQueue: %+v, %v", q, err)
	}
	if !strings.Contains(g.log.String(), "change-queue") {
		t.Errorf("the audit log is %s", &g.log)
	}
}

func TestOnlyReadersOfATopicSeeItsJobsErrors(t *testing.T) {
	for operation, want := range map[core.Operation]string{core.OpDescribe: "", core.OpWrite: "", core.OpRead: "no such address"} {
		g := newTestGuard(allow("describe", "group", "q"), allow(operation, "topic", "t"))
		list, err := wrapQueue(g).Queues.QueueEntries(t.Context(), alice, "q", "", 10)
		if err != nil || len(list) != 1 || list[0].Reason != want {
			t.Errorf("with %s on the topic: %+v, %v", operation, list, err)
		}
	}
}

func TestReceiveIsMeteredAndRevoked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGuard(allow("read", "group", "q"), allow("read", "topic", "t"))
		g.setQuota(core.Quota{FetchBytesPerSecond: 100})
		receive := func(wait time.Duration) error {
			r := core.ReceiveRequest{Queue: "q", Topics: []string{"t"}, FetchLimits: core.FetchLimits{Wait: wait}}
			return wrapQueue(g).Queues.Receive(t.Context(), alice, r, func(*core.ReceiveResult) (int, error) { return 1000, nil })
		}
		if first, second := receive(0), receive(0); first != nil || !errors.As(second, new(*core.Throttled)) {
			t.Errorf("got %v and %v, want the second to be throttled", first, second)
		}
		time.Sleep(time.Minute)
		time.AfterFunc(time.Second/2, func() { g.policy.Store(&core.Policy{ACLs: g.policy.Load().ACLs[:1]}) })
		if err := receive(time.Hour); !errors.Is(err, topology.ErrForbidden) {
			t.Errorf("got %v, want a denial", err)
		}
	})
}
