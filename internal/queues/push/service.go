// Package push delivers the records of work queues to webhooks. The leader of a partition acts as the
// queue's worker: it leases a record, posts it, and settles the lease by the response.
//
// Only the operator's file holds URLs and secrets, so clients cannot direct the broker's requests.
package push

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues"
)

const (
	refresh = 250 * time.Millisecond
	// linger is how long a sender outlives its partitions. A ledger can be missing from Led for a
	// moment, which must neither cancel requests nor reset the breaker.
	linger = time.Minute
)

// Queues is implemented by *queues.Leader.
type Queues interface {
	core.QueueLeases
	Led() []queues.Led
}

// Config configures a Service.
type Config struct {
	Webhooks    Webhooks
	Queues      Queues
	ChangeQueue func(ctx context.Context, c core.Caller, r core.QueueChange) (topology.Queue, bool, error)
	// Authorize returns an error if the ACLs no longer let a queue push a topic.
	Authorize  func(q *topology.Queue, owner *core.PushOwner, topic string) error
	Logger     zerolog.Logger
	Registerer prometheus.Registerer // optional
}

// Service pushes the records of the partitions that this broker leads.
type Service struct {
	Config
	requests *prometheus.CounterVec

	mu      sync.Mutex
	senders map[uuid.UUID]*sender // by queue
}

// New returns a Service.
func New(cfg Config) *Service {
	s := &Service{Config: cfg, senders: map[uuid.UUID]*sender{}}
	s.requests = metric.With(cfg.Registerer).CounterVec("skein_push_requests_total",
		"Requests to a webhook, by result: accepted, rejected, failed, no_response, unavailable or gone.", "webhook", "result")
	for name := range cfg.Webhooks {
		for _, c := range []class{accepted, rejected, failed, noResponse, unavailable, gone} {
			s.requests.WithLabelValues(name, string(c)) // so that rate() sees the first failure
		}
	}
	return s
}

// check returns why a queue may not push a topic. It could when it was defined, but the ACLs can change,
// and so can the webhooks file, which may also differ from the coordinator's.
func (s *Service) check(q topology.Queue, owner *core.PushOwner, topic string) error {
	q.Topics = []string{topic}
	if err := s.Webhooks.Check(&q); err != nil {
		return err
	}
	return s.Authorize(&q, owner, topic)
}

// Status returns this broker's last failure to push the records of a queue on a topic.
func (s *Service) Status(q topology.Queue, owner *core.PushOwner, topic string) (status topology.PushStatus) {
	if err := s.check(q, owner, topic); err != nil {
		return topology.PushStatus{PushError: err.Error(), PushErrorAt: time.Now().UTC()}
	}
	if w := s.Webhooks[q.Push]; w != nil && w.hold.remaining() > 0 { // perhaps after another queue's request
		reason := "status 429 Too Many Requests; Retry-After ends in " + w.hold.remaining().Round(time.Second).String()
		return topology.PushStatus{PushError: reason, PushErrorAt: time.Now().UTC()}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if sender := s.senders[q.ID]; sender != nil && sender.webhook.name == q.Push {
		sender.mu.Lock()
		defer sender.mu.Unlock()
		status = sender.status
	}
	return status
}

// Run keeps a sender for each push queue until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	if len(s.Webhooks) == 0 {
		<-ctx.Done()
		return nil
	}
	var running sync.WaitGroup
	for wait.Sleep(ctx, refresh) {
		s.reconcile(ctx, &running)
	}
	running.Wait()
	for _, w := range s.Webhooks {
		w.transport.CloseIdleConnections()
	}
	return nil
}

// reconcile starts and stops senders, and gives each its partitions.
func (s *Service) reconcile(ctx context.Context, running *sync.WaitGroup) {
	wanted := map[uuid.UUID][]queues.Led{}
	for _, led := range s.Queues.Led() {
		if led.Queue.Push != "" && s.check(led.Queue, led.PushOwner, led.Topic.Name) == nil {
			wanted[led.Queue.ID] = append(wanted[led.Queue.ID], led)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, sender := range s.senders {
		led := wanted[id]
		if led == nil && time.Since(sender.seen) > linger || led != nil && led[0].Queue.Push != sender.webhook.name {
			sender.stop()
			delete(s.senders, id)
		} else {
			sender.led.Store(&led)
		}
	}
	for id, led := range wanted {
		if old := s.senders[id]; old != nil {
			old.seen = time.Now()
			continue
		}
		q := led[0].Queue
		ctx, stop := context.WithCancel(ctx)
		added := &sender{
			service: s, webhook: s.Webhooks[q.Push], queue: q, stop: stop, seen: time.Now(),
			breaker: breaker{failures: map[uuid.UUID]failure{}},
			caller:  core.Caller{Principal: q.Creator},
			holder:  core.LeaseHolder{ID: rand.Uint64() | 1, Session: true}, // a change of leader counts no delivery
			log:     s.Logger.With().Str("queue", q.Name).Str("webhook", q.Push).Logger(),
		}
		added.holder.Worker = topology.WorkerName("webhook " + q.Push)
		added.results = make(chan core.PartitionSettlement, cap(added.webhook.unsettled))
		added.led.Store(&led)
		s.senders[id] = added
		running.Go(func() { added.run(ctx) })
	}
}
