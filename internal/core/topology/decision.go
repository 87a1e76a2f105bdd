package topology

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
)

// Ballot orders the attempts to close a generation (O4). It is never used for two attempts: a process counts rounds up
// and persists what it promised, and Run differs from start to start.
type Ballot struct {
	Round   uint64    `json:"round"`
	Ordinal Ordinal   `json:"ordinal"`
	Run     uuid.UUID `json:"run"` // the process start that proposes
}

// Compare orders by round, then ordinal, then run. The zero Ballot is below all others.
func (b Ballot) Compare(o Ballot) int {
	return cmp.Or(cmp.Compare(b.Round, o.Round), cmp.Compare(b.Ordinal, o.Ordinal), bytes.Compare(b.Run[:], o.Run[:]))
}

// IsZero tells whether b stands for no ballot.
func (b Ballot) IsZero() bool { return b == Ballot{} }

// Genesis is the register of the first decision of a cluster (O11): it closes this generation, which never was, over the
// whole ring.
var Genesis = GenerationID{Start: token.Min, Version: 0}

// LogEnd is where a decision ends a log: the next span begins at End (O2). Start is the first offset that is kept (P9).
type LogEnd struct {
	Log    LogID  `json:"log"`
	Layout Layout `json:"partitions"` // of the topic: places the log on the ring
	Start  Offset `json:"start"`
	End    Offset `json:"end"`
}

// Token is where the partition of the log starts on the ring: the leader of the range that contains it leads the log.
func (e LogEnd) Token() token.Token { return e.Layout.Token(e.Log.Partition) }

// CompareLogs orders logs by topic and partition.
func CompareLogs(a, b LogID) int {
	if a.Topic == b.Topic {
		return cmp.Compare(a.Partition, b.Partition)
	}
	return bytes.Compare(a.Topic[:], b.Topic[:])
}

// Decision closes one or two generations and holds those that follow. It never changes once a majority has accepted it.
type Decision struct {
	Closes  []GenerationID `json:"closes"` // parents; Genesis for the first of a cluster
	Next    []Generation   `json:"next"`   // what follows, by start
	Ends    []LogEnd       `json:"ends"`   // of all logs of Closes and of what came before, sorted by CompareLogs
	Ballot  Ballot         `json:"ballot"` // with which it was accepted
	Tx      uuid.UUID      `json:"tx"`     // names the transaction in logs and messages
	Cluster uuid.UUID      `json:"cluster"`
	Forced  bool           `json:"forced,omitempty"`
	NoEnds  bool           `json:"noEnds,omitempty"` // Ends were left out, as they go to replicas only (O13)

	// Margin is how many offsets at the end of each log have no records after a power loss (O21).
	// Importing lists the topics that are exempt. See RecordsEnd.
	Margin    Offset      `json:"margin,omitempty"`
	Importing []uuid.UUID `json:"importing,omitempty"`
	// DeferredMargin is the margin of a recovery, which the topics in Importing have not skipped yet
	// (O17). A recovery from below feature level 9 has neither field.
	DeferredMargin Offset `json:"deferredMargin,omitempty"`

	// Pruned is set if generations between Closes and Next were removed from the history (O13).
	Pruned bool `json:"pruned,omitempty"`
	// Pages replaces Ends in a message between brokers.
	Pages []byte `json:"pages,omitempty"`
}

// Ended returns the decided end of a log. A log that d does not name ends at 0.
func (d *Decision) Ended(log LogID) (LogEnd, bool) { return FindEnd(d.Ends, log) }

// SearchEnds returns the index of a log in sorted ends, or the index at which to insert it.
func SearchEnds(ends []LogEnd, log LogID) (int, bool) {
	return slices.BinarySearchFunc(ends, log, func(e LogEnd, l LogID) int { return CompareLogs(e.Log, l) })
}

// FindEnd looks a log up in sorted ends. A log that is absent ends at 0.
func FindEnd(ends []LogEnd, log LogID) (LogEnd, bool) {
	if i, ok := SearchEnds(ends, log); ok {
		return ends[i], true
	}
	return LogEnd{Log: log}, false
}

// EndsIn returns the ends of the logs in r. The result may alias ends.
func EndsIn(ends []LogEnd, r token.Range) []LogEnd {
	outside := func(e LogEnd) bool { return !r.Contains(e.Token()) }
	if !slices.ContainsFunc(ends, outside) {
		return slices.Clip(ends)
	}
	return slices.DeleteFunc(slices.Clone(ends), outside)
}

// LogState is what a replica tells of a log of the generation that it seals (O1).
type LogState struct {
	Log           LogID  `json:"log"`
	Layout        Layout `json:"partitions"`
	Start         Offset `json:"start"`          // P9
	End           Offset `json:"end"`            // durable end of the span, or where that begins when the replica holds nothing of it
	HighWatermark Offset `json:"highWatermark"`  // highest that the replica knows
	Gone          bool   `json:"gone,omitempty"` // its topic was deleted (T3)
}

// Piece is a part of a log that a replica lacks and Source holds.
type Piece struct {
	Log    LogID   `json:"log"`
	Layout Layout  `json:"partitions"`
	From   Offset  `json:"from"`
	To     Offset  `json:"to"`
	Source Ordinal `json:"source"`
}

// Majority is how many of n replicas decide and acknowledge.
func Majority(n int) int { return n/2 + 1 }

// Replica finds a broker among the replicas of g.
func (g *Generation) Replica(o Ordinal) (Replica, bool) {
	for _, r := range g.Replicas {
		if r.Ordinal == o {
			return r, true
		}
	}
	return Replica{}, false
}

// Ordinals returns the brokers that replicate g, leader first, in a new slice.
func (g *Generation) Ordinals() []Ordinal {
	list := make([]Ordinal, len(g.Replicas))
	for i, r := range g.Replicas {
		list[i] = r.Ordinal
	}
	return list
}
