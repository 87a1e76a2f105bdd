package replication

import (
	"cmp"
	"context"
	"math"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// TopicState is the state of a topic on this broker (T3).
type TopicState int

const (
	TopicUnknown TopicState = iota
	TopicKnown
	TopicDeleted
)

// TopicView looks topics up in memory, without blocking. It includes internal topics. A topic's log
// of committed offsets counts as a topic that is known when that topic is.
type TopicView interface {
	// Deleted reports whether Known returns TopicDeleted. It is cheap enough to call for every log.
	Deleted(topic uuid.UUID) bool
	Known(topic uuid.UUID) TopicState
	Layout(topic uuid.UUID) topology.Layout // 0: not known
}

// CoreConfig configures a Core. Self, Disk, Incarnation and Topics are required.
type CoreConfig struct {
	Self        topology.Ordinal
	Disk        uuid.UUID // O12
	Incarnation uuid.UUID // O15
	Topics      TopicView

	// MaxBacklog returns how many missed bytes a returning follower is sent within a generation (P3).
	// It must not block. The default is no limit.
	MaxBacklog func() int64

	Layouts map[uuid.UUID]topology.Layout // as persisted earlier; the Core keeps the map

	Window         int64         // bytes in flight to a follower, and of pending group commits; default 16 MiB
	Lease          time.Duration // P8; default 1s
	Heartbeat      time.Duration // default 100ms
	FailureTimeout time.Duration // default 1s
	IdleAfter      time.Duration // a log is retired after 1 to 2 times this long without use (P10); default 2s
	FlushOnSeal    bool          // the store acknowledges from the page cache, so a seal must flush (P5)
	Started        time.Time     // by the clock of Step; an earlier incarnation may have granted leases until then
}

func (cfg *CoreConfig) setDefaults() {
	if cfg.Layouts == nil {
		cfg.Layouts = map[uuid.UUID]topology.Layout{}
	}
	if cfg.MaxBacklog == nil {
		cfg.MaxBacklog = func() int64 { return math.MaxInt64 }
	}
	cfg.Window = cmp.Or(max(cfg.Window, 0), 16<<20)
	cfg.IdleAfter = cmp.Or(max(cfg.IdleAfter, 0), 2*time.Second)
	cfg.Lease = cmp.Or(max(cfg.Lease, 0), time.Second)
	cfg.Heartbeat = cmp.Or(max(cfg.Heartbeat, 0), 100*time.Millisecond)
	cfg.FailureTimeout = cmp.Or(max(cfg.FailureTimeout, 0), time.Second)
}

// Config configures a Runner. Self, Disk, Incarnation, Store, Ledger, Owner and Topics are required.
type Config struct {
	Self        topology.Ordinal
	Disk        uuid.UUID // O12
	Incarnation uuid.UUID // O15

	Store   Storage
	Ledger  KV
	Owner   Owner
	Topics  Topics
	Streams Streams // nil: nothing is fetched from other brokers

	// Holders lists the brokers that may have older spans of a range, including removed brokers that
	// may still be running.
	Holders func(of token.Range) []topology.Ordinal
	// GivenUp reports whether the disk of an unreachable broker is declared lost.
	GivenUp func(topology.Ordinal) bool
	// Departed reports whether a broker was removed from the cluster and is no longer running.
	Departed func(topology.Ordinal) bool
	// Margins returns the offsets of a log that are known to have no records (A18).
	Margins func(topology.LogID) topology.Margins
	// Skipped is told of offsets of user topics that a recovery or a power loss has left without records
	// (A18). It must not block. Optional.
	Skipped func(log topology.LogID, from, to topology.Offset)

	Now func() time.Time // runs through suspends and never goes back (P8); default BootClock()

	Window         int64         // bytes in flight to a follower; default 16 MiB
	Lease          time.Duration // default 1s
	Heartbeat      time.Duration // default 100ms
	FailureTimeout time.Duration // default 1s
	RepairRate     int64         // bytes a second that repair fetches (P6); by default it follows the write rate
	FlushOnSeal    bool          // the store acknowledges from the page cache (P5)

	// DrainRate returns the repair rate, in bytes per second, while a decommissioning broker waits
	// for repair, and 0 otherwise. It never lowers RepairRate. Optional.
	DrainRate func() int64

	// Release returns each batch that Append took, once. Optional.
	Release func(batch []byte)
	// OnAppended is called for each batch of a log, in order: on the leader when it gets its offset,
	// on a follower when it is stored. OnTruncated is called when a log is truncated. Both must be quick, and
	// OnAppended must not call the Runner.
	OnAppended  func(log topology.LogID, h recordbatch.Header, batch []byte)
	OnTruncated func(log topology.LogID, end topology.Offset)

	Logger     zerolog.Logger
	Registerer prometheus.Registerer // nil: no metrics
}

func (cfg *Config) setDefaults() {
	if cfg.Now == nil {
		cfg.Now = BootClock()
	}
	if cfg.DrainRate == nil {
		cfg.DrainRate = func() int64 { return 0 }
	}
	if cfg.Release == nil {
		cfg.Release = func([]byte) {}
	}
	if cfg.OnAppended == nil {
		cfg.OnAppended = func(topology.LogID, recordbatch.Header, []byte) {}
	}
	if cfg.OnTruncated == nil {
		cfg.OnTruncated = func(topology.LogID, topology.Offset) {}
	}
}

// Storage is the store of logs; data.Store satisfies it.
type Storage interface {
	Commit(batches []*data.Append)
	SetHighWatermark(log topology.LogID, hw topology.Offset)
	HighWatermark(log topology.LogID) topology.Offset
	ReadTo(log topology.LogID, from, to topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error)
	Info(log topology.LogID) data.LogInfo
	Spans(log topology.LogID) []data.Span
	Gaps(log topology.LogID, to topology.Offset) []data.OffsetRange
	Damaged(log topology.LogID) []data.OffsetRange
	FillFrom(log topology.LogID, batches [][]byte, source topology.Compaction, reserved bool) error
	Truncate(log topology.LogID, end topology.Offset) error
	SetStart(log topology.LogID, start topology.Offset) error
	StartMoves() uint64
	Checkpoint() error
	Logs() []topology.LogID
	SizeOf(log topology.LogID, r data.OffsetRange) (int64, error)
	DiskUsage() data.DiskUsage
	LastDiskUsage() data.DiskUsage
	Admit(n int64) error
	SpendAllowance(n int64)
	EnsureSpace(log topology.LogID, n int64) error
}

// KV is stable storage; localdb.DB satisfies it. The keys of this package begin with "g/parts/".
type KV interface {
	Scan(prefix []byte, fn func(key, value []byte) error) error
	Update(sync bool, fn func(put func(key, value []byte), del func(key []byte))) error
}

// Topics is the topic catalog. Learn may block, because it asks other brokers.
type Topics interface {
	TopicView
	Learn(topic uuid.UUID)
}

// Owner receives the effects that concern ownership. Its methods are called serially, in order.
type Owner interface {
	Sealed(s Sealed)
	Fetched(gen topology.GenerationID, b topology.Ballot, err error)
	LeaderSilent(gen topology.GenerationID, silent bool)
	LostMajority(gen topology.GenerationID)
	LongCatchUp(gen topology.GenerationID)
	FaultsChanged(followers []topology.FaultyFollower)
	Writable(writable bool)
	CannotWrite(gen topology.GenerationID, reason string)
	Behind(peer topology.Ordinal, gen topology.GenerationID)
	LogsTruncated(decisions []uuid.UUID)
}

// Conn is a data connection to a peer. Neither Queue nor Flush blocks. bufs stay unchanged until
// release, which is called exactly once, even if Queue fails.
type Conn interface {
	Peer() topology.Ordinal
	Dialed() bool // by this broker, which leads over it
	Queue(kind byte, bufs [][]byte, release func()) error
	Flush()
	// KeepPayload, during Frame, keeps the payload valid until release. It may decline with nil.
	KeepPayload() (release func())
	Close()
}

// Streams reads the logs of other brokers.
type Streams interface {
	// Stream reads about maxBytes of complete batches in [from, to), and at least one if there is any.
	// They alias buf, which is grown as needed and returned.
	Stream(ctx context.Context, peer topology.Ordinal, log topology.TopicDataID, from, to topology.Offset, maxBytes int, buf []byte) (Streamed, []byte, error)
	// Sizes calls Runner.LocalSizes at a peer.
	Sizes(ctx context.Context, peer topology.Ordinal, queries []SizeQuery) ([]Size, error)
}

// Streamed is a part of a log of a peer.
type Streamed struct {
	Batches [][]byte        // ascending; the first may begin before from
	Next    topology.Offset // where to continue
	Start   topology.Offset // of the log of the peer (P9)
	Ended   bool            // the peer's log ends at or before from

	Damaged    []data.OffsetRange  // stored by the peer once, but unreadable now
	Compaction topology.Compaction // of the peer's copy (C4)
}
