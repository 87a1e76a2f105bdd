// Package ownership decides who leads which range of the ring, in generations that are closed exactly once
// (docs/internals/design.md, section 3). It decides and moves nothing.
//
// Machine is one broker's part in that, as a pure state machine (O6): Step takes an Event and tells with Effects what is
// to be persisted, asked, answered, and done to the logs. It is a replica (register.go: promises, acceptances, copies and
// commits), a proposer (attempt.go, decide.go), and it judges when to propose (trigger.go, genesis.go). What it knows of
// decisions is in history.go, of other brokers and their disks in peers.go, digest.go and disks.go; what it persists, and
// how that is read again, in persist.go and load.go. How many brokers there are, and who leaves, is in size.go; whom a
// generation names in replicas.go; splits, joins and what an operator forces in split.go, join.go and recover.go.
//
// Runner drives a Machine with real time, storage, peers and replication, and shows what it knows to the hot paths as an
// immutable snapshot (view.go).
//
// Guarantees, with at most a minority of the disks of a generation lost: one decision closes a generation; it ends each
// log at or above all that was acknowledged; all below a decided end is on a majority; nothing is answered before it is
// persisted. Left to others: the logs themselves and who may append (replication), the transport and the failure detector
// (interbroker), stable storage (localdb). Old decisions lose their log ends (forget.go) and are merged (prune.go).
//
// Solo is the ownership of a cluster of one broker without all that.
package ownership
