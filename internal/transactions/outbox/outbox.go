// Package outbox implements core.Outbox: transactions that write to several topics and acknowledge a
// poll in one request (H1-H4).
//
// The receiving broker validates and encodes the records, and submits them to the leader of the
// partition of topology.OutboxTopic that the transaction's key selects. That leader runs a
// redo.Machine, whose effects this package carries to the leaders of the partitions involved.
package outbox

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/replication/statelog"
	"github.com/skeinmq/skein/internal/transactions/outbox/redo"
)

// Config holds the dependencies of a Service. All but Registerer are required.
type Config struct {
	statelog.Config
	Topics   Topics
	Producer Producer
	Holder   Holder
	Queues   QueueHolder
	// AdmitWrite returns an error if the disks of a range that this broker leads have no space for n more
	// bytes of records. finishing means that their transaction acknowledges jobs.
	AdmitWrite func(start token.Token, n int64, finishing bool) error

	Window        time.Duration // how long results are kept
	LeaderTimeout time.Duration // how long a request waits for an election
	MemoryBytes   int64         // for incomplete transactions, and as much again for results
	Registerer    prometheus.Registerer
}

// Topics is the topic catalog.
type Topics interface {
	ByID(id uuid.UUID) (topology.Topic, bool)
	// Current updates this broker's view of a topic.
	Current(ctx context.Context, name string) (topology.Topic, error)
	// Fetch returns once this broker knows the topic or its deletion, or with topology.ErrUnknownTopic.
	Fetch(ctx context.Context, id uuid.UUID, name string) error
}

// Producer encodes and appends batches. producing.Sealer documents its methods.
type Producer interface {
	Seal(ctx context.Context, c core.Caller, r *core.OutboxRequest, keyless token.Token) ([]core.SealedBatch, error)
	CheckBacklog(t *topology.Topic, p topology.Partition, finishing bool) error
	CheckReplicas(ctx context.Context, t *topology.Topic, p topology.Partition, end topology.Offset, version topology.Version) error
	Append(ctx context.Context, generation topology.Version, t *topology.Topic, p topology.Partition, batch []byte) (topology.Offset, error)
}

// Holder holds polled records. consuming.Holder documents its methods.
type Holder interface {
	Deliverer(pollID string) (topology.Ordinal, error)
	Place(ctx context.Context, principal, consumerID, pollID, transaction string) ([]core.Hold, error)
	Resolve(ctx context.Context, t *topology.Topic, h core.Hold, commit bool) error
	List() []core.Hold
}

// QueueHolder holds leased records. queues.Holder documents its methods.
type QueueHolder interface {
	Check(queue string, receipts []string) error
	Place(ctx context.Context, queue string, receipts []string, transaction, digest string) ([]core.Hold, error)
	Resolve(ctx context.Context, t *topology.Topic, h core.Hold, commit bool) error
	List() []core.Hold
}

const minLogBytes = 8 << 20

// Service implements core.Outbox. It is safe for concurrent use.
type Service struct {
	cfg     Config
	driver  *statelog.Driver[*redo.Machine]
	target  target
	metrics *metrics
	calls
}

// New returns a Service, which serves while Run is running.
func New(cfg Config) *Service {
	s := &Service{cfg: cfg, metrics: newMetrics(cfg.Registerer)}
	s.target = target{logs: ledLogs{&s.cfg, cfg.Producer}, attempts: map[batchID]*attempt{}}
	size := max(cfg.MemoryBytes, 4*core.MaxOutboxBytes)
	backlog, results := fair.NewPool("http_transaction_bytes", size), fair.NewPool("http_transaction_result_bytes", size)
	backlog.Register(cfg.Registerer)
	results.Register(cfg.Registerer)
	s.driver = statelog.New(cfg.Config, statelog.Spec[*redo.Machine]{
		Topic: topology.OutboxTopic, Perform: s.perform,
		New: func(p topology.Partition) *redo.Machine {
			return redo.New(redo.Config{Partition: p, Window: cfg.Window, Backlog: backlog, Results: results, MinLogBytes: minLogBytes})
		},
	})
	s.makeCalls()
	return s
}

// Run serves until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	wg.Go(func() { s.driver.Run(ctx) })
	wg.Go(func() { s.releaseOrphans(ctx) })
	for wait.Sleep(ctx, time.Second) {
		s.target.sweep()
		s.measure(ctx)
	}
	wg.Wait()
	return nil
}

// Commit implements core.Outbox.
func (s *Service) Commit(ctx context.Context, c core.Caller, in *core.OutboxRequest) (result core.OutboxResult, err error) {
	defer func() { s.metrics.count(result, err) }()
	if in.PollID != "" {
		if _, err := s.cfg.Holder.Deliverer(in.PollID); err != nil {
			return result, err
		}
	}
	if in.Queue != "" {
		if err := s.cfg.Queues.Check(in.Queue, in.Receipts); err != nil {
			return result, err
		}
		defer func() {
			if errors.Is(err, core.ErrRevoked) {
				err = rejected{err.Error(), []error{core.ErrLeaseLost}}
			}
		}()
	}
	r := identify(c.Principal, in)
	rejection := in.Rejection
	for placement := 1; rejection == nil; placement++ {
		rejection = s.prepare(ctx, c, in, &r)
		if rejection != nil {
			break
		}
		result, err = s.submitToLeader(ctx, submission{Request: r, PlacedWith: placements(r.Batches)})
		if !errors.Is(err, topology.ErrNotFound) { // the coordinator's response to outdated batches
			return result, err
		}
		if placement == maxPlacements {
			return core.OutboxResult{}, errOutdated
		}
		rejection = s.refreshTopics(ctx, r.Batches)
	}
	r.Batches = nil
	r.Layout = nil
	if r.Repeatable { // the first attempt may have committed before the cause of the rejection arose
		result, err = s.submitToLeader(ctx, submission{Request: r, RepeatOnly: true})
		if !errors.Is(err, topology.ErrNotFound) {
			return result, err
		}
	}
	return core.OutboxResult{}, rejection
}

