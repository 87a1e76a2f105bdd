package offsets

import (
	"context"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Config configures a Store. All fields but Background and Logger are required.
type Config struct {
	Topics      Topics
	Logs        Logs
	Appender    Appender
	KV          KV
	Leadership  Leadership
	Generations Generations
	Ring        call.Ring
	Self        topology.Ordinal
	// Background serves FlushDirty, and may wait briefly to share a group commit. The default is Appender.
	Background Appender
	// ReadLog reads a log, taking the ranges that are missing locally from other replicas.
	ReadLog func(ctx context.Context, log topology.LogID, layout topology.Layout, from topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error)
	// IsSoleReplica reports whether no other broker can serve a partition that fails to load here.
	// Such a partition is then an error, and is never skipped.
	IsSoleReplica func() bool
	AppendTimeout time.Duration
	SnapshotAfter int         // records in a log
	OnWrite       func(error) // observes each append
	OnSnapshot    func()
	Logger        zerolog.Logger
}

// Logs is the storage that holds the offsets logs.
type Logs interface {
	Info(log topology.LogID) data.LogInfo
	Compaction(log topology.LogID) topology.Compaction
	SetStart(log topology.LogID, start topology.Offset) error
	// InternalTopics includes the topic id of every offsets log that Info reports as written.
	InternalTopics() []uuid.UUID
}

// Topics is the topic catalog. Calls are cheap and safe for concurrent use. It omits deleted
// topics.
type Topics interface {
	Lookup(name string) (topology.Topic, bool)
	ByID(id uuid.UUID) (topology.Topic, bool)
	Owner(id uuid.UUID) (topology.Topic, bool) // the user topic with this id or internal log
	List() []topology.Topic
}

// Appender writes records to an internal log and returns the first offset once they are committed.
// The records of a call are contiguous, calls for one log are ordered, and concurrent calls share a
// group commit. It writes only in the given generation.
type Appender interface {
	AppendIn(ctx context.Context, generation topology.Version, log topology.LogID, start token.Token, records []recordbatch.Record) (topology.Offset, error)
}

// KV is the local database. Update stores all changes or none.
type KV interface {
	Get(key []byte) ([]byte, error) // nil, nil when absent
	Scan(prefix []byte, fn func(key, value []byte) error) error
	Update(sync bool, fn func(put func(key, value []byte), del func(key []byte))) error
}

// Leadership returns the generation version in which this broker leads the range that contains
// start, and may therefore append to its internal logs.
//
// Errors: topology.ErrNotLeader, topology.ErrUnavailable.
type Leadership interface {
	Lead(start token.Token) (topology.Version, error)
}

// Generations returns the offset at which this leader's generation begins in log. whole reports
// that every earlier record is either stored locally or permanently lost.
type Generations interface {
	Begin(log topology.LogID, start token.Token) (begin topology.Offset, whole bool)
}
