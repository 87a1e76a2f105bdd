package client

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	maxReceipts     = 1000 // in a request or response
	receiveWait     = time.Second
	announceTimeout = 250 * time.Millisecond // short, because leased jobs are waiting
)

// A jobSource makes the requests with which a worker gets and keeps the jobs of its queue.
type jobSource struct {
	c     *Client
	cfg   WorkConfig
	log   *slog.Logger
	lease atomic.Int64 // the latest one, in nanoseconds

	atMostOnce atomic.Bool // as of the latest jobs

	requests sync.WaitGroup // receives, which may outlast the call that made them

	// Only the receiver uses these.
	reached bool // a broker has responded, so the address is right
	joined  bool // a receive has succeeded, so a missing queue was removed
	removed bool
}

func newJobSource(c *Client, cfg WorkConfig) *jobSource {
	s := &jobSource{c: c, cfg: cfg, log: c.importantLog().With("queue", cfg.Queue)}
	s.setLease(30 * time.Second)
	return s
}

func (s *jobSource) currentLease() time.Duration { return time.Duration(s.lease.Load()) }

// setLease records the queue's lease, or nothing if that is 0.
func (s *jobSource) setLease(d time.Duration) {
	s.lease.Store(int64(cmp.Or(s.cfg.Lease, d, s.currentLease())))
}

// receive makes one attempt. After an error, the acks must be repeated.
func (s *jobSource) receive(ctx context.Context, limit int, acks []*Job) (delivery, error) {
	r := ReceiveRequest{Queue: s.cfg.Queue, Topic: s.cfg.Topic, MaxRecords: limit, Lease: s.cfg.Lease, Decode: s.cfg.Decode}
	if s.joined && len(acks) == 0 {
		r.Wait = receiveWait
	}

	began := time.Now()
	d, err := s.receiveOrMoveOn(ctx, r, workerOptions{mustExist: s.joined, acks: acks})
	_, rejected := errors.AsType[*Error](err)
	fromBroker := rejected && !isFromProxy(err)
	s.reached = s.reached || fromBroker || err == nil
	if err != nil {
		return delivery{}, err
	}

	s.joined = true
	s.removed = false
	s.setLease(d.lease)
	if len(d.jobs) > 0 {
		s.atMostOnce.Store(d.atMostOnce)
	}
	if d.created {
		s.announce(ctx)
	}

	// After a slow transfer, the leases may end before their first extension, or may have ended.
	if len(d.jobs) > 0 && time.Since(began) > s.currentLease()/2 {
		lasting, cancel := s.outlastStop(ctx, began)
		defer cancel()
		lost, _ := s.extend(lasting, d.jobs, modeNormal) // after a failure, the jobs run and keepLeases tries again
		d.jobs = slices.DeleteFunc(d.jobs, func(job *Job) bool { return slices.Contains(lost, job) })
		d.suspect = d.suspect && len(d.jobs) > 0
	}
	return d, nil
}

// tolerates reports whether waiting can help after a failed receive, and if so logs the failure.
func (s *jobSource) tolerates(err error) bool {
	switch {
	case errors.Is(err, ErrClosed):
		return false
	case reasonOf(err) == reasonUnknownQueue:
		if !s.removed {
			s.log.Warn("the queue was deleted or no longer reads the topic; waiting until it is back", "topic", s.cfg.Topic)
		}
		s.removed = true
		return true
	case errors.Is(err, ErrUnavailable), errors.Is(err, ErrUnknownTopic), s.reached && isFromProxy(err):
		s.c.log.Info("failed to receive jobs; will retry", "queue", s.cfg.Queue, "error", err)
		return true
	}
	return false
}

func (s *jobSource) announce(ctx context.Context) {
	var backlog any = "unknown"
	var status struct{ Backlog int64 }
	res, err := s.c.send(ctx, anySeed, &call{method: http.MethodGet, path: queuePath(s.cfg.Queue), timeout: announceTimeout, optional: true})
	if err == nil && decodeQueueResponse(res, &status) == nil {
		backlog = status.Backlog
	}
	s.log.Warn("created the queue", "topic", s.cfg.Topic, "backlog", backlog)
}

func (s *jobSource) extend(ctx context.Context, jobs []*Job, mode leaseMode) (lost []*Job, _ error) {
	o := extension(s.currentLease())
	if mode == modeExempt {
		o.Started = new(false)
	}
	return s.settle(ctx, "extend", jobs, o)
}

// giveBack returns jobs to the queue without using up their deliveries.
func (s *jobSource) giveBack(ctx context.Context, jobs []*Job) {
	if len(jobs) == 0 {
		return
	}
	_, err := s.c.sendRepeatable(ctx, settleCall("nack", jobs, settleOptions{Count: new(false)}))
	if err != nil && !errors.Is(err, ErrLeaseLost) {
		s.log.Warn("failed to return jobs to the queue; they wait for their leases", "error", err)
	}
}

// settle makes one attempt, and returns the jobs whose leases are lost.
func (s *jobSource) settle(ctx context.Context, verb string, jobs []*Job, o settleOptions) (lost []*Job, _ error) {
	res, err := s.c.send(ctx, anySeed, settleCall(verb, jobs, o))
	if errors.Is(err, ErrLeaseLost) {
		return jobs, nil
	}
	if err != nil {
		return nil, err
	}
	receipts, err := decodeLost(res)
	for _, job := range jobs {
		if slices.Contains(receipts, job.Receipt) {
			lost = append(lost, job)
		}
	}
	return lost, err
}
