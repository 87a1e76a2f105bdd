package timetable

import (
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transactions/outbox/redo"
)

// The calls of a Machine's effects. The driver fills in their results.

// Tick is a due tick that has not fired yet.
type Tick struct {
	Name       string
	At         int64 // Unix ms
	Definition core.ScheduleDefinition
	Creator    core.PushOwner
	// Charged means that the creator's quota has paid for the record. Seal sets it in its results, and
	// a retry keeps it. Otherwise a failing schedule would use up the quota of its creator's other writes.
	Charged bool
	Manual  bool
	// Awaited has the runs whose jobs must have finished. Otherwise the tick is skipped.
	Awaited []core.ScheduleRun

	attempt int64
}

// Seal asks for the records of some ticks, which have one topic. Each tick ends up in one of the results.
type Seal struct {
	Topic string
	Ticks []Tick

	Drafts   []Draft
	Failures []Failure
	Skipped  []Tick
	Standby  bool // the topic is one, so there are no other results
}

// Draft is a batch with one record for each of its ticks, in their order.
type Draft struct {
	core.SealedBatch
	Timestamp int64 // of the records
	Ticks     []Tick
}

// Failure says why some ticks cannot fire now.
type Failure struct {
	Ticks []Tick
	Err   error
}

// Floor asks the leader of a batch's partition for a committed offset.
type Floor struct {
	Batch core.SealedBatch

	Offset topology.Offset
	Err    error
}

// Write asks the leader of a batch's partition to append it, unless it is in the log.
type Write struct {
	redo.Write

	// Failures counts the driver's failed attempts. It may give up and set Err, so that the machine can
	// report the problem. The machine then sends the batch again.
	Failures int
	Err      error
}
