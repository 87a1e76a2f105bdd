package outbox

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/replication/statelog"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
	"github.com/skeinmq/skein/internal/transactions/outbox/redo"
	"golang.org/x/sync/errgroup"
)

// submitTimeout leaves a coordinator time to load its log, and then all of its patience.
const submitTimeout = redo.Patience + 3*time.Second

// calls are the calls between brokers (docs/internals/interbroker.md).
type calls struct {
	*call.Set
	floors call.Call[floorsRequest, []topology.Offset]
	submit call.Call[submission, outcome]
	hold   call.Call[redo.PlaceHolds, []core.Hold]
	write  call.Call[redo.Write, redo.WriteResult]
	commit call.Call[core.Hold, struct{}]
	needs  call.Call[core.Hold, bool]
}

func (s *Service) makeCalls() {
	set := call.NewSet(s.cfg.Self, s.cfg.Cluster)
	s.calls = calls{
		Set:    set,
		floors: call.New(set, "outbox/floors", s.handleFloors),
		submit: call.New(set, "outbox/submit", s.handleSubmit).WithTimeout(submitTimeout),
		hold:   call.New(set, "outbox/hold", s.handleHold),
		write:  call.New(set, "outbox/write", s.handleWrite),
		commit: call.New(set, "outbox/commit", s.handleCommit),
		needs:  call.New(set, "outbox/needs", s.handleNeeds),
	}
}

// perform makes one attempt at an effect of a machine.
func (s *Service) perform(ctx context.Context, effect any) error {
	switch effect := effect.(type) {
	case *redo.PlaceHolds:
		effect.Holds, effect.Err = s.placeHolds(ctx, *effect)
		return nil
	case *redo.Write:
		var err error
		effect.Result, err = s.Writer().Write(ctx, *effect)
		if err == nil && effect.Result.Blind {
			s.metrics.blind.Inc()
			s.cfg.Logger.Warn().Str("topic", effect.Topic).Int32("partition", int32(effect.Partition)).
				Msg("records were removed before a transaction's write was confirmed; it may be written twice")
		}
		return err
	case *redo.CommitHold:
		leader, err := s.cfg.Cluster.Leader(effect.Token)
		if err == nil {
			_, err = s.commit.At(ctx, leader, effect.Hold)
		}
		return err
	}
	panic(fmt.Sprintf("outbox: unknown effect %T", effect))
}

// placeHolds fails with topology.ErrInvalid, ErrConflict or ErrUnavailable.
func (s *Service) placeHolds(ctx context.Context, effect redo.PlaceHolds) ([]core.Hold, error) {
	if effect.Queue != "" {
		holds, err := s.cfg.Queues.Place(ctx, effect.Queue, effect.Leases, effect.Transaction, effect.PollID)
		if err != nil && !errors.Is(err, topology.ErrConflict) {
			err = unavailable(err)
		}
		return holds, err
	}
	broker, err := s.cfg.Holder.Deliverer(effect.PollID)
	if err != nil {
		return nil, err
	}
	holds, err := s.hold.At(ctx, broker, effect)
	switch {
	case err == nil, errors.Is(err, topology.ErrConflict), errors.Is(err, topology.ErrInvalid):
		return holds, err
	case broker != s.cfg.Self && !slices.Contains(s.cfg.Cluster.Live(), broker): // a retry would wait for its return
		return nil, fmt.Errorf("%w: broker %d, which delivered this poll, is down; poll again", topology.ErrConflict, broker)
	}
	return nil, unavailable(err)
}

// submission asks a machine to run a transaction.
type submission struct {
	redo.Request
	RepeatOnly bool `json:"repeatOnly,omitempty"` // it has no batches, and only asks for an earlier result
	// PlacedWith has the nonzero core.SealedBatch.PlacedWith of each topic.
	PlacedWith map[string]int `json:"placedWith,omitempty"`
}

