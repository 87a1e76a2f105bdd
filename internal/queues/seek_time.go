package queues

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/consuming/keyorder"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/ledger"
)

// repeatRequest asks a partition's leader to continue a seek to a time, as far as it gets in one call.
type repeatRequest struct {
	queuePartition
	ledger.Repetition
	CountOnly bool `json:"countOnly,omitempty"`
}

type repeatResult struct {
	ledger.Repetition
	Done bool `json:"done,omitempty"`
}

// seekToTime repeats the finished jobs from the targets on (Q15). It changes nothing until it has counted
// them in every partition.
func (s *Service) seekToTime(ctx context.Context, status *topology.QueueStatus, r *topology.SeekRequest, targets []topology.PositionChange) ([]topology.PositionChange, error) {
	partitions := partitionsOf(status, r.Topic)
	t, err := s.cfg.Topics.Current(ctx, r.Topic)
	if err != nil {
		return nil, err
	}
	var requests []*repeatRequest
	for _, target := range targets {
		at := newQueuePartition(ctx, status.Name, &t, target.Partition)
		requests = append(requests, &repeatRequest{queuePartition: at, Repetition: ledger.NewRepetition(target.To), CountOnly: true})
	}
	err = forEach(ctx, requests, func(ctx context.Context, req *repeatRequest) error { return s.runRepeat(ctx, &t, req) })
	if err != nil {
		return nil, err
	}

	var affected []*repeatRequest
	isInUse := false
	for _, req := range requests {
		if req.Jobs > 0 {
			affected = append(affected, req)
			isInUse = isInUse || partitions[req.Partition].Leased > 0 || len(status.Members) > 0
		}
	}
	isOrdered := status.KeepsKeyOrder()
	switch {
	case r.DryRun || len(affected) == 0:
	case isOrdered && isInUse && !r.Force:
		return nil, fmt.Errorf("%w: it keeps key order, so running jobs would lose their leases; stop its workers first, or use force", core.ErrQueueInUse)
	default:
		if err := s.repeatAll(ctx, &t, affected, isOrdered); err != nil {
			return nil, err
		}
	}

	var changes []topology.PositionChange
	for _, req := range requests {
		start := partitions[req.Partition].Start
		change := topology.PositionChange{Topic: t.Name, Partition: req.Partition, From: &start, To: start, MaxRepeated: req.Jobs}
		if req.Jobs > 0 {
			change.To = min(start, req.From)
		}
		changes = append(changes, change)
	}
	return changes, nil
}

// repeatAll takes requests whose jobs are counted, and leaves in each how many it has repeated.
func (s *Service) repeatAll(ctx context.Context, t *topology.Topic, requests []*repeatRequest, isOrdered bool) error {
	if isOrdered && len(t.Boundaries()) > 0 {
		hold := keyorder.Hold{Group: requests[0].Queue, Topic: t.ID, Seek: uuid.New()}
		release := hold
		release.Release = true
		defer s.holdOrder.Gather(context.WithoutCancel(ctx), call.PartitionsOf(*t), release, 0) // or else it expires
		if err := s.holdOrder.Gather(ctx, call.PartitionsOf(*t), hold, leaderWait).Err(); err != nil {
			return err
		}
	}
	err := forEach(ctx, requests, func(ctx context.Context, req *repeatRequest) error {
		req.CountOnly = false
		if !isOrdered {
			req.At = req.From
			req.Jobs = 0
		}
		return s.runRepeat(ctx, t, req)
	})
	if err != nil {
		return fmt.Errorf("%w: the seek has dropped no job, but may have repeated only some: %v", topology.ErrOutcomeUnknown, err)
	}
	return nil
}

// runRepeat advances req to the end of its step.
func (s *Service) runRepeat(ctx context.Context, t *topology.Topic, req *repeatRequest) error {
	kind := call.Idempotent
	if req.CountOnly {
		kind = call.Read
	}
	for {
		result, err := atLeader(ctx, s.peers, s.repeat, kind, t, req.Partition, *req)
		if err != nil {
			return err
		}
		req.Repetition = result.Repetition
		if result.Done {
			return nil
		}
	}
}

func (ld *Leader) handleRepeat(ctx context.Context, reader *jobReader, r repeatRequest) (_ repeatResult, err error) {
	result := repeatResult{Repetition: r.Repetition}
	result.Behind = maps.Clone(r.Behind) // a local caller repeats its request after an error
	for began := time.Now(); err == nil && !result.Done && time.Since(began) < walkSlice; {
		err = result.addStep(ctx, reader, r.CountOnly)
	}
	if err != nil {
		ld.continueLater(reader.pt) // the scan frees what the request lacks
		if result.At == r.At {      // otherwise the next call meets the error again, and the progress is not lost
			return repeatResult{}, err
		}
	}
	if r.CountOnly {
		return result, nil
	}
	return result, reader.submit(ctx, func(*ledger.Queue) {})
}

// addStep reads and applies one page, or completes the step.
func (r *repeatResult) addStep(ctx context.Context, reader *jobReader, countOnly bool) error {
	rewinds := !countOnly && reader.definition.KeepsKeyOrder()
	var next ledger.Stretch
	var rejected error
	err := reader.with(ctx, func(q *ledger.Queue) {
		if !rewinds {
			next = q.PlanRepeat(&r.Repetition)
			return
		}
		next = q.PlanRewind(&r.Repetition)
		if next.IsEmpty() {
			reader.queue, rejected = q.Rewind(&r.Repetition)
		}
	})
	if err = cmp.Or(err, rejected); err != nil {
		return err
	}
	if next.IsEmpty() {
		r.Done = true
		return nil
	}

	page, err := reader.read(ctx, next)
	if err != nil {
		return err
	}
	err = reader.with(ctx, func(q *ledger.Queue) {
		if countOnly || rewinds {
			rejected = q.CountRepeats(&r.Repetition, page)
		} else {
			rejected = q.Repeat(&r.Repetition, page)
		}
	})
	return cmp.Or(err, rejected)
}
