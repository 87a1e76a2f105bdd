package ownership

import (
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Effect is an output of a Machine. Effects are executed in order, and a Persist must complete before
// the next effect starts. A Sequencer arranges that without blocking the Machine.
type Effect interface{ effect() }

// KV is an entry of stable storage.
type KV struct{ Key, Value []byte }

// Persist changes stable storage atomically and durably (O5). If it fails, the broker must stop,
// because its promises are in doubt.
type Persist struct {
	Puts []KV
	Dels [][]byte
}

// Call sends a request (see Request) to a peer. Exactly one Response completes it, within Timeout.
type Call struct {
	ID      uint64
	To      topology.Ordinal
	Req     any
	Timeout time.Duration
}

// Reply is the response to the Request with that ID.
type Reply struct {
	ID   uint64
	Resp any
}

// Seal stops all appends to Gen, including the leader's own, and flushes. Each Seal gets a Sealed with
// the same Ballot. After a restart, a Seal may directly follow the Open of its generation.
type Seal struct {
	Gen    topology.Generation
	Ballot topology.Ballot
}

// Fetch durably copies pieces of a sealed generation from other replicas. Fetched completes it.
type Fetch struct {
	Gen    topology.Generation
	Ballot topology.Ballot
	Pieces []topology.Piece
}

// Apply truncates the logs to the decided ends (P4), resolves the writes in flight and ends this
// broker's role in the closed generations. It may be repeated, even for an old decision.
type Apply struct{ Decision topology.Decision }

// Truncate is an Apply with derived ends (O20), which may differ from the decided ones where records
// were deleted. The decision is persisted only after LogsTruncated has named it.
type Truncate struct{ Decision topology.Decision }

// Open starts leading or following Gen, after the Apply of the decision that created it.
type Open struct {
	Gen       topology.Generation
	Begins    []topology.LogEnd // where the spans start; any other log starts at 0
	PollsFrom time.Time         // when the leader may serve group polls (P8)
	// If Promised is not zero, Gen was sealed before a restart. The replica must accept no append and
	// report no log end (O1). A Seal with this ballot follows.
	Promised topology.Ballot
}

// Changed reports that Routes has changed.
type Changed struct{}

// Level is the severity of a LogEntry.
type Level int

const (
	Debug = Level(zerolog.DebugLevel)
	Info  = Level(zerolog.InfoLevel)
	Warn  = Level(zerolog.WarnLevel)
)

// Field is a value of a LogEntry.
type Field struct {
	Key   string
	Value any
}

// LogEntry is a log message.
type LogEntry struct {
	Level  Level
	Msg    string
	Fields []Field
}

// Reject drops the connection to a peer that Admit rejects (O12).
type Reject struct {
	Peer topology.Ordinal
	Why  error
}

// Fatal stops the broker.
type Fatal struct{ Err error }

func (Persist) effect()  {}
func (Call) effect()     {}
func (Reply) effect()    {}
func (Seal) effect()     {}
func (Fetch) effect()    {}
func (Apply) effect()    {}
func (Truncate) effect() {}
func (Open) effect()     {}
func (Changed) effect()  {}
func (LogEntry) effect() {}
func (Reject) effect()   {}
func (Fatal) effect()    {}
