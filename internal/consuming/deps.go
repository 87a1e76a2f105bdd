package consuming

import (
	"context"
	"net/http"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// Topics is the catalogue of topics. All calls are cheap and may overlap; deleted topics are not found.
type Topics interface {
	Lookup(name string) (topology.Topic, bool)
	ByID(id uuid.UUID) (topology.Topic, bool)
	List() []topology.Topic
}

// TopicFinder is what Topics of a cluster may be too: Find asks whoever knows where a topic is not known here (T2).
type TopicFinder interface {
	Find(ctx context.Context, name string) (topology.Topic, error)
}

// Logs is the store of records. Reads see what lies below the high watermark. A log never written has a zero LogInfo.
type Logs interface {
	Info(log topology.LogID) data.LogInfo
	// HighWatermark is the highest one known. It exceeds that of Info while the local write lags the quorum.
	HighWatermark(log topology.LogID) topology.Offset
	// Read returns whole chunks, the first of which holds from, up to maxBytes but at least one, and nothing at the end.
	// buf is grown as needed and handed back. A from outside the log gives *data.OutOfRange.
	Read(log topology.LogID, from topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error)
	OffsetForTime(log topology.LogID, t time.Time) (topology.Offset, error)
	SetStart(log topology.LogID, start topology.Offset) error
	// OnAdvance has fn called after the high watermark of a log has moved. It is called before the store runs.
	OnAdvance(fn func(log topology.LogID, highWatermark topology.Offset))
}

// Appender stores records in an internal log and returns the offset of the first once they are committed. Records of
// one call stay together and calls for one log keep their order. Calls for many logs at the same time share a round.
type Appender interface {
	Append(ctx context.Context, log topology.LogID, start token.Token, records []recordbatch.Record) (topology.Offset, error)
}

// KV is the local database. Update stores all changes or none.
type KV interface {
	Get(key []byte) ([]byte, error) // nil, nil when absent
	Scan(prefix []byte, fn func(key, value []byte) error) error
	Update(sync bool, fn func(put func(key, value []byte), del func(key []byte))) error
}

// Leadership tells under which version this broker leads the range that contains start, so that it may append to the
// internal logs there. Errors: topology.ErrNotLeader, topology.ErrUnavailable.
type Leadership interface {
	Lead(start token.Token) (topology.Version, error)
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

// Begins tells where the stretch of log begins that this broker leads now, by the decision before it. whole tells that
// this broker holds all of log below that, or that what it lacks is lost for good.
type Begins interface {
	Begin(log topology.LogID, start token.Token) (begin topology.Offset, whole bool)
}

// Peers carries calls to the other brokers. Errors of Call keep their identity (errors.Is) where they are those of package
// topology; with any other error nobody knows whether the other broker has carried the call out.
type Peers interface {
	Live() []topology.Ordinal // the other brokers that are up, as far as this one knows
	Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error)
}

// Handler answers a call of another broker.
type Handler = func(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error)

// RequestForwarder sends a request on to the door of another broker, where it comes with a context of WithPeer. The path
// and query, the header and the body of r count. The body of the answer must be closed.
type RequestForwarder interface {
	Forward(ctx context.Context, to topology.Ordinal, r *http.Request) (*http.Response, error)
}

// Remote reads chunks of a log that other replicas hold: whole ones in [from, to), below the high watermark, the first of
// which holds from. Next is where to go on; it is from when nobody who holds it answers now. What nobody holds any more is
// Damaged.
type Remote interface {
	ReadRemote(ctx context.Context, log topology.LogID, partitions int, from, to topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error)
}

// Cluster is what a broker that is not alone needs of the others. All fields are required.
type Cluster struct {
	Self      topology.Ordinal
	Lease     Lease
	Leaders   Leaders
	Begins    Begins
	Peers     Peers
	Forwarder RequestForwarder
	Remote    Remote
}

type peerKey struct{}

// WithPeer marks a request that broker from has sent on: it is served with what this broker leads and holds itself, and not
// sent on again. Only the door for brokers does that.
func WithPeer(ctx context.Context, from topology.Ordinal) context.Context {
	return context.WithValue(ctx, peerKey{}, from)
}

// fromPeer tells whether a request was sent on by another broker.
func fromPeer(ctx context.Context) bool {
	_, ok := ctx.Value(peerKey{}).(topology.Ordinal)
	return ok
}
