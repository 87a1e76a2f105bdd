package growth

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"golang.org/x/sync/errgroup"
)

const (
	watchInterval      = 100 * time.Millisecond // while a topic is growing
	abandonTimeout     = time.Second
	concurrentAbandons = 32

	expiryInterval = 5 * time.Minute
	// minBoundaryAge keeps a boundary for the clients that have yet to learn of it (T8).
	minBoundaryAge = time.Hour
)

// Run abandons the growths that take too long, and drops expired boundaries, until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	var expiring sync.WaitGroup
	defer expiring.Wait()
	expiring.Go(func() {
		for wait.Sleep(ctx, expiryInterval) {
			s.dropExpired(ctx)
		}
	})
	for {
		s.watch(ctx)
		select {
		case <-s.cfg.Began:
		case <-ctx.Done():
			return nil
		}
	}
}

// watch returns once no topic in this broker's view is growing. It measures time by its own clock.
func (s *Service) watch(ctx context.Context) {
	seen := map[attempt]time.Time{}
	for {
		growing := slices.DeleteFunc(s.cfg.Catalog.List(), func(t topology.Topic) bool { return !t.IsGrowing() })
		if len(growing) == 0 {
			return
		}
		earlier := seen
		seen = map[attempt]time.Time{}
		var abandoning errgroup.Group
		abandoning.SetLimit(concurrentAbandons)
		for _, t := range growing {
			since, ok := earlier[attemptOf(&t)]
			if !ok {
				since = time.Now()
			}
			seen[attemptOf(&t)] = since
			if time.Since(since) >= topology.GrowthTimeout {
				abandoning.Go(func() error { return s.abandon(ctx, &t) })
			}
		}
		if err := abandoning.Wait(); err != nil {
			s.cfg.Logger.Debug().Err(err).Msg("failed to abandon a growth; retrying")
		}
		if !wait.Sleep(ctx, watchInterval) {
			return
		}
	}
}

// abandon also updates a view that has missed the end of the growth.
func (s *Service) abandon(ctx context.Context, t *topology.Topic) error {
	ctx, cancel := context.WithTimeout(ctx, abandonTimeout)
	defer cancel()
	_, err := s.cfg.Catalog.AbandonGrowth(ctx, t)
	return err
}

// dropExpired drops the boundaries below which no record is left. The leader of a topic's first
// partition does that.
func (s *Service) dropExpired(ctx context.Context) {
	led := call.LedBy(s.cfg.Ring, s.cfg.Self)
	for _, t := range s.cfg.Catalog.List() {
		if len(t.Boundaries()) == 0 || !led.Contains(t.PartitionToken(0)) {
			continue
		}
		if err := s.dropExpiredOf(ctx, &t); err != nil {
			s.cfg.Logger.Debug().Err(err).Str("topic", t.Name).Msg("failed to check for expired boundaries; retrying")
		}
	}
}

func (s *Service) dropExpiredOf(ctx context.Context, t *topology.Topic) error {
	gathered := s.starts.Gather(ctx, call.PartitionsOf(*t), startsRequest{Topic: t.Name, ID: t.ID}, 0)
	if err := gathered.Err(); err != nil {
		return err
	}
	starts := map[topology.Partition]topology.Offset{} // a missing one is 0, which keeps its boundaries
	for _, part := range gathered.Parts {
		for _, deleted := range part.Value {
			starts[deleted.Partition] = deleted.End
		}
	}
	upTo := 0
	for _, b := range t.Boundaries() {
		if !isExpired(b, starts) {
			break
		}
		upTo = b.To
	}
	if upTo == 0 {
		return nil
	}
	return s.cfg.Catalog.DropBoundaries(ctx, t, upTo)
}

func isExpired(b topology.Boundary, starts map[topology.Partition]topology.Offset) bool {
	for p, end := range b.Ends {
		if starts[topology.Partition(p)] < end {
			return false
		}
	}
	return time.Since(b.Time) >= minBoundaryAge
}

type startsRequest struct {
	Topic string    `json:"topic"`
	ID    uuid.UUID `json:"id"`
}

// handleStarts returns the offset below which each partition has no records.
func (s *Service) handleStarts(_ context.Context, r startsRequest, led call.Ranges) (deleted []topology.PartitionEnd, _ error) {
	t, _ := s.cfg.Catalog.Lookup(r.Topic)
	if t.ID != r.ID {
		return nil, topology.ErrUnknownTopic
	}
	for _, p := range partitionsIn(&t, led) {
		deleted = append(deleted, topology.PartitionEnd{Partition: p, End: s.cfg.LogStart(t.Log(p))})
	}
	return deleted, nil
}
