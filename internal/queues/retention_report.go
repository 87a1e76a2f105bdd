package queues

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/ledger"
)

// retentionQuery asks a leader what jobs keep of its partitions.
type retentionQuery struct {
	topicRef
	Partitions []topology.Partition `json:"partitions"`
}

// Retention implements core.Jobs.
func (j *Jobs) Retention(ctx context.Context, _ core.Caller, topic string) (report core.TopicRetention, _ error) {
	cfg := &j.peers.cfg
	if err := cmp.Or(cfg.CheckJoined(), topology.CheckTopicName(topic, false)); err != nil {
		return report, err
	}
	t, err := cfg.Topics.Find(ctx, topic)
	if err != nil {
		return report, err
	}
	report = core.TopicRetention{Topic: t.Name, RetainUnsettled: t.Config.RetainsUnsettled(), Queues: []core.QueueRetention{}}
	if t.Config.ExpiresUnsettled() {
		return report, nil
	}
	if report.RetainUnsettled {
		policy, _ := cfg.Topics.Policy(t.ID)
		report.LimitBytes = max(0, policy.RetentionBytes)
	}

	byLeader := map[topology.Ordinal][]topology.Partition{}
	for p := range topology.Partition(t.Partitions) {
		leader, err := cfg.Cluster.Leader(t.PartitionToken(p))
		if err != nil {
			report.UnreportedPartitions++
			continue
		}
		byLeader[leader] = append(byLeader[leader], p)
	}
	ctx, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	results := call.EachOf(byLeader, func(leader topology.Ordinal, partitions []topology.Partition) (core.TopicRetention, error) {
		return j.retention.At(ctx, leader, retentionQuery{topicRef{t.Name, t.ID}, partitions})
	})
	for _, r := range results {
		if r.Err != nil {
			report.UnreportedPartitions += len(byLeader[r.Broker])
			continue
		}
		addRetention(&report, r.Value)
	}
	slices.SortFunc(report.Queues, func(a, b core.QueueRetention) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Queue, b.Queue))
	})
	return report, nil
}

// addRetention adds the report of further partitions.
func addRetention(sum *core.TopicRetention, part core.TopicRetention) {
	sum.RetainUnsettled = sum.RetainUnsettled || part.RetainUnsettled
	sum.Add(part.HeldBytes)
	sum.DeadBytes += part.DeadBytes
	sum.UnreportedPartitions += part.UnreportedPartitions
	for _, q := range part.Queues {
		i := slices.IndexFunc(sum.Queues, func(known core.QueueRetention) bool { return known.Queue == q.Queue })
		switch {
		case i < 0:
			sum.Queues = append(sum.Queues, q)
		case q.Largest > sum.Queues[i].Largest: // so its job is the one to name
			q.Add(sum.Queues[i].HeldBytes)
			sum.Queues[i] = q
		default:
			sum.Queues[i].Add(q.HeldBytes)
		}
	}
}

func (ld *Leader) handleRetention(ctx context.Context, r retentionQuery) (report core.TopicRetention, _ error) {
	t, err := ld.topic(ctx, r.topicRef)
	if err != nil {
		return report, err
	}
	for _, p := range r.Partitions {
		part, err := ld.partitionRetention(ctx, t, p)
		if err != nil {
			report.UnreportedPartitions++
			continue
		}
		addRetention(&report, part)
	}
	for i := range report.Queues {
		_ = ld.addJobState(ctx, t, &report.Queues[i]) // the id is useful without it
	}
	return report, nil
}

func (ld *Leader) partitionRetention(ctx context.Context, t *topology.Topic, p topology.Partition) (report core.TopicRetention, _ error) {
	if int(p) >= t.Partitions {
		return report, errOutdated
	}
	if _, err := ld.cfg.Cluster.Serve(t.PartitionToken(p)); err != nil {
		return report, err
	}
	log := t.Log(p)
	start := ld.cfg.Records.Info(log).Start
	if !ld.hasLedger(t, topology.LedgersTopic(t.ID), p) {
		if t.Config.RetainsUnsettled() {
			report.HeldBytes = ld.heldFrom(log, start)
		}
		return report, nil
	}
	pt, err := ld.open(t, p)
	if err != nil {
		return report, err
	}

	history := ld.deadHistory(pt, t)
	var floors map[string]topology.Offset
	var floor, firstDead topology.Offset
	err = pt.shard.With(ctx, func(m *ledger.Machine) {
		floors = m.Floors(time.Now(), t.Config)
		floor, _ = m.Floor(time.Now(), t.Config)
		floor = max(start, floor)
		firstDead = m.FirstDead(start, floor, func(died time.Time) bool { return ld.cfg.Age(died).Abs() < history })
	})
	report.RetainUnsettled = len(floors) > 0 || t.Config.RetainsUnsettled()
	if err != nil || !report.RetainUnsettled {
		return report, err
	}
	report.HeldBytes = ld.heldFrom(log, floor)
	if firstDead < floor {
		report.DeadBytes = max(0, ld.heldFrom(log, firstDead).Bytes-report.Bytes)
	}
	for queue, offset := range floors {
		job := topology.JobID{Topic: t.Name, Partition: p, Offset: max(start, offset)}
		held := ld.heldFrom(log, job.Offset)
		if held.Bytes > 0 {
			report.Queues = append(report.Queues, core.QueueRetention{Queue: queue, HeldBytes: held, Job: job.String()})
		}
	}
	return report, nil
}

func (ld *Leader) heldFrom(log topology.LogID, from topology.Offset) core.HeldBytes {
	if from >= ld.cfg.Records.HighWatermark(log) {
		return core.HeldBytes{}
	}
	bytes, _ := ld.cfg.Backlog(log, from)
	return core.HeldBytes{Bytes: bytes, Largest: bytes}
}

// addJobState reads the record of held.Job, because the queue may not have examined it yet.
func (ld *Leader) addJobState(ctx context.Context, t *topology.Topic, held *core.QueueRetention) error {
	id, err := topology.ParseJobID(held.Job)
	if err != nil {
		return err
	}
	reader, err := ld.openReader(ctx, new(newQueuePartition(ctx, held.Queue, t, id.Partition)))
	if err != nil {
		return err
	}
	defer reader.close()
	stored, err := reader.job(ctx, id.Offset)
	if err != nil {
		return err
	}
	return reader.with(ctx, func(q *ledger.Queue) {
		job := q.Job(stored.seen)
		held.State = job.State
		held.Due = job.Due
	})
}
