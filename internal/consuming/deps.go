package consuming

import (
	"context"

	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// TopicFinder is what Topics of a cluster may be too: Find asks whoever knows where a topic is not known here (T2).
type TopicFinder interface {
	Find(ctx context.Context, name string) (topology.Topic, error)
}

// Lease is Leadership with a lease that holds now (P8): only then members of groups are served. Errors:
// topology.ErrNotLeader when another broker leads, topology.ErrUnavailable when there is no lease, or not yet.
type Lease interface {
	Serve(start token.Token) (topology.Version, error)
}

// Leaders tells who leads the range that contains start; topology.ErrUnavailable while nobody does.
type Leaders interface {
	Leader(start token.Token) (topology.Ordinal, error)
	// Replicas are all who are a replica of some range as far as this broker has heard, also those that are down.
	Replicas() []topology.Ordinal
	// Copies tells whether this broker is one of the replicas of that range. Others may hold what they copied before, and hear
	// of nothing new.
	Copies(start token.Token) bool
}

// Peers carries calls to the other brokers. Errors of Call keep their identity (errors.Is) where they are those of package
// topology; with any other error nobody knows whether the other broker has carried the call out.
type Peers interface {
	Live() []topology.Ordinal // the other brokers that are up, as far as this one knows
	Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error)
}

// Handler answers a call of another broker.
type Handler = func(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error)

// Cluster is this broker's view of the cluster. All interfaces are required.
type Cluster struct {
	Self      topology.Ordinal
	Lease     Lease
	Leaders   Leaders
	Begins    offsets.Generations
	Peers     Peers
	Gossiper  Gossiper
	Forwarder Forwarder
	Remote    fetch.Remote

	// Standalone promises that no other broker exists while this one runs. Initial offsets are then
	// stored sparsely, the offset cache is authoritative, nothing is proxied, and records that are
	// missing locally are lost.
	Standalone bool
}

// fromPeer tells whether a request was sent on by another broker.
func fromPeer(ctx context.Context) bool { return core.CallerFrom(ctx).Via != nil }

// Forwarder runs core operations on a peer, which serves them from its own partitions. reserve is
// called with the size of a response before it is read, and may reject it. An unreachable peer
// yields topology.ErrUnavailable.
type Forwarder interface {
	Poll(ctx context.Context, to topology.Ordinal, r core.PollRequest, reserve func(bytes int) error) (core.PollResult, error)
	Commit(ctx context.Context, to topology.Ordinal, r core.CommitRequest) (rejected []string, err error)
	Nack(ctx context.Context, to topology.Ordinal, consumer core.Consumer, r core.NackRequest) error
	Fetch(ctx context.Context, to topology.Ordinal, r core.FetchRequest, reserve func(bytes int) error) (core.FetchResult, error)
	FetchEvents(ctx context.Context, to topology.Ordinal, r core.EventsRequest, reserve func(bytes int) error) ([]byte, error)
	ListOffsets(ctx context.Context, to topology.Ordinal, t topology.Topic, partitions []topology.Partition, start core.Start) ([]core.PartitionPosition, error)
}

// Gossiper sends membership changes and implicit commits to a peer, whose Service receives them in
// its On...FromPeer methods. Bodies are JSON.
type Gossiper interface {
	// SendConsumerGroups sends members and returns those that have left. null requests all members.
	SendConsumerGroups(ctx context.Context, to topology.Ordinal, body []byte) ([]byte, error)
	SendConsumerRegister(ctx context.Context, to topology.Ordinal, body []byte) ([]byte, error)
	SendConsumerCommit(ctx context.Context, to topology.Ordinal, body []byte) ([]byte, error)
	SendConsumerUnregister(ctx context.Context, to topology.Ordinal, body []byte) ([]byte, error)
}

// Logs is the record store.
type Logs interface {
	fetch.Logs
	SetStart(log topology.LogID, start topology.Offset) error
	// OnAdvance has fn called after the high watermark of a log has moved. It is called before the store runs.
	OnAdvance(fn func(log topology.LogID, highWatermark topology.Offset))
}
