package push

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues"
)

const (
	leaseWait     = time.Second // after it, a sender looks at its partitions again
	leaseBytes    = 2 << 20
	settleTimeout = 5 * time.Second

	// maxAhead limits the records that a sender leases beyond the free slots, and the results of a
	// webhook that wait to be stored.
	maxAhead = 256
	// maxAheadTime limits how long records wait behind the first of their lease. No pause, cancel or
	// change of the queue reaches them meanwhile.
	maxAheadTime = 250 * time.Millisecond
)

// sender pushes one queue to one webhook. A lease and a settlement each wait for a commit, which takes
// longer than a fast receiver does. Both therefore cover many records:
//
//  1. The sender leases a record for each free slot, and as many more as it has recently sent in a
//     paceWindow. For a slow receiver that is none, so its backlog stays ready.
//  2. Each record takes a slot and a place in Webhook.unsettled, and is posted. If the receiver slows
//     down or fails meanwhile, the rest of the lease is given back.
//  3. The response frees the slot. Its result joins the next commit, which frees the place.
//
// A crash repeats only the requests whose results were not stored, so cap(Webhook.unsettled) bounds them.
// The ledger enforces key order and the queue's limits, since a record is leased until step 3 ends.
// Webhooks share nothing, so none waits for another.
type sender struct {
	service   *Service
	webhook   *Webhook
	queue     topology.Queue // only its identity is current
	caller    core.Caller
	holder    core.LeaseHolder
	log       zerolog.Logger
	stop      context.CancelFunc
	led       atomic.Pointer[[]queues.Led]
	seen      time.Time // when it last had partitions; guarded by Service.mu
	warned    wait.Streak
	hasUnsent atomic.Bool // records of the current lease wait for slots
	requests  sync.WaitGroup
	results   chan core.PartitionSettlement // each holds a place in Webhook.unsettled, so a send never blocks

	mu      sync.Mutex // guards the rest
	breaker breaker
	pace    pace
	status  topology.PushStatus
	retryAt time.Time // when the Retry-After of the last response ends
}

func (s *sender) run(ctx context.Context) {
	var storing sync.WaitGroup
	storing.Go(func() { s.storeResults(ctx) })
	s.push(ctx)
	s.requests.Wait()
	close(s.results)
	storing.Wait()
}

// push leases and sends records until ctx ends.
func (s *sender) push(ctx context.Context) {
	var probes prober
	for ctx.Err() == nil {
		if s.failing() {
			s.requests.Wait()
			s.probe(ctx, &probes)
			continue
		}
		if hold := s.webhook.hold.remaining(); hold > 0 {
			wait.Sleep(ctx, hold)
			continue
		}
		probes = prober{backoff: wait.Backoff{Min: time.Second, Max: maxBackoff}}
		// Records stay ready until a request can start. Capacity is not held while waiting for
		// records, because idle queues would then starve the others on their webhook.
		if !s.webhook.acquire(ctx) {
			return
		}
		s.webhook.release()
		if !s.failing() {
			s.send(ctx, s.lease(ctx, s.leaseSize()))
		}
	}
}

func (s *sender) failing() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.breaker.tripped()
}

