// Package client is the Go client for the Skein message broker.
//
// A [Client] discovers a cluster from one or more addresses. Create one per process; its
// producers, consumers and reads share its connections:
//
//	c, err := client.New(client.Config{Servers: []string{"localhost:9250"}})
//	if err != nil {
//		return err
//	}
//	defer c.Close()
//
// # Producing
//
// A [Producer] batches records, keeps those of each key in order, and retries without creating
// duplicates. [Producer.Send] waits until the records are acknowledged:
//
//	p, err := c.Producer(client.ProducerConfig{})
//	if err != nil {
//		return err
//	}
//	defer p.Close(ctx)
//	receipts, err := p.Send(ctx, client.Record{Topic: "orders", Key: key, Value: value})
//
// For higher throughput, [Producer.SendAsync] returns once a record is buffered and reports the
// result to a callback.
//
// # Consuming
//
// [Client.Consume] joins a consumer group, whose members share the partitions of their topics. It calls a
// function for each record, in order for each partition, and retries a failed call. A new group starts at
// the oldest record, and delivery is at least once:
//
//	cfg := client.ConsumerConfig{Group: "billing", Topics: []string{"orders"}}
//	err := c.Consume(ctx, cfg, func(ctx context.Context, rec *client.Record) error { return bill(ctx, rec) })
//
// [Client.ConsumeBatches] passes several records to each call, and can wait for them.
//
// A [Consumer] is such a member for a loop of your own. By default, a record counts as processed when the
// loop asks for the next one, and is committed soon afterwards:
//
//	k, err := c.Consumer(client.ConsumerConfig{Group: "billing", Topics: []string{"orders"}})
//	if err != nil {
//		return err
//	}
//	defer k.Close(ctx)
//	for rec, err := range k.Records(ctx) {
//		if err != nil {
//			return err
//		}
//		handle(rec)
//	}
//
// [ManualCommit] leaves commits to [Consumer.Commit], and [Consumer.Nack] schedules a failed record
// for redelivery. [Client.Read] reads one partition from an offset or a time, without a group.
// [Client.Stream] follows a whole topic or one key in the same way.
//
// # Work queues
//
// [Client.Work] runs a function for each record of a topic. Unlike in a group, any number of workers
// can share a partition, and a slow or failing record delays no other:
//
//	err := c.Work(ctx, client.WorkConfig{Queue: "resize", Topic: "images", Concurrency: 8},
//		func(ctx context.Context, job *client.Job) error { return resize(ctx, job.Value) })
//
// [Client.Enqueue] stores a job and returns its id, which [Client.GetJob], [Client.WaitJob],
// [Client.CancelJob] and [Client.RetryJob] take. [Client.ListJobs], [Client.PurgeQueue] and
// [Client.RetryDeadLetters] act on many jobs, and [Client.PutSchedule] makes the cluster enqueue them at
// set times.
//
// # Atomic writes
//
// [Client.Transact] writes records to several topics, all or none. [Client.Process] consumes,
// transforms and produces records exactly once. [Client.AppendAt] writes only if a partition ends
// at an expected offset.
//
// # Schemas
//
// Keys and values are bytes. Brokers can convert them with their schema registry: [Client.SendJSON],
// [Client.TransactJSON] and [EnqueueOptions] validate and encode JSON, and the Decode options turn it back
// into JSON. See [Schemas] and [Decoded].
//
// # Errors
//
// Errors are wrapped, and one error can match several of the package's sentinel errors, so test them
// with [errors.Is]. The error of a failed write reports whether it is safe to repeat:
//
//   - [ErrNotWritten]: nothing was written.
//   - [ErrOutcomeUnknown]: the records may have been written, so sending them again may duplicate
//     them.
//
// Other sentinels give the cause, such as [ErrUnavailable] for a transient failure and [ErrInvalid]
// for one that a retry cannot fix. If a broker rejected the request, [errors.As] yields an [*Error]
// with its status and explanation.
//
// # Retries
//
// The client retries transient failures, including broker failures and leader changes:
//
//	Send, SendAsync                     for ProducerConfig.Timeout, 2 minutes by default
//	Transact, AppendAt, a Job's methods for Config.RequestTimeout, 30 seconds by default
//	SendJSON, TransactJSON              likewise
//	Jobs, queues and schedules          likewise; a retry, purge or discard only while it had no effect
//	Commit, Nack                        for about 10 seconds
//	Records, Poll, Read, Process, Work  until the context is done
//	Consume, Stream, WaitJob            likewise
//	Ping, GrowTopic, Seek, Receive      not at all
//
// Retries are reported only to [Config.Logger].
//
// # Concurrency
//
// Clients, producers and consumers are safe for concurrent use by multiple goroutines, except that
// only one goroutine at a time may receive records from a consumer. Send callbacks and the functions
// in a configuration run on the client's goroutines or with its locks held, so they must not block.
//
// # Protocol
//
// The client uses HTTP/1.1 on port 9250. It connects directly to each partition's leader when it
// can, and through [Config.Servers] otherwise. Producers and consumers exchange Kafka record batches
// (magic 2), which brokers store without re-encoding. The package imports no broker code, and its
// only third-party dependency is a zstd codec.
package client
