// Package producing implements core.Appender (docs/internals/producing.md).
//
// A write takes these steps:
//
//  1. Producer resolves the topic, and decodes and partitions the records (append.go). Those with an
//     idempotency key then go to their leaders, which claim the key (idempotent.go).
//  2. Coalescer copies the records into the open batch of their log, in the pipeline of their range.
//  3. A pipeline writes the batches of all its logs as one group commit while the next one fills.
//     If commits are slow, several are in flight (overlap.go).
//  4. If this broker leads the range, the batches go to the Replicator (deliver_local.go). Otherwise
//     they go to the leader in one frame (forward.go) and join its group commit.
//  5. The request is acknowledged when its group commit is done.
//
// Guarantees:
//   - Records of one log from one stream, or from consecutive requests, are stored in order, even
//     across leader changes.
//   - Requests that do not overlap in time never share a batch.
//   - An unwritable range delays no other. Its requests wait up to the produce timeout.
//   - Memory is reserved before use, from pools whose order keeps brokers from waiting for each
//     other in a circle (memory.go). A burst waits at the brokers that received it (forward_queue.go).
//   - Every outcome is written, not written or unknown.
//   - A forwarded batch is stored once however often it is sent (F15). So is a client batch with a
//     producer ID, within CoalescerConfig.Producers.
//   - A request with an idempotency key is stored once, whichever brokers receive it, within
//     ProducerConfig.Idempotency. Its records are written in the generation of their claim or not
//     at all.
//   - A topic that keeps key order has no record beyond a boundary that was placed with a count before
//     it (growth_fence.go).
//   - A record with a shared key is stored once in core.SharedKeyWindow (shared_key.go).
package producing
