package ownership

import (
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/topology"
)

// Event is what happened to a broker, as its Machine sees it.
type Event interface{ event() }

// Tick tells that time has passed. It should come about every 50 ms; the first one starts the machine.
type Tick struct{}

// PeerSeen tells that another broker answers, with what it says of itself. It comes when a connection is made, whenever
// the peer says something new of itself, and again after PeerDown.
type PeerSeen struct{ Info topology.BrokerInfo }

// PeerDown tells that a broker does not answer any more (own failure detector, O8).
type PeerDown struct{ Ordinal topology.Ordinal }

// PeerLeaving tells that a broker said goodbye: it still answers, and wants to lead nothing. A goodbye may come late, when
// the broker is back: Run, where it is known, tells which run said it.
type PeerLeaving struct {
	Ordinal topology.Ordinal
	Run     uuid.UUID
}

// Refused tells that a peer does not let this broker take part (its Admit failed). ErrSuperseded and ErrRestoredCopy end
// it for good.
type Refused struct {
	Peer topology.Ordinal
	Why  error
}

// LeaderSilent tells that no frame or heartbeat of the leader of Gen came for the failure timeout, or that one came again.
type LeaderSilent struct {
	Gen    topology.GenerationID
	Silent bool
}

// LostMajority tells that this broker, which leads Gen, has not heard a majority of its replicas for a lease.
type LostMajority struct{ Gen topology.GenerationID }

// Slow reports that this broker has persistently been a slow leader of Gen (O8).
type Slow struct{ Gen topology.GenerationID }

// Writable reports whether this broker's disk accepts records (O19). It does until the first report.
type Writable bool

// CannotWrite tells that this broker, which leads Gen, cannot write to its logs (P5).
type CannotWrite struct {
	Gen topology.GenerationID
	Why string
}

// Behind tells that a peer, a replica of Gen, does not know the decision that made Gen (P2): it is sent.
type Behind struct {
	Peer topology.Ordinal
	Gen  topology.GenerationID
}

// Asked is a request of another broker. Its answer is a Reply with the same ID. Req is, by value, a topology.Propose,
// Accept, Copy, Commit, FetchDecisions, StepDown, SplitStart, Digest or AskUp, and is answered by a Promise, Accepted, Copied,
// Committed, Decisions, Acknowledged, Acknowledged, Digest or Up.
type Asked struct {
	ID   uint64
	From topology.Ordinal
	Req  any
}

// Answered is the outcome of a Call: Resp, by value, of the type that Asked lists for Req, or Err when no answer came.
// Every Call has exactly one.
type Answered struct {
	Call uint64
	From topology.Ordinal
	Req  any
	Resp any
	Err  error
}

// Sealed answers Seal: nothing is appended to Gen any more, nothing is in flight, and all of States is durable (O1).
type Sealed struct {
	Gen       topology.GenerationID
	Ballot    topology.Ballot
	States    []topology.LogState // all logs of the range that hold something or that a decision before named
	LeaseLeft time.Duration       // how long the last lease that this replica granted may still run (P8)
	WasLeader bool                // this run led Gen and has stopped: no lease of it runs, and LeaseLeft is of those before
	Err       error               // the ends cannot be told: the disk failed
}

// Fetched answers Fetch.
type Fetched struct {
	Gen    topology.GenerationID
	Ballot topology.Ballot
	Err    error
}

// LogsCut tells that all logs are cut, for good, as these decisions say, of which an Apply told; they are named by Tx.
type LogsCut struct{ Decisions []uuid.UUID }

// Leave tells that this broker is about to stop and wants others to lead its ranges (O8, goodbye).
type Leave struct{}

func (Tick) event()         {}
func (PeerSeen) event()     {}
func (PeerDown) event()     {}
func (PeerLeaving) event()  {}
func (Refused) event()      {}
func (LeaderSilent) event() {}
func (LostMajority) event() {}
func (CannotWrite) event()  {}
func (Slow) event()         {}
func (Writable) event()     {}
func (Behind) event()       {}
func (Asked) event()        {}
func (Answered) event()     {}
func (Sealed) event()       {}
func (Fetched) event()      {}
func (LogsCut) event()      {}
func (Leave) event()        {}

// Effect is what a Machine wants done. Effects of one Step are carried out in order, each begun after a Persist before
// it has ended.
type Effect interface{ effect() }

// KV is an entry of stable storage.
type KV struct{ Key, Value []byte }

// Persist changes stable storage, all or nothing, durable when it returns (O5). When it fails the broker must end: what
// it has promised is in doubt.
type Persist struct {
	Puts []KV
	Dels [][]byte
}

// Call asks another broker; Req is as in Asked. It ends in exactly one Answered, after Timeout at the latest.
type Call struct {
	ID      uint64
	To      topology.Ordinal
	Req     any
	Timeout time.Duration
}

// Reply answers the Asked of that ID.
type Reply struct {
	ID   uint64
	Resp any
}

// Seal stops all appends to Gen, own ones included, and flushes; ended by Sealed with the same Ballot. Sealing again
// with a higher ballot is answered again. A Seal may follow an Open of the same generation at once (after a restart).
type Seal struct {
	Gen    topology.Generation
	Ballot topology.Ballot
}

// Fetch copies pieces of a sealed generation from other replicas and makes them durable; ended by Fetched.
type Fetch struct {
	Gen    topology.Generation
	Ballot topology.Ballot
	Pieces []topology.Piece
}

// Apply tells what a generation ended at: stretches that are longer are cut (P4), what was in flight is resolved, and the
// role of this broker in it ends. It may come again for a decision that was applied before, also a long time ago.
type Apply struct{ Decision topology.Decision }

// Truncate is an Apply with derived ends (O20), which may differ from the decided ones where records
// were deleted. The decision is persisted only after LogsCut has named it.
type Truncate struct{ Decision topology.Decision }

// Open tells to lead or follow Gen, after the Apply of the decision that made it. Begins is where its stretches begin, of
// all logs of its range that any decision names; any other log begins at 0. The leader serves group polls from PollsFrom
// on (P8). With a Promised that is not zero, Gen was sealed before this start: nothing may be appended to it from the
// first moment, and nothing told of what it holds (O1). A Seal of that ballot follows.
type Open struct {
	Gen       topology.Generation
	Begins    []topology.LogEnd
	PollsFrom time.Time
	Promised  topology.Ballot
}

// Changed tells that Routes has changed.
type Changed struct{}

// Level is how much a Note matters.
type Level int

const (
	Debug Level = iota
	Info
	Warn
)

// Field is a value of a Note.
type Field struct {
	Key   string
	Value any
}

// Note is a line for the log.
type Note struct {
	Level  Level
	Msg    string
	Fields []Field
}

// Refuse tells to drop the connection with a peer that may not take part (O12).
type Refuse struct {
	Peer topology.Ordinal
	Why  error
}

// Fatal tells that this broker must end.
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
func (Note) effect()     {}
func (Refuse) effect()   {}
func (Fatal) effect()    {}

// DiskInfo is what is remembered of a disk of a broker (O12).
type DiskInfo struct {
	Ordinal    topology.Ordinal `json:"ordinal"`
	Disk       uuid.UUID        `json:"disk"`
	Start      uint64           `json:"start"` // highest start number it was seen with
	Run        uuid.UUID        `json:"run"`   // the run of that start
	Superseded bool             `json:"superseded,omitempty"`
}
