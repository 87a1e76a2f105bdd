package deliveries

import (
	"time"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Host connects a Topic to the broker. Its methods do not block, and do not call the machine.
type Host interface {
	// Lease returns the generation in which this broker may commit the partition that begins at start.
	// The error is topology.ErrNotLeader if another broker leads it.
	Lease(start token.Token) (topology.Version, error)
	// Stored returns the group's stored offset on p, if it has one.
	Stored(p topology.Partition) (topology.Offset, bool)
	// HasHold reports whether a transaction has a hold on p.
	HasHold(p topology.Partition) bool

	// MarkReady tells the next poll that p may have records to deliver.
	MarkReady(p topology.Partition)
	// WakeOwner wakes the waiting polls of the member that owns p.
	WakeOwner(p topology.Partition)
}

// Topic has a group's cursors on one topic.
type Topic struct {
	name string
	host Host

	// cursors has the partitions that were read here. A cursor that is no longer in it is void, and so
	// are its deliveries.
	cursors map[topology.Partition]*Cursor
	// unsettled has a bit for each partition, which is set exactly if its cursor is not settled.
	unsettled []uint64
	// losses has the lost ranges that must still be reported. They outlive cursors and consumers.
	losses map[topology.Partition][]loss
}

// NewTopic returns a Topic without partitions.
func NewTopic(name string, host Host) *Topic { return &Topic{name: name, host: host} }

// Cursor returns the cursor of p, or nil. It may belong to an earlier generation.
func (t *Topic) Cursor(p topology.Partition) *Cursor { return t.cursors[p] }

// Unsettled returns the bitset of the partitions with unsettled records. It must not be modified.
func (t *Topic) Unsettled() []uint64 { return t.unsettled }

// Cursor is a group's progress on a partition, in one generation.
type Cursor struct {
	// Immutable.
	topic     *Topic
	Partition topology.Partition
	Start     token.Token      // of the partition
	Version   topology.Version // the generation

	// committed <= next. The records in between are unsettled, and were delivered to reader.
	committed topology.Offset
	next      topology.Offset
	// retries are the unsettled retries, which reader has too. They may lie below committed.
	retries map[topology.Offset]*offsets.Retry
	// reader made the last claim. It is nil after a rewind, and never while records are unsettled.
	reader *Consumer
	// epoch counts the rewinds. A claim or a delivery is current only in the epoch in which it began.
	epoch uint64
	// handoverBy is the deadline of a handover, or zero. A settled cursor has none.
	handoverBy time.Time

	stored bool // the group has a stored offset, which is true once it has a retry
	waits  bool // the last read found that other partitions must be finished first (T9)
}

// Name returns the topic and the partition of c.
func (c *Cursor) Name() core.PartitionName {
	return core.PartitionName{Topic: c.topic.name, Partition: c.Partition}
}

// Next returns the offset after the delivered records.
func (c *Cursor) Next() topology.Offset { return c.next }

// WaitsForKeyOrder reports whether the record at Next was last found to wait for other partitions (T9).
func (c *Cursor) WaitsForKeyOrder() bool { return c.waits }

func (c *Cursor) isSettled() bool { return c.next == c.committed && len(c.retries) == 0 }

// isIn reports whether c is still in use, and has not been rewound since epoch.
func (c *Cursor) isIn(epoch uint64) bool {
	return c.topic.cursors[c.Partition] == c && c.epoch == epoch
}

// Claim is the right to read a partition. The caller reads without its lock, and so must check the
// claim before it calls Consumer.Deliver.
type Claim struct {
	From      topology.Offset // where to read
	HasStored bool            // the group has a stored offset

	cursor *Cursor
	epoch  uint64
}

// IsRevoked reports whether the partition was rewound since the claim.
func (cl *Claim) IsRevoked() bool { return !cl.cursor.isIn(cl.epoch) }

// LeavesGap reports whether records before From were released since the claim. A commit of its records
// would pass them.
func (cl *Claim) LeavesGap() bool { return cl.cursor.next < cl.From }

// IsUnsettledRetry reports whether the consumer already has the retry at offset.
func (cl *Claim) IsUnsettledRetry(offset topology.Offset) bool {
	return cl.cursor.retries[offset] != nil
}

// Read is what the caller has put into a response under a Claim.
type Read struct {
	Next     topology.Offset   // after the records, and after any offsets that have nothing to deliver
	Version  topology.Version  // of the last record
	Records  int               // without the retries
	Excluded []topology.Offset // ascending: offsets that were left out because they have a retry
	Retries  []ReadRetry
	Waits    bool // the record at Next waits for other partitions (T9)

	// WasReset means that Claim.From was outside the log, and that the read began at Base instead (P9).
	WasReset bool
	Base     topology.Offset
}

// ReadRetry is a retry in a Read.
type ReadRetry struct {
	Retry   *offsets.Retry
	Version topology.Version // of its record
}

// Progress is the effect of a Read on its cursor, apart from the retries.
type Progress uint8

// Kinds of Progress.
const (
	Unmoved   Progress = iota
	Delivered          // the response has a new run of records
	Skipped            // offsets without records were committed
	Deferred           // such offsets follow unsettled records, and cannot be committed before them
)

// Write is a commit that the caller must store.
type Write struct {
	core.PartitionName
	Reason offsets.Reason

	IsRetry bool             // it settles the retry at Offset, and leaves the committed offset alone
	Offset  topology.Offset  // otherwise the new committed offset
	Version topology.Version // of the record before it
	Success bool             // it passes a record that was not nacked
}
