package topology

// Compaction is the progress of log compaction on one replica (design.md, C1-C5). The zero value
// means that the log was never compacted. The first three fields only grow, and
//
//	Purged <= Horizon <= Cleaned <= Target.
type Compaction struct {
	Target  Offset `json:"target"`  // superseded records below it may have been removed
	Cleaned Offset `json:"cleaned"` // a key whose last record is below it has no earlier record
	Horizon Offset `json:"horizon"` // tombstones below it may have been removed
	Purged  Offset `json:"purged"`  // the Horizon of the last complete pass, or -1 to repeat it
}

// Through describes batches that were read between the states c and later: they are as clean as c
// guarantees, and may lack whatever later allows.
func (c Compaction) Through(later Compaction) Compaction {
	return Compaction{Target: later.Target, Horizon: later.Horizon, Cleaned: c.Cleaned, Purged: min(c.Purged, later.Purged)}
}

// Done reports whether the replica has no compaction work left.
func (c Compaction) Done() bool { return c.Cleaned == c.Target && c.Purged == c.Horizon }
