// Package growth adds partitions to the topics that keep key order (T7 in docs/internals/design.md).
//
// A topic without the setting keepKeyOrder gets it with its first growth. Until then it has no boundary
// to check, and so its leaders need not confirm its state after a failover.
//
// The broker that receives the request drives these steps:
//
//  1. The topic log records that the topic is growing. Brokers that see this hold back new writes.
//  2. If the setting is new, every broker must store that record. Later leaders then know that they
//     have to check the topic's state before they accept a write.
//  3. Each leader lets the writes and HTTP transactions that it has begun finish. That spares their
//     clients a rejection.
//  4. Each leader rejects placed writes from now on, is confirmed by its quorum, and reports the
//     committed ends of its partitions.
//  5. The topic log records the new count together with those ends.
//
// Invariant: a placed record is below its partition's end if and only if it was placed with the old
// count. Step 5 and the abandonment of a growth both compare the attempt, so exactly one of them takes
// effect. Any broker abandons a growth that it has seen for topology.GrowthTimeout.
//
// Each leader could instead fix its end when it learns the new count, without a pause. But a key could
// then have a new record below one end and an older record above another, and the two partitions would
// wait for each other.
package growth

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

const (
	// driveTimeout bounds steps 2 to 4. It leaves time for step 5 before other brokers abandon the growth.
	driveTimeout = topology.GrowthTimeout - 500*time.Millisecond
	// callTimeout bounds one attempt at a leader, so that its successor can still be asked.
	callTimeout = 2 * time.Second
	// flushTimeout bounds the wait for the writes in step 3, which may be for a range without a leader.
	flushTimeout = 500 * time.Millisecond
)

// Catalog is the topic catalog. topics.Catalogue documents its methods.
type Catalog interface {
	Lookup(name string) (topology.Topic, bool)
	List() []topology.Topic
	Current(ctx context.Context, name string) (topology.Topic, error)
	Update(ctx context.Context, name string, patch topology.TopicPatch) (topology.Topic, error)
	FinishGrowth(ctx context.Context, t *topology.Topic, ends []topology.Offset) (topology.Topic, error)
	AbandonGrowth(ctx context.Context, t *topology.Topic) (topology.Topic, error)
	DropBoundaries(ctx context.Context, t *topology.Topic, partitions int) error
}

// Producer is this broker's write path. producing.Producer documents its methods.
type Producer interface {
	Flush(ctx context.Context)
	CloseForGrowth(ctx context.Context, t *topology.Topic, partitions []topology.Partition) ([]topology.PartitionEnd, error)
}

// Config holds the dependencies of a Service. All are required.
type Config struct {
	Self     topology.Ordinal
	Calls    *call.Set
	Ring     call.Ring
	Catalog  Catalog
	Producer Producer
	// AwaitTransactions returns once no HTTP transaction that this broker coordinates writes to the topic.
	AwaitTransactions func(ctx context.Context, topic uuid.UUID) error
	// LogStart returns the first offset that consumers can read, in a log that this broker leads.
	LogStart func(topology.LogID) topology.Offset
	// Brokers lists every broker that may become a leader, and Live the peers that are up.
	Brokers, Live func() []topology.Ordinal
	// Began receives a value when this broker's view gets a growing topic.
	Began  <-chan struct{}
	Logger zerolog.Logger
}

// Service drives growths, and takes part in those of other brokers. It is safe for concurrent use.
type Service struct {
	cfg      Config
	announce call.Call[attempt, call.None]
	pause    call.Query[attempt, call.None]
	close    call.Query[attempt, []topology.PartitionEnd]
	starts   call.Query[startsRequest, []topology.PartitionEnd]
}

// attempt identifies one growth of a topic.
type attempt struct {
	Topic  string    `json:"topic"`
	ID     uuid.UUID `json:"id"`
	Number int       `json:"attempt"`
}

func attemptOf(t *topology.Topic) attempt {
	return attempt{Topic: t.Name, ID: t.ID, Number: t.KeyOrderState().Attempt}
}