// outcome is the machine's response. A rejection is not an error of the call, which may be repeated.
type outcome struct {
	core.OutboxResult
	Rejection string `json:"rejection,omitempty"` // a key of rejections
	Detail    string `json:"detail,omitempty"`
}

var rejections = map[string]error{
	"busy": topology.ErrBusy, "conflict": topology.ErrConflict, "invalid": topology.ErrInvalid,
	"not-found": topology.ErrNotFound, "reused": core.ErrKeyReused, "unavailable": topology.ErrUnavailable,
}

func (o outcome) err() error {
	if o.Rejection == "" {
		return nil
	}
	kinds := []error{rejections[o.Rejection]}
	if errors.Is(kinds[0], topology.ErrConflict) {
		kinds = append(kinds, core.ErrRevoked)
	}
	return rejected{o.Detail, kinds}
}

type rejected struct {
	detail string
	kinds  []error
}

func (r rejected) Error() string   { return r.detail }
func (r rejected) Unwrap() []error { return r.kinds }

func (s *Service) handleSubmit(ctx context.Context, sub submission) (outcome, error) {
	sub.ReplyBy = call.ReplyBy(ctx)
	result, err := statelog.Decide(ctx, s.driver.ShardOf(sub.Key), time.Time{}, func(m *redo.Machine, reply journal.Reply[core.OutboxResult]) {
		if sub.RepeatOnly || s.isOutdated(&sub) {
			m.Repeat(time.Now(), sub.Request, reply)
		} else {
			m.Submit(time.Now(), sub.Request, reply)
		}
	})
	if errors.As(err, new(redo.Rejection)) {
		for name, kind := range rejections {
			if errors.Is(err, kind) {
				return outcome{Rejection: name, Detail: err.Error()}, nil
			}
		}
	}
	return outcome{OutboxResult: result}, err
}

type floorsRequest struct {
	Partitions []core.RoutedPartition `json:"partitions"`
	Bytes      int64                  `json:"bytes"` // of their batches
	// Finishing means that the transaction acknowledges jobs.
	Finishing bool `json:"finishing,omitempty"`
}

// handleFloors checks that the partitions accept writes, and returns a committed offset of each.
func (s *Service) handleFloors(ctx context.Context, q floorsRequest) (floors []topology.Offset, _ error) {
	for _, p := range q.Partitions {
		var end topology.Offset
		t, err := s.topic(ctx, p)
		if err == nil {
			_, err = s.cfg.Cluster.Serve(p.Token) // without the lease, it may lack a quorum
		}
		if err == nil {
			_, _, end, err = s.target.logs.bounds(t, p.Partition)
		}
		if err == nil {
			err = s.cfg.Producer.CheckReplicas(ctx, t, p.Partition, 0, 0)
		}
		if err == nil {
			err = s.cfg.Producer.CheckBacklog(t, p.Partition, q.Finishing)
		}
		if err == nil {
			err = s.cfg.AdmitWrite(p.Token, q.Bytes, q.Finishing)
		}
		if err != nil {
			return nil, fmt.Errorf("%s/%d: %w", p.Topic, p.Partition, err)
		}
		floors = append(floors, end)
	}
	return floors, nil
}

// topic returns the topic of p. topology.ErrUnknownTopic means that it is deleted.
func (s *Service) topic(ctx context.Context, p core.RoutedPartition) (*topology.Topic, error) {
	t, ok := s.cfg.Topics.ByID(p.TopicID)
	if !ok {
		if err := s.cfg.Topics.Fetch(ctx, p.TopicID, p.Topic); err != nil {
			return nil, err
		}
		if t, ok = s.cfg.Topics.ByID(p.TopicID); !ok {
			return nil, topology.ErrUnknownTopic
		}
	}
	if int(p.Partition) >= t.Partitions {
		return nil, fmt.Errorf("%w: this broker does not know the partition yet", topology.ErrUnavailable)
	}
	return &t, nil
}