// identify returns a request without batches.
func identify(principal string, in *core.OutboxRequest) redo.Request {
	hash := func(parts ...string) string {
		sum := sha256.Sum256([]byte(strings.Join(parts, "\x00")))
		return base64.RawURLEncoding.EncodeToString(sum[:16])
	}
	r := redo.Request{Principal: principal, Repeatable: true, ConsumerID: in.ConsumerID, PollID: in.PollID, Queue: in.Queue, Leases: in.Receipts}
	if in.Queue != "" { // the receipts stand for a poll
		r.PollID = hash(slices.Sorted(slices.Values(in.Receipts))...)
	}
	if in.Position != nil {
		r.PollID = core.PartialPollID(in.PollID, *in.Position)
	}
	r.Digest = hash(r.ConsumerID, r.PollID, string(in.Digest[:]))
	switch {
	case in.IdempotencyKey != "":
		r.Key = hash(principal, in.IdempotencyKey)
	case r.PollID != "":
		r.Key = hash(principal, r.ConsumerID, r.PollID)
	default:
		r.Key, r.Repeatable = rand.Text(), false
	}
	return r
}

// prepare encodes the records into r, and asks the leader of each partition for its floor. A partition
// that cannot be written thus fails the request, instead of leaving it pending.
func (s *Service) prepare(ctx context.Context, c core.Caller, in *core.OutboxRequest, r *redo.Request) error {
	sealed, err := s.cfg.Producer.Seal(ctx, c, in, token.OfString(r.Key))
	if err != nil {
		return err
	}
	batches := make([]redo.Batch, len(sealed))
	for i := range sealed {
		batches[i].SealedBatch = sealed[i]
		batches[i].Contents = nil // the layout is all that a coordinator keeps of them
	}
	r.Batches = batches
	r.Layout = core.LayoutOf(sealed)
	ctx, cancel := context.WithTimeout(ctx, s.cfg.LeaderTimeout)
	defer cancel()
	err = call.Retry(ctx, call.Read, s.cfg.LeaderTimeout, func(bool) error { return s.setFloors(ctx, batches, len(in.Receipts) > 0) })
	if call.Retryable(err) {
		err = unavailable(err)
	}
	return err
}

func (s *Service) setFloors(ctx context.Context, batches []redo.Batch, finishing bool) error {
	byLeader := map[topology.Ordinal][]*redo.Batch{}
	for i := range batches {
		b := &batches[i]
		leader, err := s.cfg.Cluster.Leader(b.Token)
		if err != nil {
			return fmt.Errorf("%s/%d: %w", b.Topic, b.Partition, err)
		}
		byLeader[leader] = append(byLeader[leader], b)
	}
	var first error
	for _, r := range call.EachOf(byLeader, func(leader topology.Ordinal, batches []*redo.Batch) ([]topology.Offset, error) {
		q := floorsRequest{Finishing: finishing}
		for _, b := range batches {
			q.Partitions, q.Bytes = append(q.Partitions, b.RoutedPartition), q.Bytes+int64(len(b.Bytes))
		}
		return s.floors.At(ctx, leader, q)
	}) {
		for i := range min(len(r.Value), len(byLeader[r.Broker])) {
			byLeader[r.Broker][i].Floor = r.Value[i]
		}
		first = cmp.Or(first, r.Err)
	}
	return first
}

// submitToLeader repeats a submission during an election, if that cannot run it twice.
//
// Only the coordinator knows whether a repeatable request has committed before. Without its response
// the outcome is unknown, even if this submission was never sent (H4).
func (s *Service) submitToLeader(ctx context.Context, sub submission) (core.OutboxResult, error) {
	kind := call.AtMostOnce
	if sub.RepeatOnly {
		kind = call.Read
	} else if sub.Repeatable {
		kind = call.Idempotent
	}
	var out outcome
	err := call.Retry(ctx, kind, s.cfg.LeaderTimeout, func(inDoubt bool) error {
		leader, err := s.driver.ShardOf(sub.Key).Leader()
		if err == nil {
			out, err = s.submit.At(ctx, leader, sub)
		}
		if err == nil && inDoubt && out.Rejection != "" { // a delayed earlier attempt may still be accepted
			return errors.New(out.Detail)
		}
		return err
	})
	switch {
	case err == nil:
		return out.OutboxResult, out.err()
	case sub.Repeatable || call.Unknown(err):
		return core.OutboxResult{}, fmt.Errorf("%w: the transaction's coordinator did not confirm it: %v", topology.ErrOutcomeUnknown, err)
	}
	return core.OutboxResult{}, unavailable(err)
}

func isUnknown(err error) bool { return errors.Is(err, topology.ErrOutcomeUnknown) }

func isDeposed(err error) bool {
	return errors.Is(err, topology.ErrNotLeader) || errors.Is(err, topology.ErrUnknownTopic)
}

// unavailable hides the cause of a failure before the decision, because that is never an unknown outcome.
func unavailable(cause error) error {
	return fmt.Errorf("%w: the transaction was not started: %v", topology.ErrUnavailable, cause)
}
