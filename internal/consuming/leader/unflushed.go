package leader

import (
	"maps"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// unflushedLogs holds the offsets logs in which a session has changes that may not be durable. A commit
// request flushes them all (D3), and fails if the generation of one has ended. A log must therefore leave
// the set as soon as no request depends on it, or each change of leader would fail a later, valid commit.
//
// The zero value is empty. All methods require the group's lock.
type unflushedLogs map[*offsets.Log]unflushedChanges

// unflushedChanges are a session's changes to one log.
type unflushedChanges struct {
	partition core.PartitionName
	last      uint64 // see offsets.Log.LastChange
	// deferred means that some change did not come from a commit request. Only the result of a later one
	// tells the client whether it is durable.
	deferred bool
	failed   bool // a commit request has returned an error for these changes
}

// add records a change to l, the offsets log of a partition.
func (u *unflushedLogs) add(l *offsets.Log, partition core.PartitionName, byCommitRequest bool) {
	if *u == nil {
		*u = unflushedLogs{}
	}
	deferred := (*u)[l].deferred || !byCommitRequest
	(*u)[l] = unflushedChanges{partition: partition, last: l.LastChange(), deferred: deferred}
}

// dropFinished drops the logs that have nothing left to flush for the session.
func (u unflushedLogs) dropFinished() {
	maps.DeleteFunc(u, func(l *offsets.Log, changes unflushedChanges) bool {
		return l.IsDurable(changes.last) || l.IsDeleted()
	})
}

// flushed records the result of a flush, which the client is about to get.
func (u unflushedLogs) flushed(logs []*offsets.Log, err error) {
	u.dropFinished()
	if err == nil {
		return
	}
	for _, l := range logs {
		changes, ok := u[l]
		switch {
		case !ok:
		case offsets.IsPermanent(err) && l.IsRetired():
			delete(u, l)
		default:
			changes.failed = true
			u[l] = changes
		}
	}
}

// dropFailed gives up on the commit requests that have failed, and whose generations have ended. It is for
// a client that commits a newer response, and so no longer repeats them. That client may take its commit
// to be cumulative, so the result names their partitions, except those that it has committed again.
func (u unflushedLogs) dropFailed(store *offsets.Store) (rejected []core.PartitionName) {
	for l, changes := range u {
		if !changes.failed || changes.deferred || store.IsLed(l) {
			continue
		}
		delete(u, l)
		if !u.hasPartition(l.Source) {
			rejected = append(rejected, changes.partition)
		}
	}
	return rejected
}

// dropMoved handles a failed flush of the logs in flushing. If some are durable and all others have moved
// meanwhile, it gives up on those and returns their partitions. The commit then has the result that it
// would have had just after the move. Otherwise it returns nil, and the commit fails.
func (u unflushedLogs) dropMoved(flushing unflushedLogs, store *offsets.Store) (rejected []core.PartitionName) {
	failed := maps.Clone(flushing)
	failed.dropFinished()
	if len(failed) == len(flushing) {
		return nil
	}
	for l, changes := range failed {
		if changes.deferred || u[l].deferred || store.IsLed(l) {
			return nil
		}
	}
	for l, changes := range failed {
		delete(u, l)
		rejected = append(rejected, changes.partition)
	}
	return rejected
}

func (u unflushedLogs) hasPartition(source topology.LogID) bool {
	for l := range u {
		if l.Source == source {
			return true
		}
	}
	return false
}
