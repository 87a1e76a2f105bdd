// Package ownership elects the leader of each range of the ring. A single-decree Paxos round among a
// generation's replicas closes it and creates its successors (docs/internals/design.md, section 3).
//
// Machine is one broker's part in this, as a pure state machine (O6): Step takes an Event and returns
// Effects. It only routes events to its parts, which layers.go lists.
//
// Packages history and pages hold the known decisions and the encoding of log ends. Runner drives a
// Machine with real time, storage, peers and replication, and publishes a snapshot (view.go).
//
// Nothing is answered before it is durable (O5). For a promise, acceptor.go emits Persist ahead of the
// response, storage.go defines the key and value, and the Sequencer holds the response until
// writer.go has synced them to the Ledger.
//
// Invariants, while at most a minority of a generation's disks is lost: exactly one decision closes
// the generation; it ends each log at or above every acknowledged record; and every record below a
// decided end is on a majority.
package ownership
