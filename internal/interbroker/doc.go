// Package interbroker is how the brokers of a cluster talk to each other. Brokers are peers: there is
// no controller, and each addresses the others by ordinal through its [Gossiper].
//
// # Design
//
// Brokers divide a ring of tokens into ranges. A generation names the leader and the followers of a
// range for one term. The Gossiper has a sending side for each task, and passes what it receives to a
// listener that another package registers:
//
//   - Generations. Through [GenerationGossiper], a broker reads its peers' generations, proposes the
//     next one, and commits it once a majority has accepted it. A new broker asks a leader to split
//     its range. The peer's [GenListener] decides on each request.
//   - Liveness. A [PeerStateListener] learns that a peer is up, is down, or has said goodbye.
//     ReadBrokerIsUp asks another broker for its opinion before a failover.
//   - Rerouting. Any broker accepts a record. SendToLeader passes it to the [ReroutingListener] of
//     the broker that leads its token.
//   - Replication. A leader sends record batches to its followers over the connections of
//     [Replicator]. StreamFile fetches the part of a log that a replica lacks.
//   - Consumers. Group members, registrations and commits travel as named calls (package call), as do
//     the messages of the other services.
//
// This package only carries the messages. Their meaning, retries and leadership belong to its callers.
// "The Gossiper interface" in docs/internals/interbroker.md maps each specified method to the protocol.
//
// # Connections
//
// The gossip port speaks HTTP/2 and carries the ownership protocol, named calls and proxied client
// requests. The data port carries binary frames for replication, forwarded batches and log ranges.
// Each purpose has its own connection, so that none delays another.
//
// # Guarantees
//
//   - A connection carries nothing until both sides have accepted a hello. A peer is rejected for
//     another cluster, no common version, an unexpected ordinal or failed admission (O12). Both
//     sides count the rejection and log it once.
//   - A peer is one incarnation of a broker. It is up from its hello for as long as it responds to
//     pings within the failure timeout. A restart takes it down and brings up another, with new
//     connections. Callbacks for one peer are sequential.
//   - A call ends with a response, its deadline or the peer's failure. topology.ErrUnavailable means
//     that it did not arrive, and topology.ErrOutcomeUnknown that it may have. The sentinel errors of
//     package topology keep their identity across brokers.
//   - A connection's frames arrive in order and checksummed, between Connected and Disconnected.
//     Send queues are bounded in bytes, and sending never blocks.
//   - A peer that only another broker can reach is up, through that broker (O23).
//   - A peer that is up needs no DNS, and slow lookups or TLS handshakes only make connecting slow.
//   - An HTTP/2 connection is replaced before its stream ids run out, and no request notices.
//   - Every peer has its own goroutines and connections, so a slow one delays no other.
//
// Handlers are set before AcceptConnections. A frame handler that blocks stalls its connection.
package interbroker
