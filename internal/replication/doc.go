// Package replication copies a leader's record batches to its followers and reports when they are
// committed (docs/internals/design.md, P1 to P15). Package ownership decides which generations exist.
//
// [Core] is a pure state machine: Step takes an [Event] and returns [Effect] values. Its parts are
// listed in core.go. [Runner] carries the effects out with a store, connections and a clock, and
// repairs gaps in the background.
//
// Invariants:
//
//   - Within a generation, an offset is assigned to one batch only (P1). After a failed local write
//     the leader assigns no more offsets, but the batch still commits if a majority stores it.
//   - The high watermark moves only when a majority of the replicas that the decision names, by
//     ordinal and disk, has the batch durable (O12, P5).
//   - A follower appends only at the end of its span, in an open and unsealed generation, and for
//     the incarnation that the decision names (P2, O15). Once sealed, it acknowledges nothing.
//   - Only the decision that closes a generation resolves the batches that were in flight (P4).
//   - A slow or absent follower costs a bounded window of bytes, and delays a commit only as P11 allows.
package replication
