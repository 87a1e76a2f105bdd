package interbroker

import (
	"context"
	"net"
	"net/http"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Gossiper communicates with the other brokers. Call Init, register all listeners and handlers,
// then call AcceptConnections, OpenConnections and finally Close.
type Gossiper interface {
	Initializer
	Closer
	Replicator
	GenerationGossiper

	// SetSelf sets how this broker describes itself in each hello. The default uses the identity
	// of the local database.
	SetSelf(self func() topology.BrokerInfo)
	// SetAdmission sets the check of each peer's hello (O12). Its error is sent to the peer.
	SetAdmission(admit func(topology.BrokerInfo) error)
	// SetDigest sets the summary of known generations that each hello carries (O13).
	SetDigest(digest func() topology.Digest)
	// HandleRefused sets a callback for each rejection of this broker's hello. ReasonAdmission
	// can mean that its disk was superseded or restored from a copy (O12). fn must not block.
	HandleRefused(fn func(by topology.Ordinal, reason, detail string))

	// AcceptConnections binds both peer ports and starts accepting connections.
	AcceptConnections() error
	// OpenConnections starts dialing the listed brokers.
	OpenConnections()
	// AwaitFirstContacts returns once each peer is connected in both directions, has failed a dial, or is
	// down for the connected range leaders. It waits no longer than a lookup and a handshake may take.
	// leaders must return a new slice each time. Call OpenConnections first.
	AwaitFirstContacts(ctx context.Context, leaders func() []topology.Ordinal)
	// Refuse closes all connections of a peer, which must then send a new hello.
	Refuse(peer topology.Ordinal, why error)
	// SendGoodbye announces the shutdown. It returns when all live peers have responded or ctx ends.
	SendGoodbye(ctx context.Context)

	// Withdraw closes all connections, and rejects every hello with detail until Rejoin (O22).
	Withdraw(detail string)
	// Rejoin ends a withdrawal, if there is one.
	Rejoin()
	// WithdrawnPeers returns the detail of each peer that rejected the last dial as withdrawn.
	WithdrawnPeers() map[topology.Ordinal]string
	// TLSFailures returns the error of each peer whose last dial failed in the TLS handshake.
	TLSFailures() map[topology.Ordinal]string
	// PathFaults lists the running peers that cannot be reached directly (O23), in no order.
	PathFaults() []PathFault

	// IsHostUp reports whether a peer is up. It is true for this broker.
	IsHostUp(ordinal topology.Ordinal) bool
	// IsHostStopped reports whether a peer appears not to be running, as opposed to unreachable: the
	// last dial was refused, or its name does not exist. A firewall can cause the same result.
	IsHostStopped(ordinal topology.Ordinal) bool
	// DialError returns why the last attempt to connect to a peer that is down has failed, or nil.
	DialError(ordinal topology.Ordinal) error
	// Peer returns a peer's last hello and whether the peer is up.
	Peer(ordinal topology.Ordinal) (info topology.BrokerInfo, up bool)
	// ReadBrokerIsUp asks a peer whether another broker is up.
	ReadBrokerIsUp(ctx context.Context, to, about topology.Ordinal) (bool, error)

	// SendToLeader forwards a frame of record batches, given in pieces, and waits for the reply.
	// release, if not nil, is called once the pieces are no longer needed, possibly after the call
	// returns. After any error other than ErrNotSent the outcome is unknown.
	SendToLeader(ctx context.Context, leader topology.Ordinal, pieces [][]byte, release func()) ([]byte, error)
	// RegisterReroutedMessageListener sets the receiver of SendToLeader and enables forwarding
	// connections, each with a send queue of maxQueuedBytes.
	RegisterReroutedMessageListener(maxQueuedBytes int64, listener ReroutingListener)

	// StreamFile reads whole batches of the offsets [from, to) from the first peer that has them:
	// about maxBytes, and at least one batch. They alias buf, which is grown and returned.
	StreamFile(ctx context.Context, peers []topology.Ordinal, topic *topology.TopicDataID, from, to topology.Offset,
		maxBytes int, buf []byte) (StreamResult, []byte, error)

	// Call implements call.Transport. Services use it only through that package.
	Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error)
	// HandleCall registers a handler. Names consist of letters, digits, '-', '_' and '/'.
	HandleCall(name string, h CallHandler)

	// Forward proxies a client request to a peer. The caller must close the response body. An error
	// status is not an error.
	Forward(ctx context.Context, to topology.Ordinal, r *http.Request) (*http.Response, error)
	// HandleForward sets the handler of proxied requests, which carry ForwardedHeader.
	HandleForward(h http.Handler)

	// DialTunnel opens a byte stream to a peer. It closes when ctx ends or the peer goes down.
	DialTunnel(ctx context.Context, to topology.Ordinal) (net.Conn, error)
	// HandleTunnel sets the handler of accepted tunnels, which close when it returns. It must limit
	// their number.
	HandleTunnel(serve func(net.Conn))
}

