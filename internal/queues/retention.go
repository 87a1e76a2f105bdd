package queues

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/ledger"
)

// Retention asks before it deletes records, and asks again a few seconds later if it is held back.
//
// On an ordinary topic, each queue first gives up on its jobs among those records (Q5). That includes the
// ones that it has not examined, since only reading them tells which are delayed or filtered out.
//
// On a topic with retainUnsettled, retention stops at the ledger's floor (Q10). A ledger can lack a
// queue, as on a partition that was just added. The floor therefore counts only for records that are older
// than the last comparison with the coordinators.

// retentionState is what a partition's leader knows about retention without asking the ledger.
type retentionState struct {
	request     atomic.Pointer[retentionRequest]
	unconfirmed atomic.Bool                     // the request waits for confirmReaders
	floor       atomic.Pointer[topology.Offset] // as of updateFloors; nil if it is unknown
}

// retentionRequest is the start that retention last wanted, under the topic's settings at that time.
type retentionRequest struct {
	start   topology.Offset
	updated time.Time
}

// wanted returns the start that retention wants, or 0 if it has not asked since t changed.
func (rs *retentionState) wanted(t *topology.Topic) topology.Offset {
	if r := rs.request.Load(); r != nil && r.updated.Equal(t.Updated) {
		return r.start
	}
	return 0
}

// waitsAt reports whether retention wants to delete a record from floor on. A margin holds none.
func (rs *retentionState) waitsAt(t *topology.Topic, p topology.Partition, floor topology.Offset) bool {
	return t.MarginsOf(p).Count(floor, rs.wanted(t)) > 0
}

// BeforeRetain is called before retention moves the start of log, and returns how far it may move now.
func (ld *Leader) BeforeRetain(log topology.LogID, start topology.Offset) topology.Offset {
	t, ok := ld.cfg.Topics.ByID(log.Topic)
	if !ok || t.ID != log.Topic { // an internal log, or a deleted topic
		return start
	}
	retains := t.Config.RetainsUnsettled()
	exists, known := ld.findLedger(&t, topology.LedgersTopic(t.ID), log.Partition)
	if !exists {
		if retains || !known {
			return 0
		}
		return start
	}
	if !retains && ld.cfg.IsFull(t.PartitionToken(log.Partition)) {
		return start // letters would take the space that only retention can free
	}
	pt, err := ld.open(&t, log.Partition)
	if err != nil {
		return 0
	}
	pt.retention.request.Store(&retentionRequest{start, t.Updated})
	ctx, cancel := context.WithTimeout(ld.tasks.ctx, 2*scanSlice)
	defer cancel()
	if !retains {
		return ld.expire(ctx, pt, &t, start)
	}
	history := ld.deadHistory(pt, &t)
	stored := ld.cfg.Records.Info(log).Start
	var allowed topology.Offset
	_ = pt.shard.With(ctx, func(m *ledger.Machine) { // without the ledger, everything stays
		start = m.FirstDead(stored, start, func(died time.Time) bool { return ld.cfg.Age(died).Abs() < history })
		allowed = m.Release(time.Now(), start)
		pt.retention.unconfirmed.Store(m.Confirmed() < ld.cfg.Records.HighWatermark(log))
	})
	if allowed < start {
		ld.continueLater(pt) // a queue may only have to pass over filtered records
	}
	return allowed
}

// deadHistory returns how long after its death a job's record is kept, so that it can be retried. A
// shortage of space ends that early, because the dead letter has a copy.
func (ld *Leader) deadHistory(pt *partition, t *topology.Topic) time.Duration {
	policy, _ := ld.cfg.Topics.Policy(t.ID)
	if ld.cfg.IsFull(pt.token) || ld.exceedsBytes(pt.log, 0, policy.RetentionBytes) {
		return 0
	}
	return policy.RetentionAge
}

// expire makes the queues of a partition give up on the jobs below start, and returns how far they are.
func (ld *Leader) expire(ctx context.Context, pt *partition, t *topology.Topic, start topology.Offset) topology.Offset {
	definitions, err := pt.definitions(ctx)
	if err != nil {
		return 0
	}
	allowed := start
	for _, d := range definitions {
		reached, err := ld.expireQueue(core.WithCaller(ctx, core.Caller{Principal: d.Creator}), pt, t, d, start)
		allowed = min(allowed, reached)
		if isUnfinished(err) || ctx.Err() != nil {
			ld.continueLater(pt)
		}
	}
	return allowed
}

func (ld *Leader) expireQueue(ctx context.Context, pt *partition, t *topology.Topic, d *ledger.Definition, start topology.Offset) (reached topology.Offset, _ error) {
	if err := ld.trim(ctx, pt, t, d); err != nil { // a deleted record can get no letter
		return 0, err
	}
	c := ld.sideCursor(pt, t, d)
	defer c.clear()
	var plan ledger.RetainPlan
	err := forSlice(func() (bool, error) {
		again, err := c.read(ctx, plan.Reexamine)
		if err != nil {
			return false, err
		}
		page, err := c.read(ctx, plan.Examine)
		if err != nil {
			return false, err
		}
		err = pt.with(ctx, d.Name, func(q *ledger.Queue) {
			if again != nil {
				q.Reexamine(again)
			}
			if page != nil {
				q.Examine(page)
			}
			reached = q.Retain(start)
			plan = q.PlanRetain(start)
		})
		if !plan.Examine.IsEmpty() { // an open transaction holds retention back
			plan.Examine.To = min(start, c.end(ctx, plan.Examine.From))
		}
		blocked := plan.Examine.IsEmpty() && plan.Reexamine.IsEmpty() && !plan.Again
		return reached == start || blocked, err
	})
	if err == nil && reached < start && plan.Writing {
		err = errScanning
	}
	return reached, err
}

