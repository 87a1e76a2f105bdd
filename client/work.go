package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"
)

// A WorkConfig configures [Client.Work]. Queue and Topic are required.
type WorkConfig struct {
	Queue string
	// Topic is one topic, or up to eight that are separated by commas, highest priority first. A topic's
	// jobs start only while the earlier topics have none.
	Topic string
	// Concurrency is how many jobs run at a time. The default is 1.
	Concurrency int
	// Lease is how long the jobs of a crashed worker wait for another: 1 second to 12 hours, by default
	// the queue's setting. It does not limit how long a job may run.
	Lease time.Duration
	// StopTimeout is how long running jobs may continue once Work is stopping. Their contexts are then
	// canceled, and those that fail return to the queue without using up a delivery, unless the queue allows
	// only one. The default is 30 seconds.
	StopTimeout time.Duration
	// MaxJobs, if positive, makes Work return after this many deliveries.
	MaxJobs int
	// JobTimeout, if positive, is the deadline of each job's context. If the handler has not returned 6
	// seconds later, the job is nacked, and Work continues without waiting for it.
	JobTimeout time.Duration
	// Decode has the brokers convert keys and values that name a schema to JSON text; see [Record.Decoded].
	Decode bool
}

const workTick = 100 * time.Millisecond

var errWorkStopped = &interruption{"the worker stopped before the job finished", context.Canceled}

// Work receives jobs from a queue and calls handler for each, in its own goroutine. It extends a job's
// lease while handler runs. If handler returns nil, the job is acknowledged. If it returns an error or
// panics, the job is nacked with that as the reason. For another outcome, handler calls one of the
// [Job]'s methods and returns its result. If an outage makes that call fail, Work repeats it, except
// that it nacks the job after a failed Ack.
//
// Delivery is at least once. If a job's lease is lost or the job is canceled with force, its context is
// canceled within two seconds with the cause [ErrLeaseLost], and another worker may be running it. Work
// continues without a handler that ignores this for the length of a lease. While a job that may have
// crashed a worker gets its turn, no other job starts.
//
// Work creates a missing queue when it starts. It retries transient failures, and waits for a missing
// topic or a queue that was deleted later. When ctx is done or a failure is permanent, it stops
// receiving and waits for the running jobs. It then returns that failure, or else nil. From the start
// of a stop, the death of the process costs its jobs nothing. But a queue with one delivery repeats no
// job that has started.
//
// It is a permanent failure if 100 handlers that Work has given up are still running. After a permanent
// failure, Work waits for a handler only until 6 seconds after StopTimeout.
//
// Failed jobs, panics, and a queue that was created or deleted are logged to Config.Logger, or else to
// slog.Default.
func (c *Client) Work(ctx context.Context, cfg WorkConfig, handler func(context.Context, *Job) error) error {
	if cfg.Concurrency < 0 || cfg.StopTimeout < 0 || cfg.JobTimeout < 0 || cfg.MaxJobs < 0 || handler == nil {
		return invalid("Work: Concurrency, MaxJobs and the timeouts must not be negative, and handler must not be nil")
	}
	if err := errors.Join(checkName("Queue", cfg.Queue, 255), checkTopics(cfg.Topic)); err != nil {
		return err
	}
	cfg.Concurrency = cmp.Or(cfg.Concurrency, 1)
	cfg.StopTimeout = cmp.Or(cfg.StopTimeout, defaultStopTimeout)

	ctx, stop := context.WithCancelCause(ctx)
	lifetime, end := context.WithCancel(context.WithoutCancel(ctx))
	jobsCtx, interrupt := context.WithCancelCause(lifetime)
	defer context.AfterFunc(c.tasks.ctx, end)()
	source := newJobSource(c, cfg)
	w := &worker{c: c, cfg: cfg, handler: handler, source: source, slots: newJobSlots(source), jobsCtx: jobsCtx, stop: stop}

	var background sync.WaitGroup
	background.Go(func() { w.slots.keepLeases(lifetime) })
	background.Go(func() {
		<-ctx.Done()
		w.slots.beginStop()
		_ = pause(lifetime, cfg.StopTimeout)
		interrupt(errWorkStopped)
	})
	w.receiveAll(ctx)
	w.slots.drain(ctx)
	stop(nil)
	source.requests.Wait()
	end()
	background.Wait()
	return failureOf(ctx)
}

// A worker is one call of Work. The ctx that its methods take ends when it must stop receiving.
type worker struct {
	c         *Client
	cfg       WorkConfig
	handler   func(context.Context, *Job) error
	source    *jobSource
	slots     *jobSlots
	jobsCtx   context.Context         // the parent of the handlers' contexts
	stop      context.CancelCauseFunc // ends ctx
	started   int
	abandoned abandonedCalls
}

