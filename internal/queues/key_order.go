package queues

import (
	"context"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/consuming/keyorder"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/ledger"
)

// This file connects queues with key order to package keyorder (T9). The scan stops at a partition's
// limit, so later jobs get no entry. A queue has finished the jobs below its stored key floor.

// newKeyOrder returns the gate of all queues, and adds its query to calls.
func (ld *Leader) newKeyOrder(calls *call.Set) *keyorder.Gate {
	var finished call.Query[keyorder.Query, []topology.PartitionEnd]
	gate := keyorder.New(keyorder.Config{
		Topics: ld.cfg.Topics, Lead: ld.cfg.Cluster.Lead, HasFinished: ld.hasFinished, Wake: ld.feeds.mark,
		Ask: func(ctx context.Context, want call.Want, q keyorder.Query) call.Gathered[[]topology.PartitionEnd] {
			return finished.Gather(ctx, want, q, 0)
		},
	})
	finished = call.NewQuery(calls, "queues/finished", ld.cfg.Ring, call.InternalLogs, gate.Report).WithTimeout(keyorder.QueryTimeout)
	return gate
}

// hasFinished implements keyorder.Config.HasFinished. A ledger with an older revision may still have
// the state from before a seek, or that of a deleted queue with the same name.
func (ld *Leader) hasFinished(ctx context.Context, queue keyorder.Reader, t *topology.Topic, jobs topology.PartitionEnd) (finished bool) {
	pt, err := ld.openServed(t, jobs.Partition)
	if err != nil {
		return false
	}
	info := ld.cfg.Records.Info(pt.log)
	var search ledger.Stretch
	_ = pt.with(ctx, queue.Name, func(q *ledger.Queue) { // without the ledger, nothing is finished
		finished = q.Revision >= queue.Revision && max(q.DurableKeyFloor(), info.Start) >= jobs.End
		search = q.PlanKeySearch(jobs.End)
	})
	if !finished && !search.IsEmpty() { // the next query sees the result, or continues the search
		ctx := core.WithCaller(ctx, core.Caller{Principal: search.Creator})
		end := min(jobs.End, ld.cfg.Reads.Reader.EstimateBounds(ctx, pt.log, info).Visible)
		_ = ld.readAhead(ctx, pt, t, search.Definition, end, (*ledger.Queue).PlanKeySearch, (*ledger.Queue).SearchKeys)
	}
	return finished
}

// keyOrderLimit returns the first offset of a partition that a queue must not examine yet. It covers
// the records that were written before the call.
func (ld *Leader) keyOrderLimit(ctx context.Context, pt *partition, d *ledger.Definition, from topology.Offset) (topology.Offset, error) {
	if !d.KeepsKeyOrder() {
		return keyorder.NoLimit, nil
	}
	return ld.keyOrder.Limit(ctx, keyorder.Reader{Name: d.Name, Revision: d.Revision}, pt.log, from)
}

// knownLimit is keyOrderLimit for the status of a log that ends at end. An unknown limit counts as none,
// so that workers are started.
func (ld *Leader) knownLimit(ctx context.Context, pt *partition, t *topology.Topic, d *ledger.Definition, end topology.Offset) topology.Offset {
	if len(t.Boundaries()) == 0 {
		return keyorder.NoLimit
	}
	limit, err := ld.keyOrderLimit(ctx, pt, d, end)
	if err != nil {
		return keyorder.NoLimit
	}
	return limit
}

// describeKeyOrder completes the status of a partition that may wait for others, or hold them up.
func (ld *Leader) describeKeyOrder(ctx context.Context, pt *partition, t *topology.Topic, d *ledger.Definition, status *topology.QueuePartition) error {
	if !d.KeepsKeyOrder() || len(t.Boundaries()) == 0 {
		return nil
	}
	limit := keyorder.NoLimit
	if status.Backlog > 0 {
		limit = ld.knownLimit(ctx, pt, t, d, status.End)
	}
	return pt.with(ctx, d.Name, func(q *ledger.Queue) { q.DescribeKeyOrder(status, limit) })
}

// errMaybeStale rejects a retry that could run a job after, or beside, a later one of its key (Q17).
var errMaybeStale = fmt.Errorf("%w: the job is older than some of its topic's partitions, so its key may have a later job there; enqueue it again",
	topology.ErrConflict)

// checkRevival returns errMaybeStale for a finished job whose key may have moved to another partition.
func checkRevival(t *topology.Topic, p topology.Partition, q *ledger.Queue, r ledger.Seen) error {
	if !q.RunsLatest() || r.Key == 0 {
		return nil
	}
	isAhead := func(b topology.Boundary) bool { return r.Offset < b.Start(p) }
	if slices.ContainsFunc(t.Boundaries(), isAhead) && q.Job(r).State.IsFinished() {
		return errMaybeStale
	}
	return nil
}

// describeWaits sets WaitsFor in all partitions of a queue with key order.
func (pr *peers) describeWaits(partitions []topology.QueuePartition) {
	type name struct {
		topic     string
		partition topology.Partition
	}
	floors := map[name]topology.Offset{}
	for _, p := range partitions {
		floors[name{p.Topic, p.Partition}] = p.FirstInKeyOrder()
	}
	for i := range partitions {
		p := &partitions[i]
		t, exists := pr.cfg.Topics.Lookup(p.Topic)
		if !exists || p.Backlog == 0 || t.MarginsOf(p.Partition).Count(p.FirstUnscanned(), p.End) == 0 {
			continue
		}
		p.WaitsFor = t.WaitsAt(p.Partition, p.FirstUnscanned()).Unfinished(func(jobs topology.PartitionEnd) bool {
			return floors[name{p.Topic, jobs.Partition}] >= jobs.End
		})
	}
}
