package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"golang.org/x/sync/errgroup"
)

// concurrentCounts is how many partitions a dry run asks about at once.
const concurrentCounts = 16

// expiredQuery asks a leader how many records of its partitions are outside the given limits.
type expiredQuery struct {
	Topic          uuid.UUID            `json:"topic"`
	Partitions     []topology.Partition `json:"partitions"`
	RetentionMS    int64                `json:"retentionMs"`
	RetentionBytes int64                `json:"retentionBytes"`
	Margins        *[]topology.Margins  `json:"margins,omitempty"` // of the topic
}

// handleExpired counts the records that q selects.
func (a *Admin) handleExpired(ctx context.Context, q expiredQuery) (int64, error) {
	limits := data.Policy{RetentionAge: time.Duration(q.RetentionMS) * time.Millisecond, RetentionBytes: q.RetentionBytes}
	var total int64
	topic := topology.Topic{Margins: q.Margins}
	for _, p := range q.Partitions {
		log := topology.LogID{Topic: q.Topic, Partition: p}
		expired, exact, err := a.cfg.Logs.Expired(ctx, log, limits)
		if err != nil {
			return 0, err
		}
		if !exact {
			return 0, fmt.Errorf("%w: no reachable broker has all records of partition %d", topology.ErrUnavailable, p)
		}
		n := int64(expired.To - expired.From)
		evicted, err := a.cfg.Archive.CountExpired(log, limits, n)
		if err = errors.Join(err, ctx.Err()); err != nil {
			return 0, err
		}
		start := a.cfg.Archive.Start(log, expired.From)
		total += topic.MarginsOf(p).Count(start, start+topology.Offset(n+evicted))
	}
	return total, nil
}

// countExpired asks the leaders of t how many records are outside its effective retention limits.
func (a *Admin) countExpired(ctx context.Context, t core.TopicInfo) ([]core.ExpiredRecords, error) {
	if !t.EffectiveConfig.Deletes() {
		return nil, nil
	}
	counts := make([]core.ExpiredRecords, t.Partitions)
	calls, ctx := errgroup.WithContext(ctx)
	calls.SetLimit(concurrentCounts)
	for p := range topology.Partition(t.Partitions) {
		calls.Go(func() (err error) {
			counts[p], err = a.countExpiredIn(ctx, &t, p)
			return err
		})
	}
	if err := calls.Wait(); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(counts, func(c core.ExpiredRecords) bool { return c.Records == 0 }), nil
}

func (a *Admin) countExpiredIn(ctx context.Context, t *core.TopicInfo, p topology.Partition) (count core.ExpiredRecords, err error) {
	g, ok := a.cfg.Ownership.Leader(t.PartitionToken(p))
	if !ok {
		return count, fmt.Errorf("partition %d has no leader", p)
	}
	q := expiredQuery{
		Topic: t.ID, Partitions: []topology.Partition{p}, Margins: t.Margins,
		RetentionMS: max(0, *t.EffectiveConfig.RetentionMS), RetentionBytes: max(0, *t.EffectiveConfig.RetentionBytes),
	}
	count.Partition = p
	count.Records, err = a.expiredCall.At(ctx, g.Leader, q)
	if err == nil && count.Records > 0 && q.RetentionBytes > 0 {
		q.RetentionMS = 0
		count.BySize, err = a.expiredCall.At(ctx, g.Leader, q)
	}
	if err != nil {
		return count, fmt.Errorf("broker %d: %w", g.Leader, err)
	}
	count.BySize = min(count.BySize, count.Records) // records may have arrived between the calls
	return count, nil
}
