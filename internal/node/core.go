package node

import (
	"github.com/skeinmq/skein/internal/consuming/queues"
	"github.com/skeinmq/skein/internal/core"
)

// makeCore collects the services behind the core interfaces. Transports receive only n.core.
func (n *node) makeCore() (err error) {
	if n.admin, err = n.makeAdmin(); err != nil {
		return err
	}
	n.handleCalls(n.admin.Calls())
	n.makeProduceWarnings()
	n.makeDeadLetters(queues.NewRetrier(n.queues))
	jobs := queues.NewJobs(n.queues, queues.JobsConfig{
		Letters:    n.deadLetters,
		CheckDelay: n.producer.CheckRetained,
		Brokers:    func() int { return n.members.Cluster().Size() },
	})
	n.handleCalls(jobs.Calls())
	n.makeSchedules(jobs)
	n.core = core.Broker{
		Jobs: jobs, DeadLetters: n.deadLetters, SQSQueues: queues.NewSQS(n.queues, n.catalogue, n.groups.WithoutQueues()),
		Appender: n.producer, Outbox: n.outbox, Schedules: n.schedules,
		Fetcher: n.reads, Streams: n.consumers.Streamer, Blocked: n.consumers.Coordinator,
		Logs:   n.reads.LeaderLogs(n.store, logStarts{n}, n.leases),
		Groups: n.consumers.Coordinator, Offsets: n.consumers.Coordinator, KafkaGroups: n.kafkaGroups, ShareGroups: n.shareGroups,
		Metadata: currentMetadata{warnedMetadata{n.admin, n.produceWarnings}, &n.quorum}, TopicAdmin: n.admin, GroupAdmin: &n.groups, ClusterAdmin: n.admin,
		SecurityAdmin: n.accounts, Transactions: n.transactions, Queues: n.queues, QueueLeases: n.queues.Leader,
	}
	if n.cfg.Auth.Enabled() {
		n.restrictAccess()
	}
	return nil
}
