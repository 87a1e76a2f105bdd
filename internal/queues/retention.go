package queues

import (
	"context"
	"maps"
	"math"
	"slices"
	"sort"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/ledger"
)

// Retention asks before it deletes records, and asks again a few seconds later if it is held back.
// Each queue of the partition then does one of two things:
//
//   - If retention waits for it (topology.TopicConfig.WaitsFor), it lets go only the records below its
//     floor (Q10). A ledger can lack a queue, as on a partition that was just added. The floor therefore
//     counts only for records that are older than the last comparison with the coordinators.
//   - Otherwise it gives up on its jobs among those records (Q5). That includes the ones that it has not
//     examined, since only reading them tells which are delayed or filtered out.
//
// Without retainUnsettled, a size limit waits for no queue, so one queue can do both.

// retentionState is what a partition's leader knows about retention without asking the ledger.
type retentionState struct {
	request     atomic.Pointer[retentionRequest]
	unconfirmed atomic.Bool                     // the request waits for confirmReaders
	floor       atomic.Pointer[topology.Offset] // as of updateFloors; nil if it is unknown
}

// retentionRequest is the start that retention last wanted, under the topic's settings at that time.
type retentionRequest struct {
	start   topology.Offset
	forced  topology.Offset // the part of start for which retention waits for no queue
	updated time.Time
}

// wanted returns what retention wants, or zero if it has not asked since t changed.
func (rs *retentionState) wanted(t *topology.Topic) retentionRequest {
	r := rs.request.Load()
	if r == nil || !r.updated.Equal(t.Updated) {
		return retentionRequest{}
	}
	return *r
}

// waitsAt reports whether retention waits to delete a record from floor on. A margin holds none.
func (rs *retentionState) waitsAt(t *topology.Topic, p topology.Partition, floor topology.Offset) bool {
	r := rs.wanted(t)
	return t.MarginsOf(p).Count(max(floor, r.forced), r.start) > 0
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
	if t.Config.ExpiresUnsettled() && ld.cfg.IsFull(t.PartitionToken(log.Partition)) {
		return start // even if the ledger cannot be loaded
	}
	pt, err := ld.open(&t, log.Partition)
	if err != nil {
		return 0
	}
	request := retentionRequest{start: start, forced: ld.startBySize(pt, &t, start), updated: t.Updated}
	pt.retention.request.Store(&request)

	ctx, cancel := context.WithTimeout(ld.tasks.ctx, 2*scanSlice)
	defer cancel()
	released := ld.release(ctx, pt, &t, start)
	if retains {
		return released
	}
	return ld.expire(ctx, pt, &t, request, released)
}

// startBySize returns how far, up to start, the size limit deletes records whose jobs are unfinished.
func (ld *Leader) startBySize(pt *partition, t *topology.Topic, start topology.Offset) topology.Offset {
	policy, _ := ld.cfg.Topics.Policy(t.ID)
	if policy.RetentionBytes <= 0 || t.Config.RetainsUnsettled() {
		return 0
	}
	first := min(start, ld.cfg.Records.Info(pt.log).Start)
	deleted := sort.Search(int(start-first), func(i int) bool {
		laterBytes, _ := ld.cfg.Backlog(pt.log, first+topology.Offset(i)+1)
		return laterBytes < policy.RetentionBytes
	})
	return first + topology.Offset(deleted)
}

// release returns how far, up to start, the queues that retention waits for have finished. It returns 0
// if there is none.
func (ld *Leader) release(ctx context.Context, pt *partition, t *topology.Topic, start topology.Offset) topology.Offset {
	history := ld.deadHistory(pt, t)
	stored := ld.cfg.Records.Info(pt.log).Start
	var allowed topology.Offset
	var isAwaited bool
	_ = pt.shard.With(ctx, func(m *ledger.Machine) { // without the ledger, everything stays
		_, queue := m.Floor(time.Now(), t.Config)
		isAwaited = queue != "" || t.Config.RetainsUnsettled()
		if !isAwaited {
			return
		}
		start = m.FirstDead(stored, start, func(died time.Time) bool { return ld.cfg.Age(died).Abs() < history })
		allowed = m.Release(time.Now(), t.Config, start)
		pt.retention.unconfirmed.Store(m.Confirmed() < ld.cfg.Records.HighWatermark(pt.log))
	})
	if isAwaited && allowed < start {
		ld.continueLater(pt) // a queue may only have to pass over filtered records
	}
	return allowed
}

// deadHistory returns how long after its death a job's record is kept, so that it can be retried. A
// shortage of space ends that early, because the dead letter has a copy.
func (ld *Leader) deadHistory(pt *partition, t *topology.Topic) time.Duration {
	policy, _ := ld.cfg.Topics.Policy(t.ID)
	if ld.cfg.IsFull(pt.token) || ld.cfg.Space.IsFilling(pt.token) || ld.exceedsBytes(pt.log, 0, policy.RetentionBytes) {
		return 0
	}
	if policy.RetentionAge <= 0 { // no record expires by age, as for a while after a restore
		return math.MaxInt64
	}
	return policy.RetentionAge
}

// expire makes the queues of a partition give up on the jobs that retention does not wait for, and returns
// how far it may go. released is the result of release.
func (ld *Leader) expire(ctx context.Context, pt *partition, t *topology.Topic, r retentionRequest, released topology.Offset) topology.Offset {
	definitions, err := pt.definitions(ctx)
	if err != nil {
		return 0
	}
	isFull := ld.cfg.IsFull(pt.token)
	allowed := r.start
	for _, d := range definitions {
		var reached topology.Offset
		expired := r.start
		if t.Config.WaitsFor(&d.Queue) {
			reached = released
			expired = r.forced
		}
		switch {
		case reached >= expired:
		case isFull: // letters would take the space that only retention can free
			reached = expired
		default:
			given, err := ld.expireQueue(core.WithCaller(ctx, core.Caller{Principal: d.Creator}), pt, t, d, expired)
			reached = max(reached, given)
			if isUnfinished(err) || ctx.Err() != nil {
				ld.continueLater(pt)
			}
		}
		allowed = min(allowed, reached)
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
			ld.resync(ctx, queue)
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
