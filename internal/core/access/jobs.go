package access

import (
	"context"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// jobs wraps core.Jobs. Whoever may receive a job may also see it, cancel it and retry it, since a worker
// could ack or nack it too. A user who may describe a queue and read a topic may only see its jobs.
type jobs struct {
	g      *Guard
	next   core.Jobs
	queues core.Queues
}

func (w jobs) authorizeView(c core.Caller, queue string, topics ...string) error {
	isWorker := w.g.Permits(c, core.OpRead, core.ResourceGroup, queue) // even if describe is denied
	if !isWorker {
		err := w.g.Authorize(c, core.OpDescribe, core.ResourceGroup, queue)
		if err != nil {
			return err
		}
	}
	return w.g.authorizeRead(c, topics...)
}

func (w jobs) Job(ctx context.Context, c core.Caller, r core.JobRequest) (topology.Job, error) {
	if err := w.authorizeView(c, r.Queue, r.ID.Topic); err != nil {
		return topology.Job{}, err
	}
	charge, err := w.meter(c)
	if err != nil {
		return topology.Job{}, err
	}
	job, err := w.next.Job(ctx, c, r)
	if r.Wait > 0 { // the caller may have lost its permission meanwhile
		if err := w.authorizeView(c, r.Queue, r.ID.Topic); err != nil {
			return topology.Job{}, err
		}
	}
	charge(job)
	return job, err
}

// ListJobs leaves out the topics that the caller may not read, unless the request names them.
func (w jobs) ListJobs(ctx context.Context, c core.Caller, r core.JobListRequest) (topology.JobPage, error) {
	if err := w.authorizeView(c, r.Queue, r.Topics...); err != nil {
		return topology.JobPage{}, err
	}
	if r.Topics == nil {
		topics, err := w.topicsOf(ctx, c, r.Queue)
		if err != nil {
			return topology.JobPage{}, err
		}
		isUnreadable := func(topic string) bool { return !w.g.Permits(c, core.OpRead, core.ResourceTopic, topic) }
		r.Topics = slices.DeleteFunc(slices.Clone(topics), isUnreadable)
		if len(r.Topics) == 0 { // an empty list would claim that there are no jobs
			if err := w.g.authorizeSources(c, r.Queue, topics); err != nil {
				return topology.JobPage{}, err
			}
		}
	}
	charge, err := w.meter(c)
	if err != nil {
		return topology.JobPage{}, err
	}
	page, err := w.next.ListJobs(ctx, c, r)
	charge(page.Jobs...)
	return page, err
}

// topicsOf never returns nil, which would select the topics that the queue gains after the check too.
func (w jobs) topicsOf(ctx context.Context, c core.Caller, queue string) ([]string, error) {
	q, err := w.queues.FindQueue(ctx, c, queue)
	return append([]string{}, q.Topics...), err
}

// meter admits a read under the caller's fetch quota, and returns the function that charges its records.
func (w jobs) meter(c core.Caller) (charge func(...topology.Job), _ error) {
	respond, err := meterFetch(w.g, c, new(core.FetchLimits), func(bytes *int) (int, error) { return *bytes, nil })
	return func(list ...topology.Job) {
		bytes := 0
		for i := range list {
			bytes += len(list[i].Record)
		}
		_, _ = respond(&bytes) // it only counts
	}, err
}

func (w jobs) CancelJob(ctx context.Context, c core.Caller, queue string, id topology.JobID, force bool) (topology.Job, error) {
	if err := w.g.authorizeConsume(c, queue, id.Topic); err != nil {
		return topology.Job{}, err
	}
	job, err := w.next.CancelJob(ctx, c, queue, id, force)
	w.g.audit.changed(c, "cancel-job", queue, map[string]any{"id": id.String(), "force": force}, err)
	return job, err
}

func (w jobs) RetryJob(ctx context.Context, c core.Caller, queue string, id topology.JobID, o core.RetryOptions) (topology.Job, error) {
	if err := w.g.authorizeConsume(c, queue, id.Topic); err != nil {
		return topology.Job{}, err
	}
	job, err := w.next.RetryJob(ctx, c, queue, id, o)
	w.g.audit.changed(c, "retry-job", queue, map[string]any{"id": id.String(), "delay": o.Delay.String()}, err)
	return job, err
}

// Purge needs what a seek does: read on the queue, and on each topic that it affects.
func (w jobs) Purge(ctx context.Context, c core.Caller, r core.PurgeRequest) (topology.Purge, error) {
	err := w.g.authorizeConsume(c, r.Queue, r.Topics...)
	if err == nil && r.Topics == nil {
		r.Topics, err = w.topicsOf(ctx, c, r.Queue)
		if err == nil {
			err = w.g.authorizeSources(c, r.Queue, r.Topics)
		}
	}
	if err != nil {
		return topology.Purge{}, err
	}
	counts, err := w.next.Purge(ctx, c, r)
	if !r.DryRun {
		w.g.audit.changed(c, "purge-queue", r.Queue, r, err)
	}
	return counts, err
}

func (w jobs) Workers(ctx context.Context, c core.Caller, queue string) ([]topology.Worker, error) {
	if err := w.g.Authorize(c, core.OpDescribe, core.ResourceGroup, queue); err != nil {
		return nil, err
	}
	return w.next.Workers(ctx, c, queue)
}

// Activity counts only the topics that the caller may describe, as a queue's status does.
func (w jobs) Activity(ctx context.Context, c core.Caller, queue string, topics []string) (topology.QueueActivity, error) {
	gr, err := w.g.require(c, core.OpDescribe, core.ResourceGroup, queue)
	if err == nil && topics == nil {
		topics, err = w.topicsOf(ctx, c, queue)
	}
	if err != nil {
		return topology.QueueActivity{}, err
	}
	visible, err := w.g.visibleTopics(c, gr, queue, topics)
	if err != nil {
		return topology.QueueActivity{}, err
	}
	return w.next.Activity(ctx, c, queue, visible)
}
