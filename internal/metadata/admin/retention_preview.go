package admin

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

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
func (a *Admin) countExpired(ctx context.Context, t core.TopicInfo) (total int64, _ error) {
	config := t.EffectiveConfig
	if !config.Deletes() {
		return 0, nil
	}
	led := map[topology.Ordinal][]topology.Partition{}
	for p := range topology.Partition(t.Partitions) {
		g, ok := a.cfg.Ownership.Leader(t.PartitionToken(p))
		if !ok {
			return 0, fmt.Errorf("partition %d has no leader", p)
		}
		led[g.Leader] = append(led[g.Leader], p)
	}
	for leader, partitions := range led {
		n, err := a.expiredCall.At(ctx, leader, expiredQuery{t.ID, partitions, max(0, *config.RetentionMS), max(0, *config.RetentionBytes), t.Margins})
		if err != nil {
			return 0, fmt.Errorf("broker %d: %w", leader, err)
		}
		total += n
	}
	return total, nil
}
