package replication

import (
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/diskspace"
	"github.com/skeinmq/skein/internal/replication/wire"
)

// Event is an input of a Core.
type Event interface{ event() }

// Tick reports that time has passed. It should come a few times in a heartbeat interval.
type Tick struct{}

// Overdue reports that a group commit of Gen has waited overdueAfter for its quorum (P11).
type Overdue struct{ Gen topology.GenerationID }

// Probe asks the leader of Gen to send a heartbeat to the followers that have had none since Since.
type Probe struct {
	Gen   topology.GenerationID
	Since time.Time
}

// ServesReads reports that consumers read from a peer.
type ServesReads struct{ Peer topology.Ordinal }

// Opened starts leading or following Gen. A log that Begins omits begins at 0. Opened, SealRequested,
// FetchRequested and Applied come from ownership, and are carried out in order.
type Opened struct {
	Gen       topology.Generation
	Begins    []topology.LogEnd
	PollsFrom time.Time // the leader has no lease before (P8)

	requested time.Time // set by the Core
}

// SealRequested stops all appends to Gen. Each request gets one Sealed.
type SealRequested struct {
	Gen    topology.Generation
	Ballot topology.Ballot
}

// FetchRequested copies pieces to this replica, which has promised Ballot. Fetched reports the result.
type FetchRequested struct {
	Gen    topology.Generation
	Ballot topology.Ballot
	Pieces []topology.Piece
}

// Applied closes the generations of a decision.
type Applied struct{ Decision topology.Decision }

// GroupCommit appends batches as the leader of Gen, and Resolve reports the results. Step sets Base and
// Version, in the appends and in their bytes. The Core keeps only those bytes, until it releases Ref.
type GroupCommit struct {
	ID      uint64 // never used twice
	Gen     topology.GenerationID
	Batches []*data.Append
	Ref     *Ref // of the batches, held once by the Core; may be nil
}

// Stored reports that a Store has ended. Err of each of its Appends is set.
type Stored struct{ ID uint64 }

// Surveyed is the result of a Survey.
type Surveyed struct {
	ID      uint64
	Logs    []LocalLog
	Partial bool // as in Truncated
	Err     error
}

// LocalLog describes a log in the local store.
type LocalLog struct {
	Log           topology.LogID
	Layout        topology.Layout
	Start         topology.Offset
	End           topology.Offset // the span is durable and has no gap up to here
	Last          topology.Offset // end of the local log, including records after a gap
	HighWatermark topology.Offset
	Version       topology.Version // of its last record
}

// Truncated is the result of a Truncate.
type Truncated struct {
	ID      uint64
	Failed  []topology.LogID  // take no appends until a later Truncate succeeds
	Ended   []topology.LogEnd // decided ends of the logs that hold no later span
	Partial bool              // the range of some logs is unknown, so they may need truncation later
}

// Flushed is the result of a Flush.
type Flushed struct {
	ID  uint64
	Err error
}

// PiecesFetched is the result of a FetchPieces. Logs describes the logs of the pieces.
type PiecesFetched struct {
	ID   uint64
	Logs []LocalLog
	Err  error
}

// BatchesRead is the result of a Read. The first batch contains or follows From.
type BatchesRead struct {
	ID      uint64
	Start   topology.Offset // of the log (P9)
	Batches []ReadBatch
	Ref     *Ref // of the batches, held once by the Core; may be nil
	Err     error
}

// ReadBatch is a complete record batch and its offsets.
type ReadBatch struct {
	Base, Next topology.Offset
	Batch      []byte
}

// Connected reports a new data connection. This broker leads over those that it dialed, and follows
// over those that it accepted. Conn is never reused.
type Connected struct {
	Peer   topology.Ordinal
	Conn   uint64
	Dialed bool
}

// Disconnected reports a closed connection.
type Disconnected struct{ Conn uint64 }

// Received is a message from a peer. The Core owns Msg from now on.
type Received struct {
	Conn uint64
	Msg  wire.Message
	Ref  *Ref // of the batches of a wire.Append, held once by the Core; may be nil
}

// StartMoved reports that the start of a log has moved in the local store (P9).
type StartMoved struct {
	Log   topology.LogID
	Start topology.Offset
}

// SpaceChanged reports whether the local disk has space for produce requests (P5).
type SpaceChanged struct {
	Full      bool
	Depletion diskspace.Depletion // if Full
}

// Filled reports that repair has added records to a log (P6).
type Filled struct{ Local LocalLog }

func (Tick) event()           {}
func (Overdue) event()        {}
func (Probe) event()          {}
func (ServesReads) event()    {}
func (Opened) event()         {}
func (SealRequested) event()  {}
func (FetchRequested) event() {}
func (Applied) event()        {}
func (*GroupCommit) event()   {}
func (Stored) event()         {}
func (Surveyed) event()       {}
func (Truncated) event()      {}
func (Flushed) event()        {}
func (*PiecesFetched) event() {}
func (*BatchesRead) event()   {}
func (Connected) event()      {}
func (Disconnected) event()   {}
func (*Received) event()      {}
func (StartMoved) event()     {}
func (SpaceChanged) event()   {}
func (Filled) event()         {}

