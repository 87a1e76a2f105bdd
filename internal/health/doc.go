// Package health finds brokers that run but do not work properly (docs/internals/design.md, O22).
//
//  1. Each broker measures the Share of time for which its work stalls: on its disk, on its CPU, and
//     on the link to each peer.
//  2. While it sees stalls, it exchanges these Vitals with its neighbors, the other replicas of its
//     ranges. A healthy cluster sends none.
//  3. One rule covers all causes. A broker is impaired if it stalls for a quarter of the time, and
//     four times as much as both other replicas of a range. Ownership then moves its ranges.
//  4. A stall is excused if a move would not help: a neighbor has had it too, or the broker is loading
//     the ranges that it has just taken over.
//  5. A broker whose disk hangs, while both other replicas of a range are fine, withdraws: it
//     disconnects from its peers until the disk responds.
//
// Withdrawing turns a half-working broker into a partitioned one, which every service and client
// already handles. The alternative, a check for stalled peers in each service, would have to be
// repeated for every peer call.
//
// Comparisons are relative, because moving a range helps only if a faster quorum exists. Safety never
// depends on them.
//
// Monitor is the pure state machine, which the simulator also runs. Runner drives it in a goroutine
// that shares no lock with storage, ownership or replication.
package health
