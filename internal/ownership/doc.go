// Package ownership elects the leader of each range of the ring.
//
// A generation is one leadership term of a range. It has a version, a leader and a fixed set of
// replicas, normally three. To change any of that, the replicas close the generation with a decision,
// which names its successors and the offset at which each log ends. Each generation is one instance of
// single-decree Paxos: its replicas are the acceptors, and the decision is the value. Ids such as O2
// refer to the rules in docs/internals/ownership.md.
//
// # A failover
//
// Broker 0 leads, and dies. Brokers 1 and 2 follow. testdata/failover.trace has every message and write.
//
//  1. Broker 1 notices, and broker 2 confirms that the leader is down (detector.go). As the first
//     follower, broker 1 starts a change (policy.go) with the reason "failover" (reason.go).
//  2. Phase one (propose.go): it sends a new ballot to the replicas. Each persists a promise, seals the
//     generation against appends, and returns its log ends (acceptor.go).
//  3. With a majority of promises, it decides (decide.go): it will lead the next version, and each log
//     ends at the highest end among the promises. A tail that only one promiser has is copied first.
//  4. Phase two (accept.go): it sends the decision to the replicas, and each persists it. Once a
//     majority has, the decision is final.
//  5. It commits the decision (learner.go) and announces it (announcer.go). Each replica truncates its
//     logs to the decided ends, and opens the successor. A broker that misses the announcement fetches
//     the decision later (gossiper.go).
//
// # Why two leaders cannot both commit
//
// Appending a record, sealing and accepting each need a majority of the same replicas, and any two
// majorities share a replica.
//
//   - The old leader may be alive, and unaware. But a majority is sealed before a decision is made, so
//     no later append reaches a majority. Whatever did reach one is in some promise, and so lies below
//     the decided end. Other appends may lie above it, and are truncated.
//   - Two proposers may compete. A replica rejects any ballot below the one that it has promised. If the
//     lower ballot had a majority of acceptances first, the higher one finds its decision in a promise,
//     and must adopt it. Either way, one decision closes the generation.
//   - That decision names each leader with its disk and incarnation, so a restarted leader has to close
//     its own generation like any other proposer (O15). A replaced disk has forgotten its promises, and
//     therefore has no vote (disks.go).
//
// None of this depends on clocks or on the failure detector. Leases only keep an old leader from serving
// consumer groups (P8).
//
// # When a proposer dies
//
// An attempt lives in memory, but promises and acceptances are persisted before they are answered (O5).
// A seal is never undone. The range takes no writes while a majority is sealed, until a decision closes
// the generation. A replica that stays sealed therefore proposes itself after a delay, with a higher
// ballot (backoff.go), and the reason "finish" if no other applies. It needs a majority like any other
// proposer, and what it decides depends on their promises:
//
//   - If none has an accepted decision, none can be final, and it makes its own. That is the case if the
//     first proposer died between the phases. Tails that were copied meanwhile merely raise the log ends.
//   - Otherwise it adopts the decision with the highest ballot, even one that names the dead proposer as
//     the leader. An ordinary failover then follows. testdata/adoption.trace shows that.
//
// # A split
//
// Broker 2 is added to a cluster of two, and the placement (planner.go) gives it half of broker 1's
// range. See split.go and testdata/split.trace.
//
//  1. Broker 2 asks broker 1 for its part, and broker 1 checks that broker 2 responds.
//  2. Broker 1 runs both phases among the old replicas. The decision has two successors: broker 1 leads
//     the first, and broker 2 the second.
//  3. Broker 2 takes writes from the decided ends. Replication copies the older records afterwards.
//
// # A join
//
// Broker 2 is removed from a cluster of three. See join.go and testdata/join.trace.
//
//  1. Each generation that names broker 2 is closed, and its successor has other replicas ("drain").
//     Further changes may restore the natural leaders and followers (scaler.go, policy.go).
//  2. Two neighbors then have the same leader and replicas, and the placement has no boundary between
//     them. That leader runs both phases for both generations at once, with one ballot.
//  3. The decision has one successor, whose version is above both of theirs.
//
// # Without a majority
//
// A generation whose majority is down waits for it. If those disks are superseded, a forced attempt
// replaces the majority with all replicas that remain, and skips the offsets that may have been lost.
// That follows a power loss (power_loss.go) or an operator's request (recovery.go).
//
// While at most a minority of a generation's disks is lost, exactly one decision closes it, that decision
// keeps every acknowledged record, and every record below a decided end is on a majority.
//
// # The code
//
// [Machine] is one broker's part in all this, as a pure state machine (O6): Step takes an [Event] and
// returns [Effect] values. It only routes events to its parts, which layers.go lists. Packages history and
// pages hold the known decisions and the encoding of log ends.
//
// [Runner] drives a Machine with real time, storage, peers and replication, and publishes a snapshot
// (view.go). Its [Sequencer] holds each effect until the writes before it are durable.
//
// A new reason to close a generation needs a row in reason.go, and a case in policy.go. After a change of
// the protocol, "go test -run TestTraces -update" rewrites the traces. TestEffectHashes in test/sim shows
// that a refactoring has changed nothing.
package ownership
