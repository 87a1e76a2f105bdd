// Package deliveries tracks which records of a consumer group are delivered and not yet committed, at
// the broker that leads their partitions. It is a pure state machine: it has no lock, clock, goroutine or
// I/O. Every transition is in transitions.go, under one table. Ids such as D2 refer to the rules in
// docs/internals/groups.md.
//
// # The state
//
// A [Cursor] is the group's progress on one partition, in one generation (a leadership term):
//
//	   committed            next
//	-------|-----------------|----------------> offsets
//	 done     unsettled at      not delivered
//	          one consumer
//
// A [Response] is the result of one poll. It has a [Delivery] for each run of records, and one for each
// retry, which is a nacked record that is delivered again. A [Consumer] keeps its responses open until it
// commits or releases them. It has several only if it prefetches.
//
// To rewind a cursor is to move next back to committed, so that the unsettled records are delivered
// again. That revokes all deliveries of the partition. They stay in their responses, but can never be
// committed or nacked (D2). Only the committed offset, retries and holds are stored. Cursors and
// responses live in the leader's memory.
//
// # What happens to an open response
//
// Each delivery has its own fate. A commit of a response commits the deliveries that are still current,
// names the partitions of the others as rejected, and closes the response. If none is current, the commit
// fails with core.ErrRevoked.
//
//   - At a rebalance, nothing is revoked. A partition with unsettled records begins a handover (D7): the
//     previous owner may still commit or nack them, and nobody gets further records of that partition.
//     The new owner starts at the committed offset once they are settled or released. After
//     [HandoverTimeout], its next poll rewinds the cursor, since a hung worker may still send heartbeats.
//     A handover continues if the partition is assigned back, because a client drops what it has
//     prefetched when it loses a partition.
//   - At a seek, the cursor is rewound and moved to the target at once. A late commit is rejected, so it
//     cannot undo the seek. The owner's next poll starts at the target.
//   - At a failover, no state moves. The new leader starts a cursor at the stored offset, and so delivers
//     again whatever was not durably committed. It does not know the old response. If the old leader is
//     alive, it rejects the commit as revoked, also if it leads again in a later generation. While it has
//     no lease and knows of no successor, the commit fails as unavailable. A commit of the whole response
//     then rewinds the cursor too.
//
// # Holds
//
// An HTTP transaction commits a response in two steps. It first turns the deliveries into holds, which
// the caller stores. While a partition has a hold, none of its records is delivered, committed or nacked
// (H1), by any leader. The transaction's outcome then commits the held records or rewinds the cursor.
//
// # Probes
//
// With the group setting countTimeouts, a record that crashes or hangs its consumer is eventually
// dead-lettered. The broker cannot tell which unsettled record did it, so it narrows them down:
//
//  1. When a consumer fails with several unsettled records, they all become suspects. Nothing is counted.
//  2. Suspects are redelivered first and in order, in probes. A probe is a response with 1/32 of the
//     failed records. It is sent only while the consumer has no other record from any broker.
//  3. When a consumer fails with one record, that counts as a failed delivery and is stored as a retry.
//     Only a failed probe can be the last delivery, since outside a probe the consumer may also have had
//     records from another broker.
//
// Ranges of suspects are not stored. Losing them in a failover costs further uncounted deliveries. Storing
// a retry for every suspect would not work, because a response may exceed the limit on retries.
//
// # The caller
//
// The caller serializes all calls for one group, and passes in the time. The machine learns about leases
// and stored state from a [Host], and emits a [Write] for each commit that must be stored.
package deliveries
