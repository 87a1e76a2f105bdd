// Package replication copies what a leader appends to its followers, and tells when it is safe (docs/internals/design.md, section 4,
// P1 to P11).
//
// A Core is the state of one broker in all generations that it leads or follows, as plain values: Step takes what has
// happened and gives what is to be done, and does nothing itself. A Runner carries that out with a store, connections
// and a clock. Package ownership decides which generations there are and tells the Runner with Seal, Fetch, Apply and Open.
//
// Guarantees:
//
//   - Within a generation an offset is given to one chunk, for ever (P1). When the own write of a chunk fails, the leader
//     gives no further offset and says so (CannotWrite); the chunk still counts if the others have it.
//   - A chunk is acknowledged when a majority of the replicas that the decision names, by ordinal and disk, have it durable
//     (O12, P5). The high watermark moves on nothing else.
//   - A follower appends at exactly the end of its stretch, in a generation that is open and not sealed, from the run that
//     the decision names (P2, O15). Once it is sealed it acknowledges nothing.
//   - What was in flight when a generation is closed is resolved by the decision alone.
//   - A follower that is slow or gone costs a bounded window of bytes, and delays an acknowledgement only as P11 allows.
//
// Left to others: which generation there is (ownership), bytes on connections (interbroker), files (data).
package replication
