package client

import (
	"context"
	"time"
)

// A JobVerdict is the way in which a job was settled.
type JobVerdict string

// The verdicts correspond to the methods of [Job].
const (
	JobAcked     JobVerdict = "acked"
	JobNacked    JobVerdict = "nacked"
	JobPostponed JobVerdict = "postponed"
	JobBackedOff JobVerdict = "backed-off"
	JobDead      JobVerdict = "dead"
)

// A JobResult is what [Client.Work] would report to the broker.
type JobResult struct {
	Verdict JobVerdict
	Outputs []Record // of Job.Ack
	Delay   time.Duration
	Reason  string
}

// TryHandler calls a handler for [Client.Work] with a job for r, and returns the job's result. It is for
// unit tests, and uses no broker. r.Deliveries defaults to 1.
func TryHandler(ctx context.Context, r Record, handler func(context.Context, *Job) error) JobResult {
	r.Deliveries = max(r.Deliveries, 1)
	job := &Job{Record: r, trial: make(chan JobResult, 1)}
	if err := handler(ctx, job); err != nil {
		trySend(job.trial, JobResult{Verdict: JobNacked, Reason: err.Error()})
	} else {
		trySend(job.trial, JobResult{Verdict: JobAcked})
	}
	return <-job.trial // the first result counts
}
