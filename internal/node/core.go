package node

import (
	"context"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/metadata/admin"
	"github.com/skeinmq/skein/internal/queues"
)

// makeCore collects the services behind the core interfaces, and those behind the ACLs and quotas.
// Transports receive only n.core.
func (n *services) makeCore() (err error) {
	if n.admin, err = n.makeAdmin(); err != nil {
		return err
	}
	n.handleCalls(n.admin.Calls())
	n.makeProduceWarnings()
	n.makeDeadLetters(queues.NewRetrier(n.queues))
	n.jobs = queues.NewJobs(n.queues, queues.JobsConfig{
		Letters:    n.deadLetters,
		CheckDelay: n.producer.CheckRetained,
		Brokers:    func() int { return n.members.Cluster().Size() },
	})
	n.handleCalls(n.jobs.Calls())
	n.makeSchedules(n.jobs)
	n.core = core.Broker{
		Jobs: n.jobs, DeadLetters: n.deadLetters, SQSQueues: queues.NewSQS(n.queues, n.catalogue, n.groups.WithoutQueues()),
		Appender: n.producer, Outbox: n.outbox, Schedules: n.schedules,
		Fetcher: n.reads, Streams: n.consumers.Streamer, Blocked: n.consumers.Coordinator,
		Logs:   n.reads.LeaderLogs(n.store, logStarts{&n.logs}, n.leases),
		Groups: n.consumers.Coordinator, Offsets: n.consumers.Coordinator, KafkaGroups: n.kafkaGroups, ShareGroups: n.shareGroups,
		Metadata: currentMetadata{n.admin, n}, TopicAdmin: n.admin, GroupAdmin: &n.groups, ClusterAdmin: n.admin,
		SecurityAdmin: n.accounts, Transactions: n.transactions, Queues: n.queues, QueueLeases: n.queues.Leader,
	}
	if n.cfg.Auth.Enabled() {
		n.core = n.acls.Wrap(n.core, n.consumers.Coordinator)
	}
	return nil
}

func (n *services) makeProduceWarnings() {
	n.produceWarnings = admin.NewProduceWarnings(admin.ProduceWarningsConfig{
		Lookup: n.catalogue.Lookup, Members: n.members, Peers: &n.cluster,
		Logger: n.component("producing"),
	})
	n.handleCalls(n.produceWarnings.Calls())
}

// currentMetadata rejects requests for log bounds while this broker is cut off, and adds a topic's
// produce warning to its description.
type currentMetadata struct {
	core.Metadata
	n *services
}

func (m currentMetadata) DescribeTopic(ctx context.Context, c core.Caller, name string) (core.TopicInfo, error) {
	if err := m.n.quorum.checkConnected(); err != nil {
		return core.TopicInfo{}, err
	}
	info, err := m.Metadata.DescribeTopic(ctx, c, name)
	if err == nil {
		info.ProduceWarning = m.n.produceWarnings.Latest(info.ID)
	}
	return info, err
}