// isRunningIn reports whether t is in that growth.
func (a attempt) isRunningIn(t *topology.Topic) bool { return t.IsGrowing() && attemptOf(t) == a }

// New returns a Service, whose calls it adds to cfg.Calls.
func New(cfg Config) *Service {
	s := &Service{cfg: cfg}
	s.announce = call.New(cfg.Calls, "growth/announce", s.handleAnnounce).WithTimeout(callTimeout)
	s.pause = call.NewQuery(cfg.Calls, "growth/pause", cfg.Ring, call.InternalLogs, s.handlePause).WithTimeout(callTimeout)
	s.close = call.NewQuery(cfg.Calls, "growth/close", cfg.Ring, call.Lease, s.handleClose).WithTimeout(callTimeout).Confirmed()
	s.starts = call.NewQuery(cfg.Calls, "growth/starts", cfg.Ring, call.Lease, s.handleStarts)
	return s
}

// Update is Catalog.Update, but completes a growth that the patch begins. The growth turns on keepKeyOrder,
// unless that is false. If it fails, the topic keeps its partitions, although it may have the patch's
// other changes.
func (s *Service) Update(ctx context.Context, name string, patch topology.TopicPatch) (topology.Topic, error) {
	if patch.Partitions == 0 {
		return s.cfg.Catalog.Update(ctx, name, patch)
	}
	t, err := s.cfg.Catalog.Current(ctx, name) // the local view may lack a recent "false"
	if err != nil {
		return t, err
	}
	isUnset := patch.Apply(t.Config).KeepKeyOrder == nil
	if isUnset && patch.Partitions > t.Partitions {
		patch.KeepKeyOrder = topology.Change[bool]{Set: true, Value: new(true)}
	}
	return s.update(ctx, name, patch)
}

// update applies the patch as it is.
func (s *Service) update(ctx context.Context, name string, patch topology.TopicPatch) (topology.Topic, error) {
	if err := s.checkReady(name, patch); err != nil {
		return topology.Topic{}, err
	}
	for {
		t, err := s.cfg.Catalog.Update(ctx, name, patch)
		if err != nil || t.Partitions >= patch.Partitions {
			return t, err
		}
		if !t.IsGrowing() {
			return t, notAdded(name, errors.New("the topic was changed concurrently"))
		}
		// The growth may be that of another request, and to another count.
		t, err = s.drive(ctx, &t)
		if err != nil || t.Partitions == patch.Partitions {
			return t, err
		}
	}
}

// notAdded returns the error of a growth that has failed, and can be repeated.
func notAdded(topic string, cause error) error {
	return fmt.Errorf("%w: no partitions were added to topic %q, which keeps key order: %v; try again, or set keepKeyOrder to false if keys may be reordered",
		topology.ErrUnavailable, topic, cause)
}

// checkReady rejects a growth that would only pause the writes and then fail.
func (s *Service) checkReady(name string, patch topology.TopicPatch) error {
	t, known := s.cfg.Catalog.Lookup(name)
	grows := known && patch.Partitions > t.Partitions && !t.Import.Closed()
	if !grows || !patch.Apply(t.Config).KeepsKeyOrder() {
		return nil
	}
	if len(call.LedBy(s.cfg.Ring, call.NoLeader)) > 0 {
		return notAdded(name, errors.New("a range has no leader"))
	}
	if t.Config.KeepsKeyOrder() && !t.KeyOrderState().Unannounced {
		return nil
	}
	live := s.cfg.Live()
	for _, broker := range s.cfg.Brokers() {
		if broker != s.cfg.Self && !slices.Contains(live, broker) {
			return notAdded(name, fmt.Errorf("broker %d is down, and the first growth needs every broker", broker))
		}
	}
	return nil
}