// readers is a coordinator's part of the queues of some topics.
type readers struct {
	Shards    []int                       `json:"shards"`    // of the catalog that it covers; release 0.9.0 requires them
	Revisions map[string]map[string]int64 `json:"revisions"` // by topic and queue
}

// confirmReaders compares the ledgers that retention is waiting for with the coordinators.
func (ld *Leader) confirmReaders(ctx context.Context) {
	type candidate struct {
		pt    *partition
		topic *topology.Topic
		end   topology.Offset // from before the coordinators were asked
	}
	var candidates []candidate
	topics := map[string]bool{}
	ld.eachServed(func(pt *partition, t *topology.Topic) {
		if pt.retention.unconfirmed.Swap(false) { // after a failure, retention asks again
			candidates = append(candidates, candidate{pt, t, ld.cfg.Records.HighWatermark(pt.log)})
			topics[t.Name] = true
		}
	})
	if len(candidates) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*call.Timeout)
	defer cancel()
	revisions, complete := ld.findReaders(ctx, slices.Sorted(maps.Keys(topics)))
	if !complete {
		return
	}
	for _, c := range candidates {
		var outdated []string
		_ = c.pt.shard.With(ctx, func(m *ledger.Machine) { outdated = m.Confirm(revisions[c.topic.Name], c.end) })
		for _, queue := range outdated {
			_, _ = ld.submitChange(ctx, changeRequest{QueueChange: core.QueueChange{Name: queue, ConfigOnly: true}, Resync: true})
		}
	}
}

// findReaders returns the revisions of the queues of some topics, and whether every coordinator has responded.
func (pr *peers) findReaders(ctx context.Context, topics []string) (revisions map[string]map[string]int64, complete bool) {
	revisions = map[string]map[string]int64{}
	for _, topic := range topics {
		revisions[topic] = map[string]int64{}
	}
	gathered := pr.readers.Gather(ctx, call.PartitionsOf(topology.QueuesTopic), topics, 0)
	for _, part := range gathered.Parts {
		for _, topic := range topics {
			maps.Copy(revisions[topic], part.Value.Revisions[topic])
		}
	}
	return revisions, gathered.Err() == nil
}

// updateFloors publishes the floors for AdmitRecords, which must not wait for a ledger.
func (ld *Leader) updateFloors(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, maintenanceInterval)
	defer cancel()
	retaining := 0
	ld.eachServed(func(pt *partition, t *topology.Topic) {
		if !t.Config.RetainsUnsettled() {
			pt.retention.floor.Store(nil)
			return
		}
		var floor topology.Offset
		if pt.shard.With(ctx, func(m *ledger.Machine) { floor = m.Floor(time.Now()) }) != nil {
			return
		}
		pt.retention.floor.Store(&floor)
		if pt.retention.waitsAt(t, pt.log.Partition, max(floor, ld.cfg.Records.Info(pt.log).Start)) {
			retaining++
		}
	})
	ld.retaining.Set(float64(retaining))
}

// minBacklogAllowance is the least by which the writes that finish jobs may exceed retentionBytes. The
// last request that a producer got in can already exceed a small limit by about half of it.
const minBacklogAllowance = 32 << 20

// AdmitRecords returns topology.ErrBacklogFull if the records from the floor on exceed the retentionBytes
// of a partition that this broker leads. t has retainUnsettled. Records that are finishing jobs have an
// allowance, or a worker that writes to its own topic could never drain it.
func (ld *Leader) AdmitRecords(t *topology.Topic, p topology.Partition, finishing bool) error {
	policy, _ := ld.cfg.Topics.Policy(t.ID)
	if policy.RetentionBytes <= 0 {
		return nil
	}
	floor := ld.cfg.Records.Info(t.Log(p)).Start
	if ld.hasLedger(t, topology.LedgersTopic(t.ID), p) {
		pt, err := ld.open(t, p)
		if err != nil {
			return nil // the write fails for the same reason
		}
		known := pt.retention.floor.Load()
		if known == nil {
			return nil // a new leader must not take settled records for a backlog
		}
		floor = max(floor, *known)
	}
	limit := policy.RetentionBytes
	if finishing {
		limit += max(limit/4, minBacklogAllowance)
	}
	if ld.exceedsBytes(t.Log(p), floor, limit) {
		return fmt.Errorf("%s/%d: %w", t.Name, p, topology.ErrBacklogFull)
	}
	return nil
}

// exceedsBytes reports whether a log from an offset on is larger than limit, if that is positive.
func (ld *Leader) exceedsBytes(log topology.LogID, from topology.Offset, limit int64) bool {
	if limit <= 0 {
		return false
	}
	bytes, _ := ld.cfg.Backlog(log, from)
	return bytes > limit
}

// describeRetention adds to a queue's status how its oldest unsettled record stands with retention.
func (ld *Leader) describeRetention(pt *partition, t *topology.Topic, status *topology.QueuePartition) {
	policy, _ := ld.cfg.Topics.Policy(t.ID)
	if t.Config.RetainsUnsettled() {
		status.Retaining = pt.retention.waitsAt(t, pt.log.Partition, status.Start)
		status.BacklogFull = ld.exceedsBytes(pt.log, status.Start, policy.RetentionBytes)
		return
	}
	if status.Backlog+status.Delayed == 0 {
		return
	}
	bytes, since := ld.cfg.Backlog(pt.log, status.Start)
	var age time.Duration
	if !since.IsZero() {
		age = time.Since(since)
	}
	status.RetentionUsed = policy.RetentionUsed(age, bytes)
}
