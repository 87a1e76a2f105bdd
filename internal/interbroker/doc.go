// Package interbroker is how brokers talk to each other: it moves bytes and the values of package topology, and decides
// nothing.
//
// Two ports. The gossip port speaks cleartext HTTP/2: the steps of ownership (docs/internals/design.md, section 3), small calls of
// other packages by name, and whole client requests that are sent on to another broker. The data
// port carries binary frames: replication, forwarded batches and parts of logs, one connection per purpose, so that none
// holds up another.
//
// # Guarantees
//
//   - Nothing is taken from a connection before both sides have said hello: cluster, protocol versions, who they are. A peer
//     of another cluster, without a common version, of another ordinal than expected, or that the owner of the broker does
//     not admit (O12) is refused with a reason that both sides log once and count.
//   - A peer is (ordinal, disk, run). It is up from a hello that both sides accepted for as long as it answers pings within
//     the failure timeout. One that restarts goes down and comes up as another one, and all connections are made anew.
//     Callbacks for one peer come one after the other.
//   - A call returns with an answer, when its context or its deadline ends, or when the peer goes down. The error tells
//     whether it can have arrived: topology.ErrUnavailable it has not, topology.ErrOutcomeUnknown it may have. The sentinels
//     of topology keep their identity from one broker to the other.
//   - Frames of one connection come in order, whole and checked, between Connected and Disconnected of it, never after. What
//     waits to be sent is bounded in bytes; Send never blocks.
//   - Every peer has its own goroutines and connections, so one that is slow or silent holds up nobody else.
//
// # What it leaves to others
//
// What a message means, retries of calls, and who may lead what. Handlers are set before AcceptConnections, and must not
// block for long: a Frame that does not return holds up that one connection.
package interbroker
