package queues

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/dispatch"
	"github.com/skeinmq/skein/internal/queues/ledger"
	"github.com/skeinmq/skein/internal/queues/ratelimit"
)

// statusReadTime is how long a request for counts reads ahead, over all partitions.
const statusReadTime = time.Second

// Led is a queue on the partitions of one topic that this broker serves.
type Led struct {
	Queue      topology.Queue // without Topics
	PushOwner  *core.PushOwner
	Topic      topology.Topic
	Partitions []topology.Partition // sorted
}

// Led returns the queues on the partitions that this broker serves. It reads no records.
func (ld *Leader) Led() (list []Led) {
	ctx, cancel := context.WithTimeout(context.Background(), listTimeout)
	defer cancel()
	index, revisions := map[dispatch.Key]int{}, map[int]int64{}
	ld.eachServed(func(pt *partition, t *topology.Topic) {
		if t.Import.IsStandby() {
			return
		}
		definitions, _ := pt.definitions(ctx) // none while the ledger cannot serve
		for _, d := range definitions {
			key := dispatchKey(d.Name, t)
			i, ok := index[key]
			if !ok {
				i, list = len(list), append(list, Led{Topic: *t})
			}
			if index[key] = i; d.Revision > revisions[i] {
				list[i].Queue, revisions[i] = d.Queue, d.Revision
				list[i].PushOwner = d.PushOwner
			}
			list[i].Partitions = append(list[i].Partitions, pt.log.Partition)
		}
	})
	for _, led := range list {
		slices.Sort(led.Partitions)
	}
	return list
}

func (pt *partition) definitions(ctx context.Context) (list []*ledger.Definition, _ error) {
	err := pt.shard.With(ctx, func(m *ledger.Machine) {
		for _, q := range m.Queues(time.Now()) {
			list = append(list, q.Definition)
		}
	})
	return list, err
}

// Progress calls fn for the named queue, or for all if name is empty, on each partition in some
// ranges that this broker serves. After an error it has omitted some.
func (ld *Leader) Progress(ctx context.Context, name string, ranges call.Ranges, fn func(*topology.Queue, topology.QueuePartition, ledger.Activity)) error {
	return ld.progress(ctx, name, ranges, func(q *ledger.Queue, p topology.QueuePartition) func() {
		queue := &q.Queue
		activity := q.Activity(&p)
		return func() { fn(queue, p, activity) }
	})
}

// progress calls visit with the ledger's lock, and then its result without, for the named queue or all.
// It first reads ahead, for a bounded time, so that delayed and filtered records do not count as backlog.
func (ld *Leader) progress(ctx context.Context, name string, ranges call.Ranges, visit func(*ledger.Queue, topology.QueuePartition) func()) (failure error) {
	deadline := time.Now().Add(statusReadTime)
	report := func(pt *partition, t *topology.Topic) {
		p := pt.log.Partition
		definitions, err := pt.definitions(ctx)
		failure = cmp.Or(failure, err)
		for _, d := range definitions {
			if name != "" && d.Name != name {
				continue
			}
			ctx := core.WithCaller(ctx, core.Caller{Principal: d.Creator})
			bounds := ld.cfg.Reads.Reader.EstimateBounds(ctx, pt.log, ld.cfg.Records.Info(pt.log))
			if time.Now().After(deadline) || ld.lookAhead(ctx, pt, t, d, bounds.Visible) {
				ld.continueLater(pt)
			}
			var status topology.QueuePartition
			err := pt.with(ctx, d.Name, func(q *ledger.Queue) { status = q.Status(bounds.Start, bounds.Visible, t.MarginsOf(p)) })
			if err != nil {
				failure = cmp.Or(failure, err)
				continue
			}
			status.Topic, status.Partition = t.Name, p
			status.Compacted = t.Config.Compacts() && !d.Kafka
			failure = cmp.Or(failure, ld.describeKeyOrder(ctx, pt, t, d, &status))
			if !d.MaxRate.IsZero() {
				ratelimit.LimitStatus(&status, d.MaxRate, ld.rates.IsLimiting(rateSource(pt, d)))
			}
			status.LastReceive = ld.feeds.lastReceive(t.ID, d.Name).UTC()
			ld.describeRetention(pt, t, d, &status) // it reads the disk, so it must not hold the ledger
			if d.Push != "" && ld.cfg.PushStatus != nil {
				status.PushStatus = ld.cfg.PushStatus(d.Queue, d.PushOwner, t.Name)
			}
			after := func() {}
			failure = cmp.Or(failure, pt.with(ctx, d.Name, func(q *ledger.Queue) { after = visit(q, status) }))
			after()
		}
	}
	if name == "" {
		ld.eachIn(ranges, report)
	} else {
		ld.eachOfQueue(ctx, name, ranges, report)
	}
	return failure
}
