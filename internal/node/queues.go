package node

import (
	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/consuming/queues"
	"github.com/skeinmq/skein/internal/consuming/queues/push"
	"github.com/skeinmq/skein/internal/consuming/queues/sharegroups"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/topics"
)

func (n *node) makeQueues() error {
	webhooks, err := push.Load(n.cfg.WebhooksFile)
	if err != nil {
		return err
	}
	logs := n.statelogConfig("queues")
	n.queues = queues.New(queues.Config{
		Config: logs, Ring: n.leadership,
		Topics: n.catalogue, Records: n.logs.Client(), Reads: n.reads, DeadLetters: deadLetterWriter{n: n, forQueues: true}, MemoryBytes: n.cfg.QueueMemory,
		HasLogs:      func(id uuid.UUID) bool { return len(n.store.TopicInfo(id)) > 0 },
		TopicDeleted: func(id uuid.UUID) bool { return n.catalogue.Known(id) == topics.Deleted },
		IsFull:       n.isFull, Age: n.ages.Age, CheckName: n.groups.CheckQueueName, PlanSeek: n.consumers.Admin.PlanSeek,
		Members: func(queue string) []topology.GroupMember { return n.shareGroups.Members(queue) },
		Backlog: n.archiver.Backlog, Compaction: n.store.Compaction,
		Broker:    func() core.Broker { return n.core },
		IsUser:    n.isOrdinaryUser,
		CheckPush: webhooks.Check,
		PushStatus: func(q topology.Queue, owner *core.PushOwner, topic string) topology.PushStatus {
			return n.push.Status(q, owner, topic)
		},
		Registerer: n.registry,
	})
	n.shareGroups = sharegroups.New(sharegroups.Config{
		Queues: n.queues, Catalog: n.queues.Coordinator,
		LookUpTopic: n.catalogue.Lookup, Partitions: n.catalogue, Leader: logs.Cluster.Leader,
		Members: n.kafkaGroups.MemberPool(),
	})
	n.push = push.New(push.Config{
		Webhooks: webhooks, Queues: n.queues.Leader, ChangeQueue: n.queues.ChangeQueue,
		Authorize: n.authorizePush, Logger: n.component("push"), Registerer: n.registry,
	})
	n.handleCalls(n.queues.Calls())
	return nil
}

func (n *node) isOrdinaryUser(principal string) bool {
	return n.cfg.Auth.Enabled() && principal != core.Superuser && n.accounts.IsUser(principal)
}

func (n *node) authorizePush(q *topology.Queue, owner *core.PushOwner, topic string) error {
	if !n.cfg.Auth.Enabled() {
		return nil
	}
	return n.acls.AuthorizePush(q, owner, topic)
}
