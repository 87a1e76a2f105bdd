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
	// canceled. The default is 30 seconds.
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
// [Job]'s methods and returns its result. If an outage makes Nack, Postpone or DeadLetter fail, Work
// repeats that call. After a failed Ack, it nacks the job.
//
// Delivery is at least once. If a job's lease is lost or the job is canceled with force, its context is
// canceled with the cause [ErrLeaseLost], and another worker may be running it. A job that may have
// crashed a worker runs alone.
//
// Work creates a missing queue when it starts. It retries transient failures, and waits for a missing
// topic or a queue that was deleted later. When ctx is done or a failure is permanent, it stops
// receiving and waits for the running jobs. It then returns that failure, or else nil.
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

	ctx, stop := context.WithCancel(ctx)
	lifetime, end := context.WithCancel(context.WithoutCancel(ctx))
	jobsCtx, interrupt := context.WithCancelCause(lifetime)
	defer context.AfterFunc(c.tasks.ctx, end)()
	source := newJobSource(c, cfg)
	w := &worker{c: c, cfg: cfg, handler: handler, source: source, slots: newJobSlots(source), jobsCtx: jobsCtx}

	var background sync.WaitGroup
	background.Go(func() { w.slots.keepLeases(lifetime) })
	background.Go(func() {
		<-ctx.Done()
		_ = pause(lifetime, cfg.StopTimeout)
		interrupt(errWorkStopped)
	})
	err := w.receiveAll(ctx)
	if err != nil {
		stop()
	}
	w.slots.drain(ctx)
	stop()
	source.requests.Wait()
	end()
	background.Wait()
	return err
}

// A worker is one call of Work. The contexts that its methods take end when it must stop receiving.
type worker struct {
	c         *Client
	cfg       WorkConfig
	handler   func(context.Context, *Job) error
	source    *jobSource
	slots     *jobSlots
	jobsCtx   context.Context // the parent of the handlers' contexts
	started   int
	abandoned abandonedCalls
}

// receiveAll returns nil when ctx ends or MaxJobs have started.
func (w *worker) receiveAll(ctx context.Context) error {
	var retries backoff
	down := outage{log: w.source.log}
	for limit := cmp.Or(w.cfg.MaxJobs, math.MaxInt); w.started < limit; {
		free, acks := w.slots.awaitFree(ctx, w.cfg.Concurrency)
		if free == 0 {
			return nil
		}
		d, err := w.source.receive(ctx, min(free, limit-w.started, maxReceipts), acks)
		w.slots.acked(ctx, acks, d.lostAcks, cmp.Or(err, d.ackErr))
		switch {
		case err != nil && ctx.Err() != nil:
			return nil
		case err != nil && !w.source.tolerates(err):
			w.source.log.Error("the worker is stopping after a permanent failure", "error", err)
			return fmt.Errorf("client: work: %w", err)
		case err != nil:
			w.slots.stopCarrying(ctx)
			down.failed(err)
			_ = retries.wait(ctx, err)
			continue
		case d.suspect:
			w.isolate(ctx, d.jobs)
		case len(d.jobs) > 0:
			w.start(ctx, d.jobs)
		case len(acks) == 0: // a broker that is shutting down does not wait
			_ = pause(ctx, 10*time.Millisecond)
		}
		retries.reset()
		down.reset()
	}
	return nil
}

func (w *worker) start(ctx context.Context, jobs []*Job) {
	if w.handBack(ctx, jobs) {
		return
	}
	w.started += len(jobs)
	for _, job := range jobs {
		jobCtx, cancel := context.WithCancelCause(w.jobsCtx)
		w.slots.add(job, cancel)
		w.slots.tasks.Go(func() {
			err := w.run(jobCtx, job)
			cancel(nil)
			w.slots.finish(ctx, job, err)
		})
	}
}

// handBack returns unstarted jobs to the queue if the worker is stopping, and reports whether it has.
func (w *worker) handBack(ctx context.Context, jobs []*Job) bool {
	if ctx.Err() == nil {
		return false
	}
	_, err := w.source.settle(context.WithoutCancel(ctx), "nack", jobs, settleOptions{Count: new(false)})
	if err != nil {
		w.source.log.Warn("failed to return unstarted jobs; they wait for their leases", "error", err)
	}
	return true
}

// isolate runs a job that may have crashed a worker, with no other job beside it.
func (w *worker) isolate(ctx context.Context, suspect []*Job) {
	w.slots.stopCarrying(ctx)
	var extendAt time.Time
	for !w.slots.isEmpty() || !w.c.suspectTurn.TryLock() {
		if w.handBack(ctx, suspect) {
			return
		}
		if time.Now().After(extendAt) {
			lost, err := w.source.extend(w.jobsCtx, suspect, false)
			if len(lost) > 0 {
				return
			}
			extendAt = w.source.nextExtension(err)
		}
		if pause(w.jobsCtx, workTick) != nil {
			return
		}
	}
	defer w.c.suspectTurn.Unlock()
	if !extendAt.IsZero() {
		lost, err := w.source.extend(w.jobsCtx, suspect, true)
		if err != nil || len(lost) > 0 {
			return
		}
	}
	w.start(ctx, suspect)
	w.slots.drain(ctx)
}

// run returns the result of the job's handler, or of its timeout.
func (w *worker) run(ctx context.Context, job *Job) error {
	var overdue <-chan time.Time
	if limit := w.cfg.JobTimeout; limit > 0 {
		var cancel context.CancelFunc
		cause := &interruption{"the job timed out after " + limit.String(), context.DeadlineExceeded}
		ctx, cancel = context.WithTimeoutCause(ctx, limit, cause)
		defer cancel()
		overdue = time.After(max(limit, limit+timeoutGrace)) // the sum can overflow
	}
	result := startCall(func() error { return w.handler(ctx, job) }, func(err error) {
		job.logger().Error("job panicked", "error", err)
	})

	select {
	case err := <-result:
		return explainInterruption(ctx, err)
	case <-overdue:
	}
	job.logger().Error("a handler ignores its timeout and is still running")
	if !w.abandoned.add(result) {
		_ = job.Nack(context.WithoutCancel(ctx), NackOptions{Reason: context.Cause(ctx).Error()}) // or its lease ends
		<-result
	}
	return context.Cause(ctx)
}