// drive runs steps 2 to 5 for t, and returns the grown topic. It outlives ctx, because a client that
// disconnects must not leave the writes paused.
func (s *Service) drive(ctx context.Context, t *topology.Topic) (topology.Topic, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*topology.GrowthTimeout)
	defer cancel()
	ends, failure := s.collectEnds(ctx, t)
	if failure == nil {
		after, err := s.cfg.Catalog.FinishGrowth(ctx, t, ends)
		if err == nil && after.Partitions > t.Partitions {
			return after, nil
		}
		failure = err
	}
	after, err := s.cfg.Catalog.AbandonGrowth(ctx, t)
	switch {
	case errors.Is(err, topology.ErrUnknownTopic):
		return after, err
	case err != nil:
		return after, fmt.Errorf("%w: cannot tell whether partitions were added to topic %q: %v", topology.ErrOutcomeUnknown, t.Name, err)
	case after.Partitions > t.Partitions: // by another driver, or the response to step 5 was lost
		return after, nil
	case errors.Is(failure, topology.ErrConflict): // a limit on partitions
		return after, failure
	case failure == nil:
		failure = errOver
	}
	return after, notAdded(t.Name, failure)
}

var errOver = fmt.Errorf("%w: the growth took longer than %s, or keepKeyOrder was turned off", topology.ErrUnavailable, topology.GrowthTimeout)

// collectEnds runs steps 2 to 4.
func (s *Service) collectEnds(ctx context.Context, t *topology.Topic) ([]topology.Offset, error) {
	ctx, cancel := context.WithTimeout(ctx, driveTimeout)
	defer cancel()
	a := attemptOf(t)
	if t.KeyOrder.Unannounced {
		for _, r := range s.announce.AtEach(ctx, s.cfg.Brokers(), a) {
			if r.Err != nil {
				return nil, fmt.Errorf("broker %d: %v", r.Broker, r.Err)
			}
		}
	}
	if err := s.pause.Gather(ctx, call.All, a, driveTimeout).Err(); err != nil {
		return nil, err
	}
	closed := s.close.Gather(ctx, call.PartitionsOf(*t), a, driveTimeout)
	if err := closed.Err(); err != nil {
		return nil, err
	}
	ends := slices.Repeat([]topology.Offset{-1}, t.Partitions) // the catalog rejects a missing end
	for _, part := range closed.Parts {
		for _, e := range part.Value {
			ends[e.Partition] = e.End
		}
	}
	return ends, nil
}

// learn returns the topic once this broker's view has it in that growth.
func (s *Service) learn(ctx context.Context, a attempt) (*topology.Topic, error) {
	if t, _ := s.cfg.Catalog.Lookup(a.Topic); a.isRunningIn(&t) {
		return &t, nil
	}
	if _, err := s.cfg.Catalog.Current(ctx, a.Topic); err != nil {
		return nil, err
	}
	if t, _ := s.cfg.Catalog.Lookup(a.Topic); a.isRunningIn(&t) {
		return &t, nil
	}
	return nil, errOver
}

// handleAnnounce is step 2.
func (s *Service) handleAnnounce(ctx context.Context, a attempt) (call.None, error) {
	_, err := s.learn(ctx, a)
	return call.None{}, err
}

// handlePause is step 3.
func (s *Service) handlePause(ctx context.Context, a attempt, _ call.Ranges) (none call.None, _ error) {
	if _, err := s.learn(ctx, a); err != nil {
		return none, err
	}
	flushing, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	s.cfg.Producer.Flush(flushing)
	return none, s.cfg.AwaitTransactions(ctx, a.ID)
}

// handleClose is step 4.
func (s *Service) handleClose(ctx context.Context, a attempt, led call.Ranges) ([]topology.PartitionEnd, error) {
	t, err := s.learn(ctx, a)
	if err != nil {
		return nil, err
	}
	return s.cfg.Producer.CloseForGrowth(ctx, t, partitionsIn(t, led))
}

func partitionsIn(t *topology.Topic, ranges call.Ranges) (list []topology.Partition) {
	for p := range topology.Partition(t.Partitions) {
		if ranges.Contains(t.PartitionToken(p)) {
			list = append(list, p)
		}
	}
	return list
}
