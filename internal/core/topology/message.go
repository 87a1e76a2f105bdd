package topology

import "github.com/google/uuid"

// Propose asks a replica of Closing for a promise (O1). More than one generation is closed by a joint ballot only (O10).
type Propose struct {
	Closing    []Generation `json:"closing"` // in full, so that a replica can tell whether it knows them
	Next       []Generation `json:"next"`    // what the proposer wants to follow, status Proposed; may change before it is accepted
	Ballot     Ballot       `json:"ballot"`
	ExpectedTx *uuid.UUID   `json:"expectedTx,omitempty"` // transaction that made Closing
	Size       int          `json:"size"`                 // N and its epoch as the proposer sees them (R4)
	Epoch      int64        `json:"epoch"`

	// Forced is set if all remaining replicas must promise. Only then do heirs take part (O17, O21).
	Forced bool `json:"forced,omitempty"`

	// Missing holds the hashes of the pages that the promise must carry in full.
	Missing []byte `json:"missing,omitempty"`
}

// Outcome is the answer of a replica to a step of a proposer.
type Outcome string

const (
	OutcomePromised   Outcome = "promised"    // to Propose
	OutcomeAccepted   Outcome = "accepted"    // to Accept
	OutcomeCopied     Outcome = "copied"      // to Copy: all pieces are durable
	OutcomeHigher     Outcome = "higher"      // a higher ballot was promised or accepted: Ballot tells which
	OutcomeClosed     Outcome = "closed"      // the generation is closed: Known tells by what
	OutcomeUnknown    Outcome = "unknown"     // the replica does not know the generation: send the decisions above Have
	OutcomeNotReplica Outcome = "not replica" // another disk or no replica at all (O12)
	OutcomeFailed     Outcome = "failed"      // Text tells why: the disk, a deadline
)

// Promise answers Propose.
type Promise struct {
	Outcome   Outcome    `json:"outcome"`
	Ballot    Ballot     `json:"ballot"`              // that of the Propose, or the higher one
	Accepted  *Decision  `json:"accepted,omitempty"`  // the decision that was accepted before, with its ballot
	States    []LogState `json:"states,omitempty"`    // all logs of the closing generation that the replica knows, sorted
	LeaseMS   int64      `json:"leaseMs,omitempty"`   // how long the last lease that the replica granted may still run (P8)
	WasLeader bool       `json:"wasLeader,omitempty"` // the replica led the closing generation and has stopped: LeaseMS is of leases before that one
	Have      Version    `json:"have,omitempty"`      // with OutcomeUnknown: the highest version it knows over that range
	Known     []Decision `json:"known,omitempty"`     // with OutcomeClosed
	Text      string     `json:"text,omitempty"`

	// Joint answers a joint ballot, instead of Accepted: what was accepted before of each of Closing, in that order (O10).
	Joint []*Decision `json:"joint,omitempty"`

	// Pages replaces States in a message between brokers.
	Pages []byte `json:"pages,omitempty"`
}

// Accept asks the replicas to accept a decision (O2).
type Accept struct {
	Closing  []Generation `json:"closing"`
	Decision Decision     `json:"decision"`
}

// Accepted answers Accept.
type Accepted struct {
	Outcome Outcome    `json:"outcome"`
	Ballot  Ballot     `json:"ballot"`
	Have    Version    `json:"have,omitempty"` // with OutcomeUnknown, as in Promise
	Known   []Decision `json:"known,omitempty"`
	Text    string     `json:"text,omitempty"`
	Missing []byte     `json:"missing,omitempty"` // with OutcomeFailed: hashes of the pages to send in full
}

// Copy asks a promiser to fetch what lies above the highest high watermark and it lacks, before the decision (O2).
type Copy struct {
	Closing GenerationID `json:"closing"`
	Ballot  Ballot       `json:"ballot"`
	Pieces  []Piece      `json:"pieces"`
}

// Copied answers Copy.
type Copied struct {
	Outcome Outcome `json:"outcome"`
	Ballot  Ballot  `json:"ballot"`
	Text    string  `json:"text,omitempty"`
}

// Commit tells that a decision was accepted by a majority (O3). Any broker may repeat it.
type Commit struct {
	Decision Decision `json:"decision"`
}

// Committed answers Commit: the decision is persisted, or Have names what the receiver needs first.
type Committed struct {
	Outcome Outcome `json:"outcome"` // OutcomeAccepted, or OutcomeUnknown
	Have    Version `json:"have,omitempty"`
	Missing []byte  `json:"missing,omitempty"` // as in Accepted
}

