// Package consuming implements native consumer groups behind the interfaces of package core: their
// members, deliveries and commits, which share one lock per group. It opens no connections, stores no
// records and does not decide leadership.
//
// # Components
//
// Service assembles these types.
//
//	Coordinator  coordinator.go      entry point of every group request
//	registrar    registration.go     joins, and membership gossip
//	membership   membership*.go      the table of groups and sessions
//	binder       topic_binding.go    subscriptions and their initial offsets
//	dispatcher   poll*.go            polls of local partitions
//	committer    commit.go, nack.go  commits and nacks of local deliveries
//	pollProxy    proxy_*.go          polls that span brokers
//	ackRouter    *_routing.go        commits and nacks that span brokers
//	Holder       holds.go            commits that wait for an HTTP transaction
//	Streamer     stream_*.go         streams with a group
//
// The packages below it know nothing of sessions or of the lock.
//
//	groupadmin   describe, seek, delete and lag
//	blocked      members' reports of failing records, and skips
//	redelivery   due retries; it writes dead letters with package deadletter
//	groupstate   settings, accounting and expiry
//	offsets      storage of committed offsets and retries
//	keyorder     the waits of partitions after a growth
//	assign       assignment of partitions to members
//	read         reads without a group, on top of package fetch
//	clusterview  topics, leaders and calls to peers
//
// # A poll
//
//  1. Coordinator.Poll finds the session. If peers may lead some of its partitions, pollProxy runs
//     the following steps at each leader.
//  2. dispatcher.applyAck commits or releases the previous response. Service.Run flushes such commits.
//  3. A collector claims each ready partition under group.mu, reads it without the lock, and
//     records the delivery if the claim still holds. The partitions share the response (poll_share.go).
//  4. dispatcher.respond checks the lease again and passes the response to the transport.
//  5. A following poll repeats steps 3 and 4 for a short time (poll_follow.go).
//
// # Guarantees
//
//   - Delivery is at least once. A committed offset passes only records that were acknowledged,
//     have a pending retry, or cannot be delivered: damaged, outside the log, or not representable
//     in the encoding. Only the session that holds a record can commit it, also during a handover.
//   - Only a request that names a response or offsets commits. PolarStreams' port is the exception,
//     which the files implicit_*.go implement. implicit_mode.go introduces them.
//   - Polls and commits require the leader's lease (P8). Deliveries from an earlier generation
//     cannot be committed (F14).
//   - A partition whose offsets are not loaded is not served. It never falls back to the reset policy.
//   - A consumer with an id is a member on all brokers, so they compute the same assignment. A
//     connection-bound consumer is a member only where it registered.
//   - Records that are missing locally are read from other replicas, not skipped.
//   - No lock is held while a response is written, and a waiting poll holds no buffer.
//
// # Locks
//
// The order is subscription.binding, the lock of groupstate.Settings, membership.mu, group.mu, and
// then the in-memory locks of package offsets. From membership.mu on, no lock is held during I/O or
// while an assignment is computed.
package consuming
