// Package consuming serves consumers: groups and their members, who gets which partition, polls in three forms, long
// polls, commits, positions that survive restarts, and reads without a group (docs/design.md, section 7; docs/wire.md,
// section 5).
//
// Guarantees:
//
//   - At least once. A position moves only over records that were delivered, and over what cannot be: records that the
//     form of the answer leaves out, damage, and what is outside the log. Delivered means that a receipt (ack) or a commit
//     names the answer, or that the same origin asks again and has reached the answer: it was written to its end, and the
//     request comes over the same connection or the kernel says that the client has confirmed all of it. An origin is a
//     connection, or a consumer id for consumers that name it in each request. What another origin or member has open is
//     delivered again from the committed position. A member that does not own a partition cannot move its position.
//   - A stored position is a record of the positions log of its partition (topology.LogID.Positions). What is kept of it
//     in memory and in localdb is a function of that log below its high watermark, so it can be thrown away and built
//     again. A partition is served only once its view covers the log; until then polls wait or fail, and never take the
//     reset policy instead.
//   - Where a group starts is decided when it meets the topic: at registration, or when a topic that it registered for
//     comes to exist. See Service.bind.
//   - Answers in JSON are valid JSON whatever bytes were produced. Binary answers are exactly those of docs/wire.md, 5.2.1.
//   - A record that a consumer refuses (nack) is a record of the positions log beside the position: a retry. The group reads past
//     it until it is due; then it is delivered by itself. It ends when it is dealt with, or is on a majority in the topic of
//     dead letters. See retry.go, nack.go, redeliver.go, retrywatch.go, deadletter.go, timeouts.go.
//   - One that reads its answer slowly slows nobody else: while an answer is written no lock is held, its time is
//     bounded, and the memory of all answers is bounded by handing out smaller ones.
//   - A partition costs a few bytes before it is delivered or has a position. A long poll that waits costs a goroutine and
//     no work, and holds no buffers; it is woken by the store when a partition of its member advances.
//   - Who owns which partition is computed when somebody asks, and holds until it is computed again. The store never waits
//     for that.
//
// In a cluster (Config.Cluster), also:
//
//   - Members of groups are served with what this broker leads under a lease, which is checked again just before an answer
//     is written, and for each commit (P8). Positions are loaded when this broker begins to lead, up to where its generation
//     begins, once it has all of their log; commits of an earlier generation are refused (F14).
//   - A consumer that names its id in each request is a member at all brokers, whichever it registered with: they tell each
//     other of registrations and goodbyes, now and then that it lives, and compare every few seconds what they know. Its first registration counts everywhere,
//     it lives as long as any broker is asked by it, and it stays gone after a goodbye. So all brokers compute the same
//     owners. One that its connection stands for registers with each broker, and is a member where it did.
//   - Such a consumer may poll and commit through any broker. That one serves what it leads and asks the others, with an
//     explicit ack; of what they had ready and did not go to the client nothing is committed. See around.go. At the tail the polls that wait at others stay for the next poll of the consumer: standing.go.
//   - Where a group begins is stored for each partition. Where nobody led a partition then, it is decided when somebody does:
//     a group that begins at the end begins where the log stood when it registered. One that was there before, at a broker that
//     was alone then and stored less, begins at the beginning: see before.go.
//   - Records that this broker lacks come from other replicas, and are never passed over. Reads without a group need no
//     leader where this broker has the log.
//
// Locks, in the order they are taken: subscription.binding (where a group begins on a topic, on disk), Topic.loading
// (positions that are loaded from disk), Store.saveMu, Service.settingsMu, Service.mu (who is registered), group.mu (members, cursors, open
// answers of one group), Store.mu (which positions are to be written), Log.mu (positions of one partition).
// From Service.mu on no disk, log, connection or computation is waited for.
//
// The package does not decide who leads a partition, stores no records itself and opens no connection to other brokers.
package consuming
