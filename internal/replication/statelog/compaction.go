package statelog

import (
	"math/rand/v2"
	"time"
)

// A snapshot costs each replica several syncs, so a journal takes one only after megabytes. A new leader
// would have to replay that much for every partition, however little state it has. A Shard therefore
// also takes a snapshot when its log has been mostly obsolete for a while. Replay is then proportional to
// the live state and the last minute's changes.
const (
	smallLogBytes   = 32 << 10
	compactionDelay = 30 * time.Second // at least; the rest of a minute is random, to spread the syncs
)

// compaction schedules those snapshots for one Machine.
type compaction struct {
	due       time.Time // zero while the log is compact
	peakBytes int       // of the machine, since the last snapshot
}

// isDue updates the schedule, and reports whether to take a snapshot now.
func (c *compaction) isDue(m Machine, now time.Time) bool {
	c.peakBytes = max(c.peakBytes, m.Bytes())
	mostlyObsolete := m.Journal().HasOutgrownSnapshot() || m.Bytes() < c.peakBytes/3
	if m.Journal().LogBytes() <= smallLogBytes || !mostlyObsolete {
		c.due = time.Time{}
		return false
	}
	if c.due.IsZero() {
		c.due = now.Add(compactionDelay + rand.N(compactionDelay))
	}
	return !now.Before(c.due)
}

// nextStep returns when the machine's timer or a snapshot is due, or the zero time for never.
func (c *compaction) nextStep(m Machine) time.Time {
	tick := m.NextTick()
	if c.due.IsZero() {
		return tick
	}
	if tick.IsZero() || c.due.Before(tick) {
		return c.due
	}
	return tick
}
