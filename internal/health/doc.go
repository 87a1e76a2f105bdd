// Package health finds brokers that run but do not work properly (docs/internals/design.md, O22).
//
//  1. Each broker measures its Vitals: the time of a disk sync, the age of a running write, its own
//     pauses, and the delay of each peer's responses to pings.
//  2. While a measurement is abnormal, it exchanges vitals with its neighbors, the other replicas of
//     its ranges. A healthy cluster sends nothing.
//  3. A broker is a suspect while it is far slower than both other replicas of a range. If that lasts,
//     it is impaired, and ownership moves its ranges.
//  4. A broker whose disk stalls, while both other replicas of a range are fine, withdraws: it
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
