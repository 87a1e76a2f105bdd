package redo

import (
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// The calls of a Machine's effects. The driver fills in their results.

// PlaceHolds asks the broker that delivered a poll to hold its records. It is attempted once.
type PlaceHolds struct {
	Transaction string `json:"transaction"`
	Principal   string `json:"principal,omitempty"`
	ConsumerID  string `json:"consumer"`
	PollID      string `json:"poll"`
	// Queue and Leases are those of the Request. The coordinator then calls the partitions' leaders itself.
	Queue  string   `json:"-"`
	Leases []string `json:"-"`

	Holds []core.Hold `json:"-"`
	Err   error       `json:"-"`
}

// Write asks a partition's leader to append a batch, unless it is in the log. Outbox and Number
// identify the batch there.
type Write struct {
	Batch
	Outbox topology.Partition `json:"outbox"`
	Number int32              `json:"number"`

	Result WriteResult `json:"-"`
}

// WriteResult has an Offset, or is Dropped, or else asks for another Write with a new Floor.
type WriteResult struct {
	Offset  *topology.Offset `json:"offset,omitempty"`
	Dropped bool             `json:"dropped,omitempty"` // the topic is deleted
	Floor   topology.Offset  `json:"floor,omitempty"`
	// Blind means that records below the new Floor were removed, and may have included the batch.
	Blind bool `json:"blind,omitempty"`
}

// CommitHold asks a partition's leader to commit held records.
type CommitHold struct{ core.Hold }
