package replication

import (
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/topology"
)

// Event is what happened to a broker, as its Core sees it.
type Event interface{ event() }

// Tick tells that time has passed. It should come a few times in a heartbeat interval.
type Tick struct{}

// Overdue reports that a round of Gen has waited overdueAfter for its quorum (P11).
type Overdue struct{ Gen topology.GenerationID }

// Opened, SealAsked, FetchAsked and Applied are what ownership asks for (Open, Seal, Fetch, Apply). They are carried out
// in the order in which they come.

// Opened tells to lead or follow Gen. Begins is where its stretches begin; a log that is not named begins at 0.
type Opened struct {
	Gen       topology.Generation
	Begins    []topology.LogEnd
	PollsFrom time.Time // the leader has no lease before (P8)

	asked time.Time // set by the Core
}

// SealAsked stops all appends to Gen; the effect Sealed answers, again for each time that it is asked.
type SealAsked struct {
	Gen    topology.Generation
	Ballot topology.Ballot
}

// FetchAsked copies pieces from other replicas to this one, which has promised Ballot; the effect Fetched answers.
type FetchAsked struct {
	Gen    topology.Generation
	Ballot topology.Ballot
	Pieces []topology.Piece
}

// Applied tells how generations ended.
type Applied struct{ Decision topology.Decision }

// Round is a round of chunks that this broker shall append as leader of Gen; the effect Resolve answers when the fate of
// all is known. The Core sets Base and Version of the chunks, and writes both into the batches, before Step returns; it
// keeps the batches until Ref has no holder any more, and nothing else of Chunks.
type Round struct {
	ID     uint64 // never used twice
	Gen    topology.GenerationID
	Chunks []*data.Append
	Ref    *Ref // of the batches, held once by the Core; may be nil
}

// Stored tells how the effect Store ended: Err of its Appends is set.
type Stored struct{ ID uint64 }

// Surveyed answers Survey.
type Surveyed struct {
	ID     uint64
	Held   []Held
	Partly bool // as in CutDone
	Err    error
}

// Held is a log of the range that this broker holds something of.
type Held struct {
	Log           topology.LogID
	Layout        topology.Layout
	Start         topology.Offset
	End           topology.Offset // durable, and nothing is missing between the begin of the stretch and End
	Last          topology.Offset // end of the local log, including records after a gap
	HighWatermark topology.Offset
	Version       topology.Version // of its last record
}

// CutDone answers Cut. Failed are logs that could not be cut: they take no appends until a later Cut succeeds. Ended are those
// of which nothing is held from after what the decision closes, with where it ended them. Partly says that there are logs of
// which nobody knows where they lie on the ring: they may have to be cut later.
type CutDone struct {
	ID     uint64
	Failed []topology.LogID
	Ended  []topology.LogEnd
	Partly bool
}

// Flushed answers Flush.
type Flushed struct {
	ID  uint64
	Err error
}

// PiecesFetched answers FetchPieces. Held are the logs of the pieces, as in Surveyed.
type PiecesFetched struct {
	ID   uint64
	Held []Held
	Err  error
}

// ChunksRead answers Read: whole chunks, back to back, the first of which holds or follows From.
type ChunksRead struct {
	ID     uint64
	Start  topology.Offset // of the log: what lies below is gone (P9)
	Chunks []ReadChunk
	Ref    *Ref // of the chunks, held once by the Core; may be nil
	Err    error
}

// ReadChunk is a chunk read for a follower that is behind. Batch is the whole batch.
type ReadChunk struct {
	Base, Next topology.Offset
	Batch      []byte
}

// Connected tells of a data connection with a peer. This broker leads over those that it dialed, and follows over those
// that it accepted. Conn names the connection, and is never used twice.
type Connected struct {
	Peer   topology.Ordinal
	Conn   uint64
	Dialed bool
}

// Disconnected tells that a connection is closed.
type Disconnected struct{ Conn uint64 }

// Received is a message of a peer. The Core owns Msg from now on.
type Received struct {
	Conn uint64
	Msg  Message
}

// StartMoved tells that retention has moved the start of a log in the own store (P9).
type StartMoved struct {
	Log   topology.LogID
	Start topology.Offset
}

// RoomChanged tells whether the own disk has room for produce (P5).
type RoomChanged struct{ Full bool }

// Filled tells that repair has added to a log (P6): End is as in Held.
type Filled struct{ Held Held }

func (Tick) event()           {}
func (Overdue) event()        {}
func (Opened) event()         {}
func (SealAsked) event()      {}
func (FetchAsked) event()     {}
func (Applied) event()        {}
func (*Round) event()         {}
func (Stored) event()         {}
func (Surveyed) event()       {}
func (CutDone) event()        {}
func (Flushed) event()        {}
func (*PiecesFetched) event() {}
func (*ChunksRead) event()    {}
func (Connected) event()      {}
func (Disconnected) event()   {}
func (*Received) event()      {}
func (StartMoved) event()     {}
func (RoomChanged) event()    {}
func (Filled) event()         {}

// Effect is what a Core wants done. The effects of one Step are carried out, or begun, in order and before the next Step:
// slices and pointers in them are used again after it. What says "answered by" ends in exactly one event, whose ID is
// that of the effect.
type Effect interface{ effect() }

