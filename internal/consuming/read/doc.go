// Package read serves the reads that need no consumer group: fetches by offset (fetcher.go), Kafka's
// Fetch and offset requests (LeaderLogs), and streams of partitions (stream_partitions.go). It decides
// which broker may serve a read and which bounds it may report. Package fetch then reads the records.
//
// Consumer groups build on it. They share its memory budgets, limits and stream slots, so each bound
// holds for the whole broker.
//
// # Shared readers
//
// A partitionReader turns partitions into events. A stream without a group either runs its own, or
// follows a sharedReader, which runs one for all streams of a topic at this broker:
//
//	local log --+                                       +--> queue --> stream
//	leader 1  --+--> partitionReader --> audienceIndex --+--> queue --> stream
//	leader 2  --+                        (key, headers)       (other streams are not woken)
//
// A stream changes between the two in these steps:
//
//  1. It subscribes, and remembers the shared reader's position. Its records are queued from there on.
//  2. Its own reader continues until it has reached that position. The target does not move, so a
//     stream can join while records keep arriving.
//  3. It joins: it stops its reader and writes its queue, without the records that it has sent.
//  4. It is dropped if its queue or the pool of all queues is full, or if the shared reader has
//     skipped records, pauses or stops. The queue is freed, and the stream starts again at step 1.
//
// Invariant: each record that a subscribed stream wants, from its position in step 1 to the shared
// reader's current position, is in its queue or was taken from there. So a joined stream that has written
// what it took may advance to the start of its queue, or with an empty queue to that current position.
// That is how an idle stream has a current event id without being woken, and where a dropped stream resumes.
//
// The shared reader never waits for a stream. It copies the matching events instead of lending out its
// batch, because a stalled client would otherwise hold memory that the reader needs. It matches records by
// their JSON, so a leader needs to know nothing of the streams. Its writers send the queues of joined
// streams (shared_writers.go).
package read
