package ownership

import (
	"cmp"
	"math/rand/v2"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Config configures a Machine. Self, Disk, Run, Start, Size and Rand are required.
type Config struct {
	Self  topology.Ordinal
	Host  string
	Disk  uuid.UUID        // id of the database (O12)
	Run   uuid.UUID        // id of this incarnation (O15)
	Start uint64           // the disk's start number, which only grows
	Size  int              // N
	Epoch int64            // of Size (R4)
	Above topology.Version // highest version in the logs; a single node that lost its ledger starts above it

	Former    []uuid.UUID        // ids that the database had before power losses (O21)
	Margin    topology.Offset    // offsets that a log skips after one; default topology.PowerLossMargin
	Importing func() []uuid.UUID // returns the topics that skip none, without blocking (M3)

	Version   string // of the program, for BrokerInfo
	ReadyFrom int64

	Zone string // of this broker; empty if it has none (R7)
	Logs Logs   // if nil, this broker neither derives log ends nor uses derived ones (O20)

	// CaughtUp reports, without blocking, whether this replica of a generation has the internal logs of
	// the earlier ones. The default is true.
	CaughtUp func(topology.GenerationID) bool
	// CatchUpProgress returns, without blocking, a count that grows while this broker's copies of internal
	// logs make progress. The default is constant.
	CatchUpProgress func() int64

	Rand           *rand.Rand    // for backoffs and transaction ids; safety does not depend on it
	ProposeTimeout time.Duration // for one round trip to the replicas; default 1s
	CopyTimeout    time.Duration // for copying log tails before a decision (O2); default 10s
	FinishWait     time.Duration // a replica completes a sealed generation after 1 to 3 times this (O7); default 300ms
	BackOff        time.Duration // a failed proposer waits 1 to 6 times this; default 50ms
	ReturnDelay    time.Duration // how long a natural leader is up before it fails back (O8); default 3s
	Lease          time.Duration // P8; default 1s
	FailureTimeout time.Duration // default 1s
	DigestInterval time.Duration // O13; default 1s

	History   topology.Version // latest generations of each range that are never pruned (O13); default 64
	PagedFrom int              // logs from which a table is sent and stored as pages (O18); default 64
}

func (c Config) withDefaults() Config {
	c.History, c.PagedFrom = cmp.Or(c.History, 64), cmp.Or(c.PagedFrom, 64)
	c.ProposeTimeout, c.CopyTimeout = cmp.Or(c.ProposeTimeout, time.Second), cmp.Or(c.CopyTimeout, 10*time.Second)
	c.FinishWait, c.BackOff = cmp.Or(c.FinishWait, 300*time.Millisecond), cmp.Or(c.BackOff, 50*time.Millisecond)
	c.ReturnDelay, c.Lease = cmp.Or(c.ReturnDelay, 3*time.Second), cmp.Or(c.Lease, time.Second)
	c.FailureTimeout, c.DigestInterval = cmp.Or(c.FailureTimeout, time.Second), cmp.Or(c.DigestInterval, time.Second)
	c.Margin = cmp.Or(c.Margin, topology.PowerLossMargin)
	if c.Importing == nil {
		c.Importing = func() []uuid.UUID { return nil }
	}
	if c.CaughtUp == nil {
		c.CaughtUp = func(topology.GenerationID) bool { return true }
	}
	if c.CatchUpProgress == nil {
		c.CatchUpProgress = func() int64 { return 0 }
	}
	return c
}
