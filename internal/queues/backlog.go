package queues

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues/ledger"
)

// Retention that waits must not fill the disks (Q10). A leader therefore rejects the records of a partition
// in these cases, and takes those of all others:
//
//   - Retention waits for a queue there, and a replica is short of space.
//   - A replica is short of space, and a queue there is turning its jobs into letters that never expire.
//   - The topic has retainUnsettled, and the records from the floor on exceed its retentionBytes.

// heldLog is a partition whose records a queue keeps, as jobs or as dead letters.
type heldLog struct {
	topic   string
	token   token.Token
	queue   string
	letters string // the topic that the queue's letters are filling; empty if retention waits for its jobs
}

// Error names neither the queue nor its letters' topic, because a producer may have no right to see them.
func (h heldLog) Error() string {
	if h.letters == "" {
		return h.Unwrap().Error()
	}
	return "the dead letters of a queue are filling the disk; 'broker cluster status' names the queue and the cure"
}

func (heldLog) Unwrap() error { return topology.ErrBacklogFull }

// heldLogs is immutable.
type heldLogs map[topology.LogID]heldLog

// updateFloors publishes the floors and the held logs, because admitting records must not wait for a ledger.
func (ld *Leader) updateFloors(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, maintenanceInterval)
	defer cancel()
	held := heldLogs{}
	retaining := 0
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
		if !pt.retention.waitsAt(t, pt.log.Partition, max(floor, start)) {
			return
		}
		if queue != "" {
			held[pt.log] = heldLog{topic: t.Name, queue: queue, token: pt.token}
		}
		if queue != "" || t.Config.RetainsUnsettled() {
			retaining++
		}
	})
	ld.holdLetterSources(ctx, held)
	ld.held.Store(&held)
	ld.retaining.Set(float64(retaining))
}

// CheckSpace returns topology.ErrBacklogFull if retention waits for a queue in a log that this broker leads,
// and space is short. It is cheap enough for every batch.
func (ld *Leader) CheckSpace(log topology.LogID) error {
	h, isHeld := (*ld.held.Load())[log]
	if !isHeld || !ld.cfg.IsShort(h.token) {
		return nil
	}
	return fmt.Errorf("%s/%d: disk space is short: %w", h.topic, log.Partition, h)
}

// Troubles names the queues because of which CheckSpace rejects records.
func (ld *Leader) Troubles() (list []topology.Trouble) {
	for _, h := range *ld.held.Load() {
		if !ld.cfg.IsShort(h.token) {
			continue
		}
		rejects := fmt.Sprintf("disk space is short, so it rejects writes to some partitions of %s, because ", h.topic)
		trouble := topology.Trouble{
			What: rejects + fmt.Sprintf("unfinished jobs of queue %q keep expired records there", h.queue),
			Do:   "Finish the jobs that 'broker topics retention' names, delete the queue if nobody uses it, or add disk space.",
		}
		if h.letters != "" {
			trouble.What = rejects + fmt.Sprintf("dead letters of queue %q are filling topic %s", h.queue, h.letters)
			trouble.Do = "Fix the queue's workers or delete it. Then give that topic a retention, or add disk space."
		}
		list = append(list, trouble)
	}
	slices.SortFunc(list, func(a, b topology.Trouble) int { return strings.Compare(a.What, b.What) })
	return slices.Compact(list)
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
		status.BacklogFull = status.Retaining && ld.cfg.IsShort(pt.token)
		policy.RetentionAge = 0
		policy.Grace.Limit = 0
	}
	if (*ld.held.Load())[pt.log].queue == d.Name {
		status.BacklogFull = ld.cfg.IsShort(pt.token)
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
