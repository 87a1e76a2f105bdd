package ownership

import (
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Event is an input of a Machine.
type Event interface{ event() }

// Tick reports that time has passed. It should come about every 50 ms.
type Tick struct{}

// PeerSeen reports that a peer is up: on connecting, after PeerDown, and whenever its Info changes.
type PeerSeen struct{ Info topology.BrokerInfo }

// PeerDown reports that the failure detector considers a peer down (O8).
type PeerDown struct{ Ordinal topology.Ordinal }

// PeerLeaving reports a goodbye: the peer still responds, but is shutting down and wants to lead
// nothing. A goodbye can arrive after a restart, so Run names its incarnation if that is known.
type PeerLeaving struct {
	Ordinal topology.Ordinal
	Run     uuid.UUID
}

// Rejected reports that a peer's Admit rejected this broker. ErrSuperseded and ErrRestoredCopy are final.
type Rejected struct {
	Peer topology.Ordinal
	Why  error
}

// LeaderSilent reports that the leader of Gen has sent nothing for a failure timeout, or has resumed.
type LeaderSilent struct {
	Gen    topology.GenerationID
	Silent bool
}

// LostMajority reports that this broker, the leader of Gen, has lacked a quorum for a lease.
type LostMajority struct{ Gen topology.GenerationID }

// Health is the latest assessment of this broker and its neighbors (O22). Until the first, all are healthy.
type Health struct {
	Impaired map[topology.Ordinal]topology.Impairment
	Excused  map[topology.Ordinal]topology.Impairment // these keep their ranges although they stall
	Unfit    bool                                     // this broker must not take a range from a working leader
	Sync     time.Duration                            // of the slowest disk that a quorum may need
	Patience time.Duration                            // extends the failure timeout while this broker is short of CPU time
}

// Persisted reports how long the latest write to stable storage took (O7).
type Persisted struct{ Took time.Duration }

// Writable reports whether this broker's disk accepts records (O19). It does until the first report.
type Writable bool

// CannotWrite reports that this broker, the leader of Gen, cannot write to its logs (P5).
type CannotWrite struct {
	Gen topology.GenerationID
	Why string
}

// LongCatchUp reports that a follower of Gen, which this broker leads, has a large backlog (P3).
type LongCatchUp struct{ Gen topology.GenerationID }

// FaultsChanged lists all followers that do not keep up with this broker (O24).
type FaultsChanged struct{ Followers []topology.FaultyFollower }

// Behind reports that a replica of Gen lacks the decision that created it (P2).
type Behind struct {
	Peer topology.Ordinal
	Gen  topology.GenerationID
}

// Request is a peer's request, which gets a Reply with the same ID. Req is a topology.Propose, Accept,
// Copy, Commit, FetchDecisions, StepDown, SplitStart, Digest or AskUp. The response is, respectively,
// a Promise, Accepted, Copied, Committed, Decisions, Acknowledged, Acknowledged, Digest or Up.
type Request struct {
	ID   uint64
	From topology.Ordinal
	Req  any
}

// Response completes a Call with either its response or an error.
type Response struct {
	Call uint64
	From topology.Ordinal
	Req  any
	Resp any
	Err  error
}

// Sealed completes Seal: Gen accepts no appends, none is in flight, and States is durable (O1).
type Sealed struct {
	Gen       topology.GenerationID
	Ballot    topology.Ballot
	States    []topology.LogState // the range's logs that hold records or appear in an earlier decision
	LeaseLeft time.Duration       // remainder of the last lease that this replica granted (P8)
	WasLeader bool                // this incarnation led Gen and has stopped; LeaseLeft covers earlier leases
	Err       error               // the disk failed, so the ends are unknown
}

// Fetched completes Fetch.
type Fetched struct {
	Gen    topology.GenerationID
	Ballot topology.Ballot
	Err    error
}

// LogsTruncated reports that the logs are durably truncated for these decisions, identified by Tx.
type LogsTruncated struct{ Decisions []uuid.UUID }

// Leave reports that this broker is shutting down and should hand over its ranges (O8).
type Leave struct{}

// Size is the number of brokers with its epoch (R4). As an event, it comes from discovery.
type Size struct {
	N     int   `json:"n"`
	Epoch int64 `json:"epoch"`
}

func (Size) event()          {}
func (Tick) event()          {}
func (PeerSeen) event()      {}
func (PeerDown) event()      {}
func (PeerLeaving) event()   {}
func (Rejected) event()      {}
func (LeaderSilent) event()  {}
func (LostMajority) event()  {}
func (LongCatchUp) event()   {}
func (FaultsChanged) event() {}
func (CannotWrite) event()   {}
func (Health) event()        {}
func (Persisted) event()     {}
func (Writable) event()      {}
func (Behind) event()        {}
func (Request) event()       {}
func (Response) event()      {}
func (Sealed) event()        {}
func (Fetched) event()       {}
func (LogsTruncated) event() {}
func (Leave) event()         {}
