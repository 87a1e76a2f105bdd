// Package ownership elects the leader of each range of the ring. A single-decree Paxos round among a
// generation's replicas closes it and creates its successors (docs/internals/design.md, section 3).
//
// Machine is one broker's part in this, as a pure state machine (O6): Step takes an Event and returns
// Effects. It only routes events to its parts, each in the file of the same name. A part owns its
// state and refers only to parts listed below it:
//
//	policy        when to propose; with handover, scaler and bootstrapper
//	proposer      runs attempts: propose, copy, accept, commit (O1-O4)
//	gossiper      digests and catching up on decisions (O13); announcer pushes new ones
//	acceptor      promises and acceptances (O1, O2)
//	learner       commits decisions (O3); deriver replaces lost log ends, pruner drops old ones
//	recovery      forced recovery (O17)
//	backoff       when a generation may be proposed for again (O7)
//	detector      whether a leader has failed (O8)
//	planner       the placement, and the successors that approach it (R4-R7)
//	members       which brokers are up and may vote; with disks (O12) and size (R4)
//	rpc           calls to peers and to this broker; encoder (storage.go) builds the stored values
//
// A part reports upward only through the callbacks whose names start with "on".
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
