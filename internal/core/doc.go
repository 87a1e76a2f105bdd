// Package core defines the operations of a broker, independent of any wire protocol: append, fetch,
// committed offsets, consumer groups, metadata and administration.
//
// Services (producing, consuming, admin) implement these interfaces and make every decision.
// Transports (internal/transport/...) parse requests, call the interfaces and encode the results.
// Neither imports the other; package node connects them. Every operation takes a Caller, so a
// policy that wraps the interfaces applies to all transports.
//
// Errors wrap the sentinels of package topology, which transports map to their own status codes.
package core
