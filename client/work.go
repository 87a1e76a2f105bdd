package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"runtime/debug"
	"sync"
	"time"
)

// A WorkConfig configures [Client.Work]. Queue and Topic are required.
type WorkConfig struct {
	Queue, Topic string
	// Concurrency is how many jobs run at a time. The default is 1.
	Concurrency int
	// Lease is how long the jobs of a crashed worker wait for another: 1 second to 12 hours, by default
	// 30 seconds. It replaces the queue's setting, and does not limit how long a job may run.
	Lease time.Duration
	// StopTimeout is how long running jobs may continue once Work is stopping. Their contexts are then
	// canceled. The default is 30 seconds.
	StopTimeout time.Duration
	// MaxJobs, if positive, makes Work return after this many deliveries.
	MaxJobs int
}

const (
	maxReceive  = 1000 // records in a response
	receiveWait = 10 * time.Second
)

// Work receives jobs from a queue and calls handler for each, in its own goroutine. It extends a job's
// lease while handler runs. If handler returns nil, the job is acknowledged. If it returns an error or
// panics, the job is nacked with that as the reason. For another outcome, handler calls one of the
// [Job]'s methods and returns its result.
//
// Delivery is at least once. If a job's lease is lost, its context is canceled with the cause
// [ErrLeaseLost], and another worker may be running it.
//
// Work retries transient failures and waits for a missing topic. When ctx is done or a failure is
// permanent, it stops receiving, waits for the running jobs and returns that error. It returns nil only
// after MaxJobs. The cluster must be at feature level 5 or higher.
func (c *Client) Work(ctx context.Context, cfg WorkConfig, handler func(context.Context, *Job) error) error {
	if cfg.Concurrency < 0 || cfg.StopTimeout < 0 || cfg.MaxJobs < 0 || handler == nil {
		return invalid("Work: Concurrency, StopTimeout and MaxJobs must not be negative, and handler must not be nil")
	}
	request := ReceiveRequest{Queue: cfg.Queue, Topic: cfg.Topic, Wait: receiveWait, Lease: cmp.Or(cfg.Lease, 30*time.Second)}
	jobsCtx, interrupt := context.WithCancel(context.WithoutCancel(ctx))
	defer interrupt()
	defer context.AfterFunc(c.tasks.ctx, interrupt)()
	ctx, stop := context.WithCancel(ctx)
	var running, stopping sync.WaitGroup
	stopping.Go(func() {
		<-ctx.Done()
		_ = pause(jobsCtx, cmp.Or(cfg.StopTimeout, 30*time.Second))
		interrupt()
	})
	defer func() {
		running.Wait()
		stop()
		interrupt()
		stopping.Wait()
	}()

	busy := make(chan struct{}, cmp.Or(cfg.Concurrency, 1)) // only this goroutine sends
	for left, retries := cmp.Or(cfg.MaxJobs, math.MaxInt), (backoff{}); left > 0; {
		select {
		case busy <- struct{}{}:
			<-busy
		case <-ctx.Done():
			return ctx.Err()
		}
		request.MaxRecords = min(cap(busy)-len(busy), left, maxReceive)
		jobs, err := c.Receive(ctx, request)
		for _, job := range jobs {
			busy <- struct{}{}
			left--
			running.Go(func() {
				job.run(jobsCtx, request.Lease, handler)
				<-busy
			})
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err == nil && len(jobs) > 0:
			retries.reset()
		case err == nil: // a broker that is shutting down does not wait
			retries.reset()
			_ = retries.wait(ctx, nil)
		case errors.Is(err, ErrClosed), !errors.Is(err, ErrUnavailable) && !isStatus(err, http.StatusNotFound):
			stop()
			return fmt.Errorf("client: work: %w", err)
		default:
			c.log.Info("failed to receive jobs; will retry", "queue", cfg.Queue, "error", err)
			_ = retries.wait(ctx, err)
		}
	}
	return nil
}

// run calls handler, and then settles the job unless handler has.
func (j *Job) run(ctx context.Context, lease time.Duration, handler func(context.Context, *Job) error) {
	ctx, cancel := context.WithCancelCause(ctx)
	log := j.c.log.With("queue", j.queue, "topic", j.Topic, "partition", j.Partition, "offset", j.Offset)
	var extending sync.WaitGroup
	extending.Go(func() {
		for pause(ctx, lease/3) == nil {
			if j.verdict.Load() != nil {
				continue
			}
			switch err := j.Extend(ctx, lease); {
			case err == nil, ctx.Err() != nil, j.verdict.Load() != nil:
			case errors.Is(err, ErrLeaseLost):
				cancel(ErrLeaseLost)
			default:
				log.Warn("failed to extend a lease", "error", err)
			}
		}
	})
	err := func() (err error) {
		defer func() {
			if p := recover(); p != nil {
				err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
				log.Error("job panicked", "error", err)
			}
		}()
		return handler(ctx, j)
	}()
	cancel(nil)
	extending.Wait()

	if result := j.verdict.Load(); result != nil {
		if *result == nil {
			return
		}
		err = cmp.Or(err, *result) // an ack now would drop the outputs of a failed Ack
	}
	if ctx = context.WithoutCancel(ctx); err == nil {
		err = j.Ack(ctx)
	} else {
		err = j.Nack(ctx, NackOptions{Reason: err.Error()})
	}
	if err != nil {
		log.Warn("failed to settle a job; it may run again", "error", err)
	}
}
