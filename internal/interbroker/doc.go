// Package interbroker carries messages between brokers. It leaves their meaning, retries and
// leadership to its callers.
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
//   - Every peer has its own goroutines and connections, so a slow one delays no other.
//
// Handlers are set before AcceptConnections. A frame handler that blocks stalls its connection.
package interbroker
