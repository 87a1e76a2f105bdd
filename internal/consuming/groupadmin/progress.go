package groupadmin

import (
	"cmp"
	"context"
	"slices"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Progress describes a group's committed offset on a partition that this broker leads.
type Progress struct {
	Group     string
	Topic     topology.Topic
	Partition topology.Partition
	Offset    topology.Offset // the next record for the group
	Committed int64           // time of the commit, Unix ms
	Reached   topology.Offset // End at the time of the commit; 0 if unknown
	CaughtUp  int64           // time of the last commit with zero lag, Unix ms; 0 if unknown
	Start     topology.Offset // log start, sampled together with End
	End       topology.Offset // the visible end: see core.TxnBounds
	Stable    topology.Offset // the stable offset; may be 0 if the log has no transactions
	Member    string          // owner of the partition, or ""
	Owner     string          // the principal that the group is charged to, or ""
	Retries   int             // records that await redelivery
	Failures  offsets.Failures
	Overrun   topology.Overrun // the latest
	Ordered   bool             // the partition may wait for others (T9), which those of a Kafka group never do
}

// progressReloads is how many calls of Progress load all offsets after a leadership change. One is
// not enough, because this broker may not know all topics at first.
const progressReloads = 3

// Progress yields the progress of the group named only, or of all groups if it is empty, in some
// ranges that this broker serves. After an error, it has omitted the partitions that it cannot load.
// Topics without committed offsets cost nothing, except for the full scans after a leadership change.
func (ad *Admin) Progress(ctx context.Context, only string, ranges call.Ranges, yield func(Progress)) (failure error) {
	if left := ad.reloads.Load(); left > 0 {
		failure = ad.cfg.Store.LoadWithin(ctx, ranges.Contains)
		loadedAll := failure == nil && slices.Equal(ranges, call.LedBy(ad.cfg.Ring, ad.cfg.Cluster.Self))
		if loadedAll && only == "" { // a burst of single-group queries must not use up the reloads
			ad.reloads.CompareAndSwap(left, left-1)
		}
	}
	for _, tp := range ad.cfg.Store.LoadedTopics() {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		failure = cmp.Or(failure, ad.progressOn(ctx, tp, only, ranges, yield))
	}
	return failure
}

// progressOn is Progress for one topic.
func (ad *Admin) progressOn(ctx context.Context, tp *offsets.Topic, only string, ranges call.Ranges, yield func(Progress)) (failure error) {
	t := tp.Topic
	if !slices.ContainsFunc(tp.Loaded(), func(l *offsets.Log) bool { return only == "" || l.Has(only) }) {
		return nil
	}
	known := make([]bool, t.Partitions) // it is in the ranges, and its offsets are loaded
	for p := range topology.Partition(t.Partitions) {
		if ranges.Contains(t.PartitionToken(p)) {
			_, err := ad.cfg.Store.Load(tp, p)
			known[p] = err == nil
			failure = cmp.Or(failure, err)
		}
	}
	committed := make([]map[string]offsets.Entry, t.Partitions)
	began := map[string]int64{} // each group's oldest commit time, for partitions without an offset
	for _, l := range tp.Loaded() {
		if !ad.cfg.Store.IsLed(l) || int(l.Source.Partition) >= t.Partitions || !known[l.Source.Partition] {
			continue
		}
		committed[l.Source.Partition] = l.Entries(only)
		for group, e := range committed[l.Source.Partition] {
			if began[group] == 0 || e.Timestamp < began[group] {
				began[group] = e.Timestamp
			}
		}
	}
	now, ok := ad.cfg.Cluster.Topics.ByID(t.ID)
	if !ok || now.State == topology.TopicDeleted {
		return nil
	}
	t.Margins = now.Margins                     // an import loads offsets before it sets them
	infos := make([]data.LogInfo, t.Partitions) // HighWatermark is the visible end
	stable := make([]topology.Offset, t.Partitions)
	for p := range topology.Partition(t.Partitions) {
		if known[p] {
			infos[p] = ad.cfg.Cluster.Logs.Info(t.Log(p))
			if b := ad.cfg.Reads.Reader.EstimateBounds(ctx, t.Log(p), infos[p]); b.Transactional {
				infos[p].HighWatermark = b.Visible
				stable[p] = b.Stable
			} else { // records on a quorum count even if this broker has not written them yet
				infos[p].HighWatermark = max(b.HighWatermark, ad.cfg.Cluster.Logs.HighWatermark(t.Log(p)))
			}
		}
	}
	// Elsewhere, a missing offset has not been decided yet.
	omitsZeroOffsets := ad.cfg.Cluster.IsSoleReplica() && !ad.cfg.Cluster.CanGrow
	for group, oldest := range began {
		owner := ad.cfg.State.Ledger.OwnerOf(group)
		for p := range topology.Partition(t.Partitions) {
			info := &infos[p]
			pos, stored := committed[p][group]
			if !stored && info.HighWatermark == 0 { // empty or unknown
				continue
			}
			if !stored {
				pos.Timestamp = oldest
			}
			member, _ := ad.cfg.Members.Owner(group, t.Name, p)
			progress := Progress{
				Group: group, Topic: t, Partition: p, Offset: pos.Offset, Committed: pos.Timestamp, Reached: pos.End, CaughtUp: pos.CaughtUp,
				Start: info.Start, End: info.HighWatermark, Stable: stable[p], Member: member, Owner: owner,
				Ordered: len(now.Boundaries()) > 0,
			}
			if stored || omitsZeroOffsets {
				progress.Overrun = topology.OverrunOf(pos.Offset, info.Start, 0, pos.Overrun)
			}
			if l := tp.Lookup(p); stored && l != nil {
				progress.Retries, progress.Failures = l.PendingRetries(group), l.Failures(group)
			}
			yield(progress)
		}
	}
	return failure
}
