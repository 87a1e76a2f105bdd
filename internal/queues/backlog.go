package queues

import (
	"context"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues/ledger"
)

// Space is the cluster's policy for disk space, which keeps retention that waits from filling the disks
// (Q10). Its methods do not block.
type Space interface {
	// SetOverdue replaces what retention waits for in the partitions that this broker leads.
	SetOverdue([]Overdue)
	// IsFilling reports whether a replica of a range has little disk space left.
	IsFilling(start token.Token) bool
	// IsStopped reports whether a partition rejects records, because its topic takes too much space.
	IsStopped(*topology.Topic, topology.Partition) bool
}

// Overdue is a log in which retention waits for a queue's jobs.
type Overdue struct {
	Log   topology.LogID
	Token token.Token
	Queue string          // empty if retainUnsettled keeps the records for a future queue
	From  topology.Offset // the first that is kept
}

// updateFloors publishes the floors and the overdue records, because admitting records must not wait for a ledger.
func (ld *Leader) updateFloors(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, maintenanceInterval)
	defer cancel()
	var overdue []Overdue
	ld.eachServed(func(pt *partition, t *topology.Topic) {
		start := ld.cfg.Records.Info(pt.log).Start
		if !t.Config.RetainsUnsettled() && pt.retention.wanted(t).start <= start {
			pt.retention.floor.Store(nil)
			return
		}
		var floor topology.Offset
		var queue string
		err := pt.shard.With(ctx, func(m *ledger.Machine) { floor, queue = m.Floor(time.Now(), t.Config) })
		if err != nil {
			return
		}
		pt.retention.floor.Store(&floor)
		from := max(floor, start)
		isAwaited := queue != "" || t.Config.RetainsUnsettled()
		if isAwaited && pt.retention.waitsAt(t, pt.log.Partition, from) {
			overdue = append(overdue, Overdue{Log: pt.log, Token: pt.token, Queue: queue, From: from})
		}
	})
	ld.cfg.Space.SetOverdue(overdue)
	ld.retaining.Set(float64(len(overdue)))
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
		return fmt.Errorf("%s/%d: retentionBytes is reached: %w", t.Name, p, topology.ErrBacklogFull)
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
func (ld *Leader) describeRetention(pt *partition, t *topology.Topic, d *ledger.Definition, status *topology.QueuePartition) {
	policy, _ := ld.cfg.Topics.Policy(t.ID)
	if t.Config.WaitsFor(&d.Queue) {
		status.Retaining = pt.retention.waitsAt(t, pt.log.Partition, status.Start)
		status.BacklogFull = status.Retaining && ld.cfg.Space.IsStopped(t, pt.log.Partition)
		policy.RetentionAge = 0
		policy.Grace.Limit = 0
	}
	if t.Config.RetainsUnsettled() {
		status.BacklogFull = status.BacklogFull || ld.exceedsBytes(pt.log, status.Start, policy.RetentionBytes)
		return
	}
	hasLimit := policy.RetentionAge > 0 || policy.Grace.Limit > 0 || policy.RetentionBytes > 0
	if !hasLimit || status.Backlog+status.Delayed == 0 {
		return
	}
	bytes, since := ld.cfg.Backlog(pt.log, status.Start)
	var age time.Duration
	if !since.IsZero() {
		age = time.Since(since)
	}
	status.RetentionUsed = policy.RetentionUsed(age, bytes)
}
