package kafka

import (
	"context"
	"net"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/memory"
	"github.com/skeinmq/skein/internal/core"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// supportedAPIs lists every request that the server handles, except ApiVersions.
func supportedAPIs(cfg *Config) []api {
	fetches := fetchAPI{cfg, newFetchSessions(cfg.Pools.FetchSessions), new(fetchPositions)}
	shares := shareAPI{cfg, cfg.shares}
	return []api{
		// Partitions. Produce versions 0 to 2 are rejected, but librdkafka stops compressing unless they
		// are advertised.
		pipeline(0, 12, produce), handle(0, 5, initProducerID), timed(0, 0, describeProducers),
		handle(4, 18, fetches.fetch), handle(1, 11, listOffsets), handle(2, 4, offsetForLeaderEpoch),
		handle(0, 2, deleteRecords),

		// Classic groups, and those of the consumer protocol (KIP-848).
		timed(0, 6, findCoordinator), handle(0, 9, joinGroup), handle(0, 5, syncGroup),
		handle(0, 4, heartbeat), handle(0, 5, leaveGroup),
		handle(0, 1, consumerGroupHeartbeat), timed(0, 1, describeConsumerGroups),
		timed(0, 5, listGroups), timed(0, 6, describeGroups), timed(0, 2, deleteGroups),
		timed(2, 9, commitOffsets), timed(1, 9, fetchOffsets), timed(0, 0, deleteOffsets),

		// Share groups (KIP-932).
		handle(1, 1, shareGroupHeartbeat), timed(1, 1, describeShareGroups),
		handle(1, 2, shares.fetch), handle(1, 2, shares.acknowledge),
		timed(0, 1, describeShareOffsets), timed(0, 0, alterShareOffsets), timed(0, 0, deleteShareOffsets),

		// Transactions. Version 5 of EndTxn and TxnOffsetCommit belongs to the protocol of KIP-890.
		timed(0, 5, addPartitionsToTxn), timed(0, 4, addOffsetsToTxn), timed(0, 5, commitTxnOffsets), timed(0, 5, endTxn),
		timed(0, 2, listTransactions), timed(0, 0, describeTransactions), timed(0, 1, writeTxnMarkers),

		// Brokers and replicas.
		handle(0, 13, serveMetadata), handle(0, 2, describeCluster), handle(0, 0, describeTopicPartitions),
		timed(0, 2, describeQuorum), handle(0, 4, describeLogDirs), handle(0, 2, electLeaders),
		handle(0, 0, listPartitionReassignments), timed(0, 1, alterPartitionReassignments),

		// Topics and configs.
		handle(0, 7, createTopics), handle(0, 6, deleteTopics), handle(0, 3, createPartitions),
		handle(0, 4, describeConfigs), handle(0, 2, alterConfigs), handle(0, 1, incrementalAlterConfigs),
		timed(0, 1, listConfigResources),

		// Logins, and the users (KIP-554), ACLs and quotas (KIP-546) that all protocols share.
		handle(0, 1, saslHandshake), handle(0, 2, saslAuthenticate),
		timed(0, 0, describeSCRAM), timed(0, 0, alterSCRAM),
		timed(0, 3, createACLs), timed(0, 3, describeACLs), timed(0, 3, deleteACLs),
		timed(0, 1, describeQuotas), timed(0, 1, alterQuotas),
	}
}

// api serves one request type in the versions [min, max].
type api struct {
	key, min, max int16
	// start runs after all earlier requests of the connection have started, and those that are not
	// pipelined have finished.
	start func(context.Context, *call, kmsg.Request) finisher
	// pipelined lets the next request start before this one finishes.
	pipelined bool
}

// A finisher waits for the outcome of a request. Each is called exactly once, in request order,
// even if the client is gone. A nil response sends nothing, and an error closes the connection.
type finisher func() (kmsg.Response, error)

// handle declares a request that runs alone on its connection. fn may block. A long poll must end
// when the caller's Draining channel closes, which also happens when the client disconnects.
func handle[R kmsg.Request](min, max int16, fn func(context.Context, *call, R) kmsg.Response) api {
	var kind R
	return api{key: kind.Key(), min: min, max: max, start: func(ctx context.Context, c *call, req kmsg.Request) finisher {
		c.caller.Received = c.received
		return func() (kmsg.Response, error) { return fn(ctx, c, req.(R)), nil }
	}}
}

// requestTimeout is below the 30 s after which most clients abandon a request.
const requestTimeout = 25 * time.Second

// timed is handle with a deadline for the whole request, however many entries it lists.
func timed[R kmsg.Request](min, max int16, fn func(context.Context, *call, R) kmsg.Response) api {
	return handle(min, max, func(ctx context.Context, c *call, req R) kmsg.Response {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		return fn(ctx, c, req)
	})
}

// pipeline declares a request that overlaps with the following ones. The connection is not read
// while start blocks.
func pipeline[R kmsg.Request](min, max int16, start func(context.Context, *call, R) finisher) api {
	var kind R
	return api{key: kind.Key(), min: min, max: max, pipelined: true, start: func(ctx context.Context, c *call, req kmsg.Request) finisher {
		return start(ctx, c, req.(R))
	}}
}

// session is the state of a connection. It needs no lock, provided that the finishers of pipelined
// requests do not use it.
type session struct {
	caller     core.Caller
	remoteAddr net.Addr
	// software and softwareVersion name the client library. Both are empty before ApiVersions v3.
	software, softwareVersion string
	encrypted                 bool // the socket may carry TLS
	relayed                   bool // the socket is a tunnel from the broker that the client connected to

	login login
	// cutOffSince is when the connection first got Metadata from a broker without a majority, or zero.
	cutOffSince time.Time
	// shares holds the share sessions that end with the connection. It is guarded by shareSessions.mu.
	shares map[*shareSession]bool
}

// call is one request in progress.
type call struct {
	*session
	cfg      *Config
	clientID string
	received time.Time // when the header was read from the socket
	// body is the encoded request. The byte slices of the decoded request alias it, but its strings
	// do not. It is recycled after the response unless a handler retains it.
	body *memory.Buffer
	// reserved is the share of Config.Budget that a Produce request holds. A handler subtracts what
	// it passes on, and the rest is released with body.
	reserved int64
	// continued marks each part of a Produce request but the first; see partReader.
	continued bool
	// overShare means that the request holds memory that others need, and must not wait.
	overShare bool
	// pause is how long the connection rests after the response.
	pause time.Duration
	// response is the lease on Pools.Responses. A handler may correct its estimate.
	response fair.Lease
}
