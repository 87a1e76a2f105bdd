package client

import (
	"context"
	"fmt"
	"time"
)

// A worker whose receive has stalled asks again on a new connection, but the first request may have
// leased jobs. Their leases would expire, which uses up a delivery. So that request stays open for
// its time limit, and its jobs return to the queue without counting the delivery. The worker has not
// kept slots for them.
const (
	// receiveGrace is the least time that a stopping worker gives a receive to end.
	receiveGrace = receiveWait + 2*time.Second
	// lateReceive is the age at which it cancels one, unless StopTimeout ends earlier.
	lateReceive = 12 * time.Second
)

var errReceiveStalled = &transportError{
	op: "receive", sent: true, err: fmt.Errorf("response is overdue: %w", context.DeadlineExceeded),
}

// receiveOrMoveOn makes a receive request, and returns errReceiveStalled if that continues in the background.
func (s *jobSource) receiveOrMoveOn(ctx context.Context, r ReceiveRequest, o workerOptions) (delivery, error) {
	type outcome struct {
		delivery
		err error
	}
	outcomes := make(chan outcome)
	stalled := make(chan struct{}, 1)
	movedOn := make(chan struct{})
	o.onStall = func() { trySend(stalled, struct{}{}) }
	s.requests.Go(func() {
		lasting, cancel := s.outlastStop(ctx, time.Now())
		defer cancel()
		d, err := s.c.receive(lasting, r, o)
		select {
		case outcomes <- outcome{d, err}:
		case <-movedOn:
			s.giveBack(context.WithoutCancel(ctx), d.jobs)
		}
	})

	select {
	case got := <-outcomes:
		return got.delivery, got.err
	case <-stalled:
		close(movedOn)
		return delivery{}, errReceiveStalled
	}
}

// outlastStop returns the context for a receive. It ends some time after ctx, because a canceled
// receive could strand leased jobs.
func (s *jobSource) outlastStop(ctx context.Context, began time.Time) (context.Context, context.CancelFunc) {
	lasting, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		left := min(lateReceive-time.Since(began), s.cfg.StopTimeout)
		_ = pause(lasting, max(left, receiveGrace))
		cancel()
	})
	return lasting, func() {
		stop()
		cancel()
	}
}
