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
//  1. A lane that has records and no request in flight waits in its leader's sender.
//  2. Once one waiting lane is due, all go into one request, as far as they fit.
//  3. That request is sent once. A lane that fails leaves the sender and retries by itself with the
//     same sequence numbers, so the error handling of lane.store applies to one partition at a time.
//  4. The lane then uses a private sender until a first attempt succeeds, so that an unavailable
//     partition delays the others only once.
//
// A lane is in at most one request, which keeps its records in order. Producer.mu guards all fields.
type sender struct {
	topic    *producerTopic
	lanes    []*lane // waiting, oldest first; one goroutine waits in run while there are any
	inFlight int
	wake     chan struct{}
}

func newSender(t *producerTopic) *sender { return &sender{topic: t, wake: make(chan struct{}, 1)} }

// add queues a lane for the next request. p.mu must be held.
func (s *sender) add(l *lane) {
	if s.lanes = append(s.lanes, l); len(s.lanes) == 1 {
		s.topic.p.wg.Go(s.run)
	}
}

// signal makes the sender check whether a request is due.
func (s *sender) signal() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// bodies holds request buffers of up to maxPooledBody bytes.
var bodies = sync.Pool{New: func() any { return new([]byte) }}

const maxPooledBody = 8 << 20

// run sends one request and completes its lanes.
func (s *sender) run() {
	p := s.topic.p
	s.linger()
	p.takeSlot()
	parts := s.take()
	if len(parts) == 0 {
		p.giveSlot()
		return
	}
	body := bodies.Get().(*[]byte)
	*body = encodeParts(*body, parts)
	p.firstAttempt(*body, parts)
	p.giveSlot()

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
// releases the lanes together, so that they share the next request, except for those whose
// callbacks take longer than callbackGrace.
func (s *sender) complete(written []*part) {
	p := s.topic.p
	finished := make(chan *lane, len(written))
	for _, pt := range written {
		p.wg.Go(func() {
			defer func() { finished <- pt.lane }()
			defer p.c.callers.enter(s.topic)()
			pt.acknowledge()
		})
	}
	var prompt []*lane
	for grace := time.After(callbackGrace); grace != nil && len(prompt) < len(written); {
		select {
		case l := <-finished:
			prompt = append(prompt, l)
		case <-grace:
			grace = nil
		}
	}
	p.mu.Lock()
	s.inFlight--
	s.signal()
	for _, l := range prompt {
		l.release(false)
	}
	p.mu.Unlock()
	for range len(written) - len(prompt) {
		l := <-finished
		p.mu.Lock()
		l.release(false)
		p.mu.Unlock()
	}
}

// linger waits until a request is due or the producer is aborted.
func (s *sender) linger() {
	p := s.topic.p
	for p.life.Err() == nil {
		p.mu.Lock()
		delay := s.delay(time.Now())
		p.mu.Unlock()
		if delay <= 0 {
			return
		}
		select {
		case <-time.After(delay):
		case <-s.wake:
		case <-p.life.Done():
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
	for _, l := range s.lanes {
		first := l.open
		if len(l.queue) > 0 {
			first, wait = l.queue[0], 0
		}
		if first != nil && first.born.Before(oldest) {
			oldest = first.born
		}
		bytes += l.waiting
	}
	if s.inFlight >= s.window() && bytes < p.cfg.MaxRequestBytes && len(s.lanes) < maxRequestBatches {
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

// take removes the batches of the next request from the waiting lanes, and returns them in
// partition order.
func (s *sender) take() (parts []*part) {
	t, p := s.topic, s.topic.p
	_, info := p.c.leader(t.name, 0)
	p.mu.Lock()
	defer p.mu.Unlock()
	t.learn(info)
	n, bytes, batches := 0, 0, 0
	for _, l := range s.lanes {
		bytes, batches = bytes+l.waiting, batches+len(l.queue)+1
		if len(parts) > 0 && (bytes+batches*batchHeader > p.cfg.MaxRequestBytes || batches > maxRequestBatches) {
			break
		}
		n++
		if taken := l.take(); len(taken) > 0 {
			parts = append(parts, &part{lane: l, batches: taken})
		}
	}
	if s.lanes = slices.Delete(s.lanes, 0, n); len(s.lanes) > 0 {
		p.wg.Go(s.run)
	}
	if len(parts) > 0 {
		s.inFlight++
	}
	slices.SortFunc(parts, func(a, b *part) int { return cmp.Compare(a.lane.partition, b.lane.partition) })
	return parts
}

func (p *Producer) takeSlot() { p.slots <- struct{}{} }
func (p *Producer) giveSlot() { <-p.slots }