// Initializer validates the configuration.
type Initializer interface{ Init() error }

// Closer stops everything that was started and waits for it.
type Closer interface{ Close() }

// Replicator provides the data connections that carry binary frames.
type Replicator interface {
	// HandleData passes all dialed and accepted connections of a purpose to h. Each has a send
	// queue of maxQueuedBytes.
	HandleData(p Purpose, maxQueuedBytes int64, h DataHandler)
	// SetNeighbors names the peers that share a range with this broker. Only they get replication
	// connections. Call it after each change of leadership; until the first call, all peers count.
	SetNeighbors(neighbors []topology.Ordinal)
}

// GenerationGossiper carries the ownership protocol. The peer's GenListener handles each request.
type GenerationGossiper interface {
	// SetGenerationAsProposed is phase 1: the replica promises the ballot and seals the range (O1).
	SetGenerationAsProposed(ctx context.Context, to topology.Ordinal, p topology.Propose) (topology.Promise, error)
	// Copy makes a replica fetch the log tails that it needs before it can accept (O2).
	Copy(ctx context.Context, to topology.Ordinal, c topology.Copy) (topology.Copied, error)
	// SetGenerationAsAccepted is phase 2: the replica persists the decision (O2).
	SetGenerationAsAccepted(ctx context.Context, to topology.Ordinal, a topology.Accept) (topology.Accepted, error)
	// SetAsCommitted announces a decision that a majority has accepted (O3).
	SetAsCommitted(ctx context.Context, to topology.Ordinal, c topology.Commit) (topology.Committed, error)
	// GetGenerations fetches the decisions that follow the given generations (O13).
	GetGenerations(ctx context.Context, to topology.Ordinal, f topology.FetchDecisions) (topology.Decisions, error)
	// Digest exchanges summaries of the known generations (O13).
	Digest(ctx context.Context, to topology.Ordinal, d topology.Digest) (topology.Digest, error)
	// StepDown asks a follower to take over a generation (O8).
	StepDown(ctx context.Context, to topology.Ordinal, s topology.StepDown) error
	// RangeSplitStart asks a leader to split its range at this broker's token (O9).
	RangeSplitStart(ctx context.Context, to topology.Ordinal, s topology.SplitStart) error

	// RegisterGenListener sets the receiver of the requests above.
	RegisterGenListener(listener GenListener)
	// RegisterHostUpDownListener adds a liveness listener. It is not notified of peers that are
	// already up.
	RegisterHostUpDownListener(listener PeerStateListener)
}

// GenListener is the receiving side of GenerationGossiper, with one method for each of its requests.
// from is the sender, which may be this broker. Calls are concurrent.
type GenListener interface {
	OnRemoteSetAsProposed(ctx context.Context, from topology.Ordinal, p topology.Propose) (topology.Promise, error)
	OnRemoteCopy(ctx context.Context, from topology.Ordinal, c topology.Copy) (topology.Copied, error)
	OnRemoteSetAsAccepted(ctx context.Context, from topology.Ordinal, a topology.Accept) (topology.Accepted, error)
	OnRemoteSetAsCommitted(ctx context.Context, from topology.Ordinal, c topology.Commit) (topology.Committed, error)
	OnRemoteGetGenerations(ctx context.Context, from topology.Ordinal, f topology.FetchDecisions) (topology.Decisions, error)
	OnRemoteDigest(ctx context.Context, from topology.Ordinal, d topology.Digest) (topology.Digest, error)
	OnRemoteStepDown(ctx context.Context, from topology.Ordinal, s topology.StepDown) (topology.Acknowledged, error)
	OnRemoteRangeSplitStart(ctx context.Context, from topology.Ordinal, s topology.SplitStart) (topology.Acknowledged, error)

	// OnRemoteReadBrokerIsUp serves ReadBrokerIsUp. If it fails, the failure detector responds instead.
	OnRemoteReadBrokerIsUp(ctx context.Context, from topology.Ordinal, a topology.AskUp) (topology.Up, error)
}

// CallHandler handles a named call. It may keep body.
type CallHandler func(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error)

// PeerStateListener is notified of changes in peer liveness. Calls for one peer are sequential and
// must not block. Close causes no calls.
type PeerStateListener interface {
	OnHostUp(broker topology.BrokerInfo)
	OnHostDown(broker topology.BrokerInfo)
	// OnHostShuttingDown is called when the peer announces a graceful shutdown.
	OnHostShuttingDown(broker topology.BrokerInfo)
}
