package core

// Broker bundles all operations of one broker.
type Broker struct {
	Appender Appender
	Outbox   Outbox
	Fetcher  Fetcher
	Logs     Logs
	Streams  Streams
	Groups   Groups
	Offsets  Offsets
	Blocked  BlockedRecords
	Metadata Metadata

	Queues      Queues
	QueueLeases QueueLeases
	Jobs        Jobs
	DeadLetters DeadLetters
	Schedules   Schedules
	SQSQueues   SQSQueues

	KafkaGroups  KafkaGroups
	ShareGroups  ShareGroups
	Transactions Transactions

	TopicAdmin   TopicAdmin
	GroupAdmin   GroupAdmin
	ClusterAdmin ClusterAdmin

	SecurityAdmin SecurityAdmin
}