// leaseSize returns how many records to lease next.
func (s *sender) leaseSize() int {
	free := max(1, cap(s.webhook.slots)-len(s.webhook.slots))
	// A leased record has passed maxRate, and a later job of its key no longer replaces it.
	startsAtLease := func(led queues.Led) bool {
		return !led.Queue.MaxRate.IsZero() || led.Queue.Ordering == topology.OrderingLatest
	}
	if slices.ContainsFunc(*s.led.Load(), startsAtLease) {
		return free
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return free + min(s.pace.perWindow(time.Now()), maxAhead)
}

// send starts a request for each record of a lease, or gives it back.
func (s *sender) send(ctx context.Context, messages []*message) {
	if len(messages) == 0 {
		return
	}
	admitting, cancel := context.WithTimeout(ctx, s.admissionTimeout())
	defer cancel()
	if !s.webhook.acquire(admitting) {
		s.giveBack(ctx, messages, 0)
		return
	}
	c := s.webhook.readCredentials()
	s.start(ctx, messages[0], &c)

	s.hasUnsent.Store(true)
	defer s.hasUnsent.Store(false)
	following, cancel := context.WithTimeout(admitting, maxAheadTime)
	defer cancel()
	for rest := messages[1:]; len(rest) > 0; rest = rest[1:] {
		if s.failing() || !s.webhook.acquire(following) {
			s.giveBack(ctx, rest, 0)
			return
		}
		s.start(ctx, rest[0], &c)
	}
}

// start posts a record in the background. The caller has acquired the webhook's capacity for it.
func (s *sender) start(ctx context.Context, m *message, c *credentials) {
	s.requests.Go(func() {
		s.results <- settlementOf(m, s.deliver(ctx, m, c))
		<-s.webhook.slots
	})
}

// admissionTimeout is how long a leased record may wait for capacity: as long as a request holds it.
func (s *sender) admissionTimeout() time.Duration { return s.webhook.timeout + settleTimeout }

// acquire takes a slot, and a place in unsettled. It returns false if ctx ends first.
func (w *Webhook) acquire(ctx context.Context) bool {
	if ctx.Err() != nil {
		return false
	}
	select {
	case w.slots <- struct{}{}:
	case <-ctx.Done():
		return false
	}
	select {
	case w.unsettled <- struct{}{}:
		return true
	case <-ctx.Done():
		<-w.slots
		return false
	}
}

// release undoes acquire if no request follows.
func (w *Webhook) release() {
	<-w.unsettled
	<-w.slots
}

// lease returns up to limit records, or none after a short wait.
func (s *sender) lease(ctx context.Context, limit int) (messages []*message) {
	r := core.LeaseRequest{
		FetchLimits: core.FetchLimits{Wait: leaseWait, MaxRecords: limit, MaxBytes: leaseBytes},
		Queue:       s.queue.Name, Holder: s.holder, Push: &s.queue,
		Lease: 2*s.admissionTimeout() + 2*settleTimeout, // to give others back, wait for capacity, post and settle
	}
	var sources []*queues.Led // by index in r.Partitions
	for _, led := range *s.led.Load() {
		for _, p := range led.Partitions {
			r.Partitions = append(r.Partitions, core.PartitionLease{TopicID: led.Topic.ID, Partition: p})
			sources = append(sources, &led)
		}
	}
	if len(sources) == 0 {
		wait.Sleep(ctx, refresh)
		return nil
	}
	started := time.Now()
	release, err := s.service.Queues.Lease(ctx, s.caller, &r)
	if err == nil {
		for i := range r.Partitions {
			if p := &r.Partitions[i]; p.Err == nil {
				messages, p.Err = s.appendMessages(messages, sources[i], p)
			}
			err = cmp.Or(err, r.Partitions[i].Err)
		}
		release()
	}
	if err != nil && ctx.Err() == nil {
		s.log.WithLevel(s.warned.Fail()).Err(err).Msg("cannot lease records to push")
	}
	if len(messages) == 0 {
		wait.Sleep(ctx, refresh-time.Since(started)) // after an error, Lease does not wait
	}
	return messages
}

// appendMessages appends the leased records of p. The leases of an undecodable batch expire.
func (s *sender) appendMessages(messages []*message, source *queues.Led, p *core.PartitionLease) ([]*message, error) {
	var decoder recordbatch.Decoder
	runs := p.Runs
	for _, batch := range p.Batches {
		records, err := decoder.Decode(batch)
		if err != nil {
			return messages, err
		}
		for i := range records {
			for len(runs) > 0 && runs[0].To <= records[i].Offset {
				runs = runs[1:]
			}
			if len(runs) > 0 && runs[0].From <= records[i].Offset {
				m := newMessage(s.queue.ID, source.Topic.Name, p, &records[i], runs[0].Deliveries)
				m.source = source
				messages = append(messages, m)
			}
		}
	}
	return messages, nil
}

// deliver posts a record, and returns how to settle its lease.
func (s *sender) deliver(ctx context.Context, m *message, c *credentials) core.Settlement {
	// Either can have changed while the sender waited for the record.
	revoked := s.service.Authorize(&m.source.Queue, m.source.PushOwner, m.source.Topic.Name) != nil
	if revoked || s.webhook.hold.remaining() > 0 {
		return core.Settlement{Verdict: core.VerdictRelease, Delay: new(refresh)}
	}
	s.mu.Lock()
	attempt := s.breaker.begin(m.id, m.deliveries == m.source.Queue.MaxDeliveries)
	s.mu.Unlock()
	began := time.Now()
	r := s.webhook.post(ctx, m, c)
	ended := time.Now()
	if r.err != nil && ctx.Err() != nil {
		return core.Settlement{Verdict: core.VerdictRelease}
	}
	if r.status == http.StatusTooManyRequests {
		s.webhook.hold.extend(r.retryAfter)
	}
	s.service.requests.WithLabelValues(s.webhook.name, string(r.class)).Inc()
	s.mu.Lock()
	wasTripped := s.breaker.tripped()
	settlement := s.breaker.end(attempt, r)
	tripped := s.breaker.tripped()
	s.pace.add(began, ended)
	s.retryAt = ended.Add(r.retryAfter)
	if r.class != accepted {
		s.status = topology.PushStatus{PushError: r.reason, PushErrorAt: ended.UTC()}
	}
	s.mu.Unlock()
	switch {
	case r.class == gone:
		s.pause(ctx)
	case tripped && !wasTripped:
		s.log.Warn().Err(r.err).Str("reason", r.reason).Msg("webhook is failing; sending only probes")
	case wasTripped && !tripped:
		s.log.Info().Msg("webhook has recovered")
	case r.err != nil:
		s.log.WithLevel(s.warned.Fail()).Err(r.err).Msg("webhook request failed")
	}
	return settlement
}

// pause pauses the queue. If that fails, the next 410 tries again.
func (s *sender) pause(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	_, _, err := s.service.ChangeQueue(ctx, s.caller, core.QueueChange{Name: s.queue.Name, Settings: []byte(`{"paused":true}`)})
	s.log.Warn().Err(err).Msg("webhook responded with 410; pausing the queue")
}