// Store persists the partition counts of Topics, if any, and then commits Appends as one round of package data; answered
// by Stored. There is one at a time. All Appends are Placed. It may be kept until it is answered.
type Store struct {
	ID      uint64
	Topics  []TopicLayout
	Appends []*data.Append

	Followed []*data.Append // those of Appends that came from other leaders
}

// TopicLayout is the layout of a topic: with it the place of a log on the ring is known without the
// catalogue of topics.
type TopicLayout struct {
	Topic  uuid.UUID
	Layout topology.Layout
}

// Send gives a message to a connection. Refs are held once each for whoever carries it out, who releases them when the
// message was written or dropped. Use Clone to keep Msg beyond the next Step.
type Send struct {
	To   topology.Ordinal
	Conn uint64
	Msg  Message
	Refs []*Ref
}

// hold adds holders for as long as the message is on its way: the Core may let go of the buffers in the same Step.
func (s *Send) hold(refs ...*Ref) {
	for _, r := range refs {
		r.Retain()
	}
	s.Refs = append(s.Refs, refs...)
}

// Resolve tells the fate of a Round. Errs has one entry for each chunk of the round: nil (on a majority), or wraps
// topology.ErrGenerationClosed (not written, and never will be), ErrUnavailable, ErrNotLeader, ErrUnknownTopic (not written).
type Resolve struct {
	ID    uint64
	Bases []topology.Offset
	Errs  []error
}

// Advance moves high watermarks of the own store up, and starts of logs where Start is above 0.
type Advance struct{ Marks []Mark }

// Mark is what a leader tells of a log: its high watermark and its start (P9).
type Mark struct {
	Log           topology.LogID
	HighWatermark topology.Offset
	Start         topology.Offset
	Begin         topology.Offset // of the stretch, with Start; not told to others
}

// Survey looks what the own store holds of the logs of Gen's range, also in older generations; answered by Surveyed.
// Begins is where stretches of Gen begin.
type Survey struct {
	ID     uint64
	Gen    topology.Generation
	Begins []topology.LogEnd
	Only   []topology.LogEnd // as in Cut
}

// Cut truncates the logs that Decision closes to their decided ends (P4); answered by CutDone. A log that holds a later
// stretch has been cut before, and stays.
type Cut struct {
	ID       uint64
	Decision topology.Decision
	Only     []topology.LogEnd // unless nil, no other log needs to be examined (P10)
}

// Flush makes all durable that was stored, whatever the flush policy; answered by Flushed.
type Flush struct{ ID uint64 }

// FetchPieces copies pieces from their sources, and makes them durable; answered by PiecesFetched. Begins is where the
// stretches of Gen begin, for the logs of the pieces.
type FetchPieces struct {
	ID     uint64
	Gen    topology.Generation
	Pieces []topology.Piece
	Begins []topology.LogEnd
}

// Read reads chunks of the own log for a follower that is behind (P3): up to To, and about Max bytes; answered by
// ChunksRead.
type Read struct {
	ID       uint64
	Gen      topology.GenerationID
	Log      topology.LogID
	From, To topology.Offset
	Max      int
}

// Sealed answers SealAsked: nothing is appended to Gen any more, nothing is in flight, and all of States is durable (O1).
type Sealed struct {
	Gen       topology.GenerationID
	Ballot    topology.Ballot
	States    []topology.LogState
	LeaseLeft time.Duration
	WasLeader bool // then LeaseLeft is of leases of generations before
	Err       error
}

// Fetched answers FetchAsked.
type Fetched struct {
	Gen    topology.GenerationID
	Ballot topology.Ballot
	Err    error
}

// Silent tells that nothing of the leader of a generation that is followed here was heard for the failure timeout, or
// that it is heard again.
type Silent struct {
	Gen    topology.GenerationID
	Silent bool
}

// LostMajority tells that a generation led here has had no majority for a lease.
type LostMajority struct{ Gen topology.GenerationID }

// CannotWrite tells that a generation led here gives no further offset, as an own write failed (P5).
type CannotWrite struct {
	Gen topology.GenerationID
	Why string
}

// Slow reports that this broker has persistently been a slow leader of Gen (O8).
type Slow struct{ Gen topology.GenerationID }

// LogsCut tells that all logs are cut, for good, as these decisions say, which are named by Tx.
type LogsCut struct{ Decisions []uuid.UUID }

// Behind tells that a follower does not know a generation that is led here: it needs its decision (P2).
type Behind struct {
	Peer topology.Ordinal
	Gen  topology.GenerationID
}

// Learn tells that a leader writes to a topic that is not known here (T3).
type Learn struct{ Topic uuid.UUID }

func (*Store) effect()       {}
func (*Send) effect()        {}
func (*Resolve) effect()     {}
func (*Advance) effect()     {}
func (*Survey) effect()      {}
func (*Cut) effect()         {}
func (*Flush) effect()       {}
func (*FetchPieces) effect() {}
func (*Read) effect()        {}
func (*Sealed) effect()      {}
func (*Fetched) effect()     {}
func (*Silent) effect()      {}
func (LostMajority) effect() {}
func (CannotWrite) effect()  {}
func (Slow) effect()         {}
func (Behind) effect()       {}
func (LogsCut) effect()      {}
func (Learn) effect()        {}