func (s *Service) handleHold(ctx context.Context, c redo.PlaceHolds) ([]core.Hold, error) {
	return s.cfg.Holder.Place(ctx, c.Principal, c.ConsumerID, c.PollID, c.Transaction)
}

func (s *Service) handleWrite(ctx context.Context, w redo.Write) (redo.WriteResult, error) {
	t, err := s.topic(ctx, w.RoutedPartition)
	if err != nil {
		return redo.WriteResult{Dropped: true}, unlessDeleted(err)
	}
	return s.target.write(ctx, t, w)
}

func (s *Service) handleCommit(ctx context.Context, h core.Hold) (struct{}, error) {
	return struct{}{}, s.resolve(ctx, h, true)
}

func (s *Service) resolve(ctx context.Context, h core.Hold, commit bool) error {
	t, err := s.topic(ctx, h.RoutedPartition)
	if err != nil {
		return unlessDeleted(err)
	}
	if h.Queue {
		return s.cfg.Queues.Resolve(ctx, t, h, commit)
	}
	return s.cfg.Holder.Resolve(ctx, t, h, commit)
}

func unlessDeleted(err error) error {
	if errors.Is(err, topology.ErrUnknownTopic) {
		return nil
	}
	return err
}

func (s *Service) handleNeeds(ctx context.Context, h core.Hold) (bool, error) {
	return statelog.Request(ctx, s.driver.ShardOf(h.Transaction), time.Time{}, func(m *redo.Machine, reply journal.Reply[bool]) {
		m.Needs(h, reply)
	})
}

const (
	orphanInterval = 500 * time.Millisecond
	orphanWidth    = 16 // concurrent inquiries
)

// releaseOrphans releases the holds whose coordinator failed or gave up before the decision (H3),
// until ctx ends. It asks about those that it sees twice.
func (s *Service) releaseOrphans(ctx context.Context) {
	for seen := map[core.Hold]bool{}; wait.Sleep(ctx, orphanInterval); {
		holds := append(s.cfg.Holder.List(), s.cfg.Queues.List()...)
		s.metrics.holds.Set(float64(len(holds)))
		current := make(map[core.Hold]bool, len(holds))
		var inquiries errgroup.Group
		inquiries.SetLimit(orphanWidth)
		for _, h := range holds {
			if current[h] = true; !seen[h] {
				continue
			}
			inquiries.Go(func() error {
				leader, err := s.driver.ShardOf(h.Transaction).Leader()
				if err != nil {
					return err
				}
				if needed, err := s.needs.At(ctx, leader, h); needed || err != nil {
					return err
				}
				return s.resolve(ctx, h, false)
			})
		}
		if err := inquiries.Wait(); err != nil {
			s.cfg.Logger.Debug().Err(err).Msg("cannot learn the outcome of a transaction that holds records; will retry")
		}
		seen = current
	}
}

// ledLogs implements partitions.
type ledLogs struct {
	cfg *Config
	Producer
}

func (l ledLogs) bounds(t *topology.Topic, p topology.Partition) (_ topology.Version, start, end topology.Offset, _ error) {
	if _, ok := l.cfg.Topics.ByID(t.ID); !ok {
		return 0, 0, 0, topology.ErrUnknownTopic
	}
	generation, err := l.cfg.Cluster.Lead(t.PartitionToken(p))
	if err != nil {
		return 0, 0, 0, err
	}
	begin, open := l.cfg.Cluster.Begin(t.Log(p), t.PartitionToken(p))
	if !open {
		return 0, 0, 0, fmt.Errorf("%w: the new leader is not ready", topology.ErrUnavailable)
	}
	info := l.cfg.Logs.Info(t.Log(p))
	return generation, info.Start, max(begin, info.HighWatermark), nil
}

func (l ledLogs) read(ctx context.Context, t *topology.Topic, p topology.Partition, from topology.Offset, buf []byte) (data.ReadResult, []byte, error) {
	return l.cfg.ReadLog(ctx, t.Log(p), t.Layout(), from, readBytes, buf)
}
