package replication

import (
	"context"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/topology"
)

// Storage is the store of logs; data.Store satisfies it.
type Storage interface {
	Commit(round []*data.Append)
	SetHighWatermark(log topology.LogID, hw topology.Offset)
	HighWatermark(log topology.LogID) topology.Offset
	ReadTo(log topology.LogID, from, to topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error)
	Info(log topology.LogID) data.LogInfo
	Stretches(log topology.LogID) []data.Stretch
	Gaps(log topology.LogID, to topology.Offset) []data.OffsetRange
	Damaged(log topology.LogID) []data.OffsetRange
	FillFrom(log topology.LogID, batches [][]byte, source topology.Compaction, reserved bool) error
	Truncate(log topology.LogID, end topology.Offset) error
	SetStart(log topology.LogID, start topology.Offset) error
	StartMoves() uint64
	Checkpoint() error
	Logs() []topology.LogID
	Admit(n int64) error
	EnsureRoom(log topology.LogID, n int64) error
}

// KV is stable storage; localdb.DB satisfies it. The keys of this package begin with "g/parts/".
type KV interface {
	Scan(prefix []byte, fn func(key, value []byte) error) error
	Update(sync bool, fn func(put func(key, value []byte), del func(key []byte))) error
}

// Topics is the catalogue of topics. Learn may take its time: it asks other brokers.
type Topics interface {
	TopicView
	Learn(topic uuid.UUID)
}

// Owner is who decides about generations. Its methods are called one after the other, in the order of what they tell.
type Owner interface {
	Sealed(s Sealed)
	Fetched(gen topology.GenerationID, b topology.Ballot, err error)
	LeaderSilent(gen topology.GenerationID, silent bool)
	LostMajority(gen topology.GenerationID)
	Slow(gen topology.GenerationID)
	Writable(writable bool)
	CannotWrite(gen topology.GenerationID, why string)
	Behind(peer topology.Ordinal, gen topology.GenerationID)
	LogsCut(decisions []uuid.UUID)
}

// Conn is a data connection with a peer. Queue takes a frame, and Flush sends what was queued; neither waits. bufs stay
// unchanged until release, which is called exactly once, also when Queue fails.
type Conn interface {
	Peer() topology.Ordinal
	Dialed() bool // by this broker: it leads over it
	Queue(kind byte, bufs [][]byte, release func()) error
	Flush()
	// KeepPayload, during Frame, keeps the payload valid until release. It may decline with nil.
	KeepPayload() (release func())
	Close()
}

// Streams reads the logs of other brokers.
type Streams interface {
	// Stream reads whole chunks of the records [from, to) of a log of peer, about maxBytes, at least one if there is any. They
	// alias buf, which is grown as needed and handed back.
	Stream(ctx context.Context, peer topology.Ordinal, log topology.TopicDataID, from, to topology.Offset, maxBytes int, buf []byte) (Streamed, []byte, error)
}

// Streamed is a part of a log of a peer.
type Streamed struct {
	Chunks [][]byte        // ascending; the first may begin before what was asked for
	Next   topology.Offset // where to go on
	Start  topology.Offset // of the log of the peer (P9)
	Ended  bool            // the log of the peer ends where it was asked to begin: it has nothing of what comes after

	Damaged    []data.OffsetRange  // stored by the peer once, but unreadable now
	Compaction topology.Compaction // of the peer's copy (C4)
}