// A workFailure is the cause of a worker's context if the worker has stopped itself.
type workFailure struct{ error }

// fail stops the worker, unless it is stopping already.
func (w *worker) fail(ctx context.Context, err error) {
	if ctx.Err() == nil {
		w.source.log.Error("the worker is stopping after a permanent failure", "error", err)
		w.stop(workFailure{err})
	}
}

// failureOf returns the failure that has stopped the worker, if any.
func failureOf(ctx context.Context) error {
	if failure, ok := context.Cause(ctx).(workFailure); ok {
		return fmt.Errorf("client: work: %w", failure.error)
	}
	return nil
}

// receiveAll returns when ctx ends or MaxJobs have started.
func (w *worker) receiveAll(ctx context.Context) {
	var retries backoff
	down := outage{log: w.source.log}
	for limit := cmp.Or(w.cfg.MaxJobs, math.MaxInt); w.started < limit; {
		free, acks := w.slots.awaitFree(ctx, w.cfg.Concurrency)
		if free == 0 {
			return
		}
		d, err := w.source.receive(ctx, min(free, limit-w.started, maxReceipts), acks)
		w.slots.acked(ctx, acks, d.lostAcks, cmp.Or(err, d.ackErr))
		switch {
		case err != nil && ctx.Err() != nil:
			return
		case err != nil && !w.source.tolerates(err):
			w.fail(ctx, err)
			return
		case err != nil:
			w.slots.stopCarrying(ctx)
			down.failed(err)
			_ = retries.wait(ctx, err)
			continue
		case len(d.jobs) > 0 && !w.takesJobs(ctx):
			w.slots.giveBack(ctx, d.jobs...)
		case d.suspect:
			w.isolate(ctx, d.jobs[0], cmp.Or(d.turn, 2*w.source.currentLease()))
		case len(d.jobs) > 0:
			for _, job := range d.jobs {
				w.start(ctx, job)
			}
		case len(acks) == 0: // a broker that is shutting down does not wait
			_ = pause(ctx, 10*time.Millisecond)
		}
		retries.reset()
		down.reset()
	}
}

// takesJobs reports whether the worker is neither stopping nor backing off.
func (w *worker) takesJobs(ctx context.Context) bool {
	return ctx.Err() == nil && w.slots.backOffLeft() <= 0
}

// start runs a job in the background, and reports its result.
func (w *worker) start(ctx context.Context, job *Job) {
	w.started++
	jobCtx, cancel := context.WithCancelCause(w.jobsCtx)
	w.slots.add(job, cancel)
	w.slots.tasks.Go(func() {
		abandoned, err := w.run(ctx, jobCtx, job)
		cancel(nil)
		lost := errors.Is(context.Cause(jobCtx), ErrLeaseLost)
		switch {
		case lost && abandoned: // a report would let the key's next job start beside the handler
			w.slots.release(job)
		case lost:
			job.logger().Info("a running job was canceled or lost its lease")
			w.slots.giveBack(ctx, job) // frees the key of a canceled job
		default:
			w.slots.finish(ctx, job, err)
		}
	})
}

// run returns the result of the job's handler, or the interruption that the handler has ignored.
func (w *worker) run(ctx, jobCtx context.Context, job *Job) (abandoned bool, _ error) {
	var overdue <-chan time.Time
	if limit := w.cfg.JobTimeout; limit > 0 {
		var cancel context.CancelFunc
		cause := &interruption{"the job timed out after " + limit.String(), context.DeadlineExceeded}
		jobCtx, cancel = context.WithTimeoutCause(jobCtx, limit, cause)
		defer cancel()
		overdue = time.After(max(limit, limit+timeoutGrace)) // the sum can overflow
	}
	result := startCall(func() error { return w.handler(jobCtx, job) }, func(err error) {
		job.logger().Error("job panicked", "error", err)
	})
	select {
	case err := <-result:
		return false, explainInterruption(jobCtx, err)
	case <-jobCtx.Done():
	}

	cause := context.Cause(jobCtx)
	var ignored <-chan time.Time
	switch {
	case errors.Is(cause, ErrLeaseLost):
		ignored = time.After(w.source.currentLease())
	case failureOf(ctx) != nil: // no supervisor will kill the process, so Work must return
		ignored = time.After(timeoutGrace)
	}
	select {
	case err := <-result:
		return false, explainInterruption(jobCtx, err)
	case <-overdue:
	case <-ignored:
	}

	job.logger().Error("a handler ignores the end of its context and is still running", "cause", cause)
	if err := w.abandoned.add(result); err != nil {
		w.fail(ctx, err)
	}
	return true, cause
}
