package queuehttp

import (
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

const defaultListedJobs = 100

func (a *API) getJob(w http.ResponseWriter, r *http.Request) error {
	id, options, err := readJobRequest(w, r, "wait", "raw", "decode")
	if err != nil {
		return err
	}
	req := core.JobRequest{Queue: r.PathValue("queue"), ID: id, Encoding: codec.RecordJSON}
	limits, err := a.Reads.ParseRead(options, &req.Encoding)
	if err != nil {
		return err
	}
	if limits.Wait > 0 {
		return a.awaitJob(w, r, req, limits.Wait)
	}
	job, err := a.Jobs.Job(r.Context(), httpd.CallerOf(r), req)
	return respondWithJob(w, job, err)
}

// awaitJob holds no memory for its response while it waits. A large record therefore needs another read.
func (a *API) awaitJob(w http.ResponseWriter, r *http.Request, req core.JobRequest, wait time.Duration) error {
	httpd.ReleaseResponse(w)
	waiting := req
	waiting.Wait = wait
	job, err := a.Jobs.Job(r.Context(), httpd.CallerOf(r), waiting)
	if err != nil || job.Record != nil {
		return respondWithJob(w, job, err)
	}

	if err := httpd.AdmitResponse(w, r); err != nil {
		return err
	}
	job, err = a.Jobs.Job(r.Context(), httpd.CallerOf(r), req)
	return respondWithJob(w, job, err)
}

func (a *API) cancelJob(w http.ResponseWriter, r *http.Request) error {
	id, options, err := readJobRequest(w, r, "force")
	if err != nil {
		return err
	}
	force := flagOf(options, "force", false)
	job, err := a.Jobs.CancelJob(r.Context(), httpd.CallerOf(r), r.PathValue("queue"), id, force)
	return respondWithJob(w, job, err)
}

func (a *API) retryJob(w http.ResponseWriter, r *http.Request) error {
	id, options, err := readJobRequest(w, r, "delay", "deliverAt")
	if err != nil {
		return err
	}
	delay, err := parseRetryDelay(options)
	if err != nil {
		return err
	}
	job, err := a.Jobs.RetryJob(r.Context(), httpd.CallerOf(r), r.PathValue("queue"), id, core.RetryOptions{Delay: delay})
	return respondWithJob(w, job, err)
}

func readJobRequest(w http.ResponseWriter, r *http.Request, names ...string) (topology.JobID, url.Values, error) {
	id, err := topology.ParseJobIDIn(r.PathValue("queue"), r.PathValue("id"))
	if err != nil {
		return id, nil, err
	}
	options, err := readOptions(w, r, names...)
	return id, options, err
}

// parseRetryDelay takes the same values as a produce request.
func parseRetryDelay(options url.Values) (time.Duration, error) {
	delay := durationOf(options, "delay")
	switch {
	case delay != nil && options.Has("deliverAt"):
		return 0, core.Invalid("deliverAt: send either delay or deliverAt")
	case delay != nil:
		return *delay, nil
	case !options.Has("deliverAt"):
		return 0, nil
	}
	text := options.Get("deliverAt")
	at, err := units.ParseTime(text, time.UTC)
	if err != nil {
		return 0, core.Invalid("deliverAt: %w", err)
	}
	if warning := units.TimeWarning(text); warning != "" { // a time in seconds would be due at once
		return 0, core.Invalid("deliverAt: %s", warning)
	}
	return max(0, time.Until(at)), nil
}

// respondWithJob adds a reason to the errors that concern the job. A conflict also reports its state.
func respondWithJob(w http.ResponseWriter, job topology.Job, err error) error {
	conflict := func(reason string) error {
		w.Header().Set(httpd.ReasonHeader, reason)
		httpd.RefuseWith(w, http.StatusConflict, err.Error(), map[string]any{"job": job})
		return nil
	}
	switch {
	case errors.Is(err, core.ErrJobRunning):
		return conflict("job-running")
	case errors.Is(err, core.ErrJobFinished):
		return conflict("job-finished")
	case errors.Is(err, core.ErrUnknownJob):
		w.Header().Set(httpd.ReasonHeader, "unknown-job")
	}
	return httpd.Respond(w, job, err)
}

func (a *API) listJobs(w http.ResponseWriter, r *http.Request) error {
	options, err := readOptions(w, r, "state", "topic", "after", "limit", "records", "raw", "decode")
	if err != nil {
		return err
	}
	req := core.JobListRequest{Queue: r.PathValue("queue"), Topics: options["topic"], After: options.Get("after"), Limit: defaultListedJobs}
	req.State, err = topology.ParseJobState(options.Get("state"))
	if err != nil {
		return err
	}
	if options.Has("limit") {
		req.Limit, err = strconv.Atoi(options.Get("limit"))
		if err != nil {
			return core.Invalid("limit %.40q: must be between 1 and %d", options.Get("limit"), core.MaxListedJobs)
		}
	}
	encoding := codec.RecordJSON
	if _, err := a.Reads.ParseRead(options, &encoding); err != nil {
		return err
	}
	if flagOf(options, "records", false) {
		req.Encoding = &encoding
	}
	page, err := a.Jobs.ListJobs(r.Context(), httpd.CallerOf(r), req)
	return httpd.Respond(w, page, err)
}

func (a *API) purge(w http.ResponseWriter, r *http.Request) error {
	options, err := readOptions(w, r, "topic", "scheduled", "retrying", "dryRun", "snapshot")
	if err != nil {
		return err
	}
	if topics, given := options[topicOption]; given && len(topics) == 0 { // it would select every topic
		return core.Invalid("topics: must not be empty; omit it to purge all topics")
	}
	req := core.PurgeRequest{Queue: r.PathValue("queue"), Topics: options["topic"], Snapshot: options.Get("snapshot")}
	req.Scheduled = flagOf(options, "scheduled", false)
	req.Retrying = flagOf(options, "retrying", false)
	req.DryRun = flagOf(options, "dryRun", false)
	counts, err := a.Jobs.Purge(r.Context(), httpd.CallerOf(r), req)
	return httpd.Respond(w, counts, err)
}

func (a *API) workers(w http.ResponseWriter, r *http.Request) error {
	list, err := a.Jobs.Workers(r.Context(), httpd.CallerOf(r), r.PathValue("queue"))
	return httpd.Respond(w, map[string]any{"workers": httpd.OrEmpty(list)}, err)
}

func (a *API) activity(w http.ResponseWriter, r *http.Request) error {
	activity, err := a.Jobs.Activity(r.Context(), httpd.CallerOf(r), r.PathValue("queue"), nil)
	return httpd.Respond(w, activity, err)
}