// Effect is an output of a Core. The effects of a Step must be started in order and before the next
// Step, which reuses their memory. Each request to the disk or a peer's log must end in exactly one
// result event with the same ID.
type Effect interface{ effect() }

// Store persists Topics and then writes Appends, which are all Placed, as one group commit of the
// store. Only one runs at a time, and it stays valid until Stored.
type Store struct {
	ID      uint64
	Topics  []TopicLayout
	Appends []*data.Append

	Followed []*data.Append // those of Appends that came from other leaders
}

// TopicLayout places the logs of a topic on the ring.
type TopicLayout struct {
	Topic  uuid.UUID
	Layout topology.Layout
}

// Send queues a message on a connection. Whoever carries it out releases Refs once the message is
// written or dropped. Msg must be encoded before the next Step.
type Send struct {
	To   topology.Ordinal
	Conn uint64
	Msg  wire.Message
	Refs []*Ref
}

// hold retains buffers for the message, because the Core may release them in the same Step.
func (s *Send) hold(refs ...*Ref) {
	for _, r := range refs {
		r.Retain()
	}
	s.Refs = append(s.Refs, refs...)
}

// Resolve reports the result of each batch of a GroupCommit: see [Runner.Append] for the errors.
type Resolve struct {
	ID    uint64
	Bases []topology.Offset
	Errs  []error
}

// Advance raises high watermarks in the local store, and log starts where Start is above 0.
type Advance struct{ Marks []Mark }

// Mark is the high watermark and the start of a log (P9).
type Mark struct {
	Log           topology.LogID
	HighWatermark topology.Offset
	Start         topology.Offset
	Begin         topology.Offset // of the span; set with Start
}

// Survey describes the local logs in the range of Gen, whose spans begin at Begins.
type Survey struct {
	ID     uint64
	Gen    topology.Generation
	Begins []topology.LogEnd
	Only   []topology.LogEnd // as in Truncate
}

// Truncate truncates the logs that Decision closes to their decided ends (P4). It skips a log with a
// later span, which was truncated before.
type Truncate struct {
	ID       uint64
	Decision topology.Decision
	Only     []topology.LogEnd // unless nil, no other log needs to be examined (P10)
	Blocked  []topology.LogID  // await an earlier truncation, so they get no margin (O21)
}

// Flush makes everything stored durable, whatever the flush policy.
type Flush struct{ ID uint64 }

// FetchPieces copies pieces from their sources, durably. Begins is where their spans begin.
type FetchPieces struct {
	ID     uint64
	Gen    topology.Generation
	Pieces []topology.Piece
	Begins []topology.LogEnd
}

// Read reads about Max bytes of a local log for a lagging follower (P3).
type Read struct {
	ID       uint64
	Gen      topology.GenerationID
	Log      topology.LogID
	From, To topology.Offset
	Max      int
}

// Sealed reports that Gen takes no more appends, nothing is in flight, and States is durable (O1).
type Sealed struct {
	Gen       topology.GenerationID
	Ballot    topology.Ballot
	States    []topology.LogState
	LeaseLeft time.Duration
	WasLeader bool // LeaseLeft then covers only earlier generations
	Err       error
}

// Fetched is the result of a FetchRequested.
type Fetched struct {
	Gen    topology.GenerationID
	Ballot topology.Ballot
	Err    error
}

// Silent reports that the leader of Gen was not heard for a failure timeout, or is heard again.
type Silent struct {
	Gen    topology.GenerationID
	Silent bool
}

// LostMajority reports that the leader of Gen has had no majority for a lease.
type LostMajority struct{ Gen topology.GenerationID }

// LongCatchUp asks for a successor of Gen, because a follower has returned with a large backlog (P3).
type LongCatchUp struct{ Gen topology.GenerationID }

// FaultsChanged lists, by ordinal, all followers that do not keep up with this broker (P22).
type FaultsChanged struct{ Followers []topology.FaultyFollower }

// CannotWrite reports that the leader of Gen assigns no more offsets, because a write failed (P5).
type CannotWrite struct {
	Gen    topology.GenerationID
	Reason string
}

// LogsTruncated reports that all logs are durably truncated for the decisions with these Tx values.
type LogsTruncated struct{ Decisions []uuid.UUID }

// Behind reports that a follower lacks the decision that opened Gen (P2).
type Behind struct {
	Peer topology.Ordinal
	Gen  topology.GenerationID
}

// Learn reports that a leader writes to a topic that is unknown here (T3).
type Learn struct{ Topic uuid.UUID }

func (*Store) effect()        {}
func (*Send) effect()         {}
func (*Resolve) effect()      {}
func (*Advance) effect()      {}
func (*Survey) effect()       {}
func (*Truncate) effect()     {}
func (*Flush) effect()        {}
func (*FetchPieces) effect()  {}
func (*Read) effect()         {}
func (*Sealed) effect()       {}
func (*Fetched) effect()      {}
func (*Silent) effect()       {}
func (LostMajority) effect()  {}
func (LongCatchUp) effect()   {}
func (FaultsChanged) effect() {}
func (CannotWrite) effect()   {}
func (Behind) effect()        {}
func (LogsTruncated) effect() {}
func (Learn) effect()         {}