// FetchDecisions asks for what a broker lacks: all decisions whose next generations cover part of Range and are above
// Above. Answers hold the ends where the one who answers has them.
type FetchDecisions struct {
	Above []GenerationID `json:"above"` // by start of the ranges that the asker knows: the highest version it has; empty: all

	// Derive lists decisions whose ends the sender needs and has found at no broker (O20).
	Derive []Decision `json:"derive,omitempty"`
}

// Decisions answers FetchDecisions, parents before children.
type Decisions struct {
	Decisions []Decision `json:"decisions"`
	More      bool       `json:"more,omitempty"` // the answer was cut: ask again

	// Derived responds to FetchDecisions.Derive. Each entry has the Closes and Tx of a requested
	// decision, one open generation as Next, and the decision's ends within that generation's range.
	Derived []Decision `json:"derived,omitempty"`
}

// StepDown asks the first follower to take over a generation while its leader is alive: the leader says goodbye, or has
// no majority for its writes (O8).
type StepDown struct {
	Generation GenerationID `json:"generation"`
	Reason     string       `json:"reason"`
}

// SplitStart asks a leader to split its ranges where the sender's natural ranges start (O9). The
// response only confirms receipt.
type SplitStart struct {
	Ordinal Ordinal   `json:"ordinal"`
	Disk    uuid.UUID `json:"disk"`
	Run     uuid.UUID `json:"run"`
	Size    int       `json:"size"` // N and its epoch as the sender sees them (R4)
	Epoch   int64     `json:"epoch"`
}

// Digest compares what two brokers know (O13).
type Digest struct {
	Broker BrokerInfo     `json:"broker"`
	Open   []GenerationID `json:"open"` // the latest generation of each range the sender knows

	// Superseded are the disks that may never vote or acknowledge again, by ordinal (O12, O17).
	Superseded []Replica `json:"superseded,omitempty"`

	// Lost are the superseded disks that an operator has declared lost (O17).
	Lost []Replica `json:"lost,omitempty"`

	// Replaced names the successors of superseded disks, where the sender knows them (O12).
	Replaced []Replacement `json:"replaced,omitempty"`

	// Former lists the ids that the sender's disk had before power losses (O21).
	Former []uuid.UUID `json:"former,omitempty"`

	// Pinned are those ordinals beyond N that must not go yet: an open generation names them, or a decision that was accepted
	// or is being made and may be decided yet (O10).
	Pinned []Ordinal `json:"leavers,omitempty"`

	// Cut tells that the logs of the sender are cut as all decisions say that it knows: it will not ask where those ended them.
	Cut bool `json:"cut,omitempty"`

	// Unwritable reports that the sender's disk is full or fails writes (O19).
	Unwritable bool `json:"unwritable,omitempty"`

	// Faulty lists the followers that do not keep up with the sender (O24).
	Faulty []FaultyFollower `json:"faulty,omitempty"`

	// Zones holds the zones of the brokers that the sender sees as down (R7).
	Zones []BrokerZone `json:"zones,omitempty"`

	// Proposing is a ballot that the sender is still working on (O7).
	Proposing Ballot `json:"proposing,omitzero"`
}

// Replacement states that a broker had one disk before another (O12).
type Replacement struct {
	Old       Replica   `json:"old"`
	Successor uuid.UUID `json:"successor"`
	KeptData  bool      `json:"keptData,omitempty"` // Successor is the same disk under a new id (O21)
}

// AskUp asks a broker whether it sees another one up, before a failover (O8, ReadBrokerIsUp).
type AskUp struct {
	About Ordinal `json:"about"`
}

// Up answers AskUp: About answers its pings, and is not silent as a leader.
type Up struct {
	Up bool `json:"up"`
}

// Recover is the word of an operator that disks are lost for good (O17). They never vote or acknowledge again. Ranges that have
// lost their majority by that are closed by those replicas that are left, all of them.
type Recover struct {
	Lost   []Replica `json:"lost"`
	Heard  []LogEnd  `json:"heard,omitempty"` // highest end, high watermark or committed position that any broker has heard of each log
	Margin Offset    `json:"margin"`          // offsets that are left out above all that is known; 0: 1,000,000
}

// Recovered answers Recover.
type Recovered struct {
	Refused string         `json:"refused,omitempty"` // why nothing was done
	Ranges  []GenerationID `json:"ranges,omitempty"`  // that have lost their majority, and are being closed
	Gone    []GenerationID `json:"gone,omitempty"`    // of which no replica is left: nothing can be done
}

// Acknowledged answers StepDown and SplitStart: it was heard.
type Acknowledged struct{}
