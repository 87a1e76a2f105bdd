package client

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

const (
	// maxRequestBatches is the broker's limit on the batches of a request for several partitions.
	maxRequestBatches = 256
	// maxWindowWait bounds how long slow requests delay the records of other partitions.
	maxWindowWait = 100 * time.Millisecond
	// callbackGrace bounds how long slow callbacks delay the other partitions of their request.
	callbackGrace = 10 * time.Millisecond
)

// sender combines the partitions of a topic that have the same leader into requests.
//
//  1. A queue that has records and no request in flight waits in its leader's sender.
//  2. Once one waiting queue is due, all go into one request, as far as they fit.
//  3. That request is sent once. A queue that fails leaves the sender and retries by itself with
//     the same sequence numbers, so sendWithRetry handles the errors of one partition at a time.
//  4. The queue then uses a private sender until a first attempt succeeds, so that an unavailable
//     partition delays the others only once.
//
// A queue is in at most one request, which keeps its records in order. Producer.mu guards all
// fields.
type sender struct {
	topic    *producerTopic
	queues   []*partitionQueue // waiting, oldest first; one goroutine waits in run while there are any
	inFlight int
	wake     chan struct{}
}

func newSender(t *producerTopic) *sender { return &sender{topic: t, wake: make(chan struct{}, 1)} }

// add enlists a queue for the next request. p.mu must be held.
func (s *sender) add(q *partitionQueue) {
	if s.queues = append(s.queues, q); len(s.queues) == 1 {
		s.topic.p.wg.Go(s.run)
	}
}

// signal makes the sender check whether a request is due.
func (s *sender) signal() {
	trySend(s.wake, struct{}{})
}

// bodies holds request buffers of up to maxPooledBody bytes.
var bodies = sync.Pool{New: func() any { return new([]byte) }}

const maxPooledBody = 8 << 20

// run sends one request and completes its queues.
func (s *sender) run() {
	p := s.topic.p
	s.linger()
	p.acquireSlot()
	parts := s.take()
	if len(parts) == 0 {
		p.releaseSlot()
		return
	}
	body := bodies.Get().(*[]byte)
	*body = encodeParts(*body, parts)
	p.firstAttempt(*body, parts)
	p.releaseSlot()

	var written []*part
	for _, pt := range parts {
		if pt.receipts == nil {
			p.wg.Go(pt.retry)
		} else {
			written = append(written, pt)
		}
	}
	// After a failure, the retries and the HTTP transport may still read the buffer.
	if len(written) == len(parts) && cap(*body) <= maxPooledBody {
		bodies.Put(body)
	}
	s.complete(written)
}

// complete runs the callbacks of each written part in its own goroutine, because one may block. It
// releases the queues together, so that they share the next request, except for those whose
// callbacks take longer than callbackGrace.
func (s *sender) complete(written []*part) {
	p := s.topic.p
	finished := make(chan *partitionQueue, len(written))
	for _, pt := range written {
		p.wg.Go(func() {
			defer func() { finished <- pt.queue }()
			defer p.c.callbacks.enter(s.topic)()
			pt.acknowledge()
		})
	}
	var prompt []*partitionQueue
	for grace := time.After(callbackGrace); grace != nil && len(prompt) < len(written); {
		select {
		case q := <-finished:
			prompt = append(prompt, q)
		case <-grace:
			grace = nil
		}
	}
	p.mu.Lock()
	s.inFlight--
	s.signal()
	for _, q := range prompt {
		q.release(false)
	}
	p.mu.Unlock()
	for range len(written) - len(prompt) {
		q := <-finished
		p.mu.Lock()
		q.release(false)
		p.mu.Unlock()
	}
}

// linger waits until a request is due or the producer is aborted.
func (s *sender) linger() {
	p := s.topic.p
	for p.ctx.Err() == nil {
		p.mu.Lock()
		delay := s.delay(time.Now())
		p.mu.Unlock()
		if delay <= 0 {
			return
		}
		select {
		case <-time.After(delay):
		case <-s.wake:
		case <-p.ctx.Done():
		}
	}
}

// delay returns the time until the next request is due. p.mu must be held.
func (s *sender) delay(now time.Time) time.Duration {
	p := s.topic.p
	if p.flushes > 0 || p.closed {
		return 0
	}
	oldest, bytes, wait := now, 0, p.cfg.Linger
	for _, q := range s.queues {
		first := q.open
		if len(q.closed) > 0 {
			first, wait = q.closed[0], 0
		}
		if first != nil && first.created.Before(oldest) {
			oldest = first.created
		}
		bytes += q.waiting
	}
	if s.inFlight >= s.window() && bytes < p.cfg.MaxRequestBytes && len(s.queues) < maxRequestBatches {
		wait = max(wait, min(maxWindowWait, p.cfg.Timeout/4))
	}
	return wait - now.Sub(oldest)
}

// window returns the number of requests in flight at which only full ones are sent. A broker writes
// one group commit while the next fills, so a third request would only wait there. A producer that
// lingers prefers large requests, and a window of one keeps all partitions together.
func (s *sender) window() int {
	if s.topic.p.cfg.Linger > 0 {
		return 1
	}
	return 2
}

// take removes the batches of the next request from the waiting queues, and returns them in
// partition order.
func (s *sender) take() (parts []*part) {
	t, p := s.topic, s.topic.p
	_, info := p.c.leader(t.name, 0)
	p.mu.Lock()
	defer p.mu.Unlock()
	t.update(info)
	n, bytes, batches := 0, 0, 0
	for _, q := range s.queues {
		bytes, batches = bytes+q.waiting, batches+len(q.closed)+1
		if len(parts) > 0 && (bytes+batches*batchHeaderSize > p.cfg.MaxRequestBytes || batches > maxRequestBatches) {
			break
		}
		n++
		if taken := q.take(); len(taken) > 0 {
			parts = append(parts, &part{queue: q, batches: taken})
		}
	}
	if s.queues = slices.Delete(s.queues, 0, n); len(s.queues) > 0 {
		p.wg.Go(s.run)
	}
	if len(parts) > 0 {
		s.inFlight++
	}
	slices.SortFunc(parts, func(a, b *part) int { return cmp.Compare(a.queue.partition, b.queue.partition) })
	return parts
}

func (p *Producer) acquireSlot() { p.slots <- struct{}{} }
func (p *Producer) releaseSlot() { <-p.slots }
