// Package dedup detects repeated writes on the leader of a partition. Keys recognizes requests by
// idempotency key, or by the shared key of a FIFO message. Sequences recognizes record batches by
// producer ID, epoch and sequence.
//
// Both are caches of the log. They follow its appends and truncations, and are rebuilt from its
// tail after a restart or a leader change. A possible retry is not declared new until that tail is
// complete on this broker (P2).
package dedup
