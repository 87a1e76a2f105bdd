// Package client is the Go client for the Skein message broker.
//
// A [Client] discovers the cluster from one or more bootstrap addresses. It connects directly to
// each partition's leader when it can, and through the bootstrap addresses otherwise. Producers,
// consumers and readers share its connections:
//
//   - A [Producer] writes records synchronously, or asynchronously with batching and backpressure.
//     It preserves order per key, retries without duplicates and returns a [Receipt] per record.
//   - A [Consumer] joins a consumer group, fetches from the partition leaders and commits offsets.
//     Delivery is at least once.
//   - [Client.Read] follows one partition without a group.
//
// # Errors and retries
//
// Calls retry across broker failures, leader changes and scaling until their context is done or
// their own timeout expires. Use [errors.Is] to tell [ErrNotWritten] from [ErrOutcomeUnknown], and
// [errors.As] with [Error] to inspect a broker's response.
//
// # Concurrency
//
// Clients, producers and consumers are safe for concurrent use unless documented otherwise. Send
// callbacks and functions in a configuration must not block, because they stall their caller.
//
// # Protocol
//
// The client uses HTTP/1.1 on port 9250. Records travel as Kafka record batches (magic 2), which
// brokers store without re-encoding. The package imports no broker code, and its only third-party
// dependency is a zstd codec.
package client
