package console

import (
	"context"
	"html"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// scriptedQueue has one job that waits for a retry. It stands in for failures that a real
// cluster has only by chance. Its other methods panic.
type scriptedQueue struct {
	core.Queues
	core.Jobs
	core.DeadLetters
	cancelErrors []error // by offset
	isLate       bool    // requests have too little time for a second call
}

var retryingEntry = topology.QueueEntry{Topic: "t", State: topology.StateWaiting, Deliveries: 1, Reason: "disk 7 is full"}

func (scriptedQueue) FindQueue(_ context.Context, _ core.Caller, name string) (topology.Queue, error) {
	return topology.Queue{Name: name, Topics: []string{"t"}}, nil
}

func (scriptedQueue) DescribeQueue(context.Context, core.Caller, string) (topology.QueueStatus, error) {
	return topology.QueueStatus{}, topology.ErrUnavailable
}

func (scriptedQueue) Job(context.Context, core.Caller, core.JobRequest) (topology.Job, error) {
	return topology.Job{QueueEntry: retryingEntry}, nil
}

func (scriptedQueue) ListJobs(context.Context, core.Caller, core.JobListRequest) (topology.JobPage, error) {
	return topology.JobPage{}, topology.ErrUnavailable
}

func (q scriptedQueue) CancelJob(_ context.Context, _ core.Caller, _ string, id topology.JobID, _ bool) (topology.Job, error) {
	return topology.Job{}, q.cancelErrors[id.Offset]
}

func (scriptedQueue) ListDeadLetters(context.Context, core.Caller, core.DeadLetterQuery, int) (core.DeadLetterPage, error) {
	return core.DeadLetterPage{}, topology.ErrUnavailable
}

func (q scriptedQueue) ResolveDeadLetters(_ context.Context, _ core.Caller, a core.DeadLetterAction) (core.DeadLetterResult, error) {
	if q.isLate {
		time.Sleep(requestTimeout / 2)
	}
	if a.After == "first" {
		return core.DeadLetterResult{Matched: 7, Retried: 7, Next: "second"}, nil
	}
	return core.DeadLetterResult{}, topology.ErrOutcomeUnknown
}

// check requests a page, or posts a form to it, and checks the status and the texts of the response.
func (q scriptedQueue) check(t *testing.T, path, form string, status int, texts ...string) {
	t.Helper()
	cfg := Config{Broker: &core.Broker{Queues: q, Jobs: q, DeadLetters: q}}
	req := httptest.NewRequest(http.MethodGet, path+"?queue=q", nil)
	if form != "" {
		req = httptest.NewRequest(http.MethodPost, path+"?queue=q", strings.NewReader(form))
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	w := httptest.NewRecorder()
	Mount(cfg, nil).ServeHTTP(w, req)
	page := html.UnescapeString(w.Body.String())
	for _, text := range texts {
		if w.Code != status || !strings.Contains(page, text) {
			t.Errorf("%s: got %d, want %d with %q in:\n%s", path, w.Code, status, text, page)
		}
	}
}

// confirmedRetry comes from the review of a scriptedQueue's letters.
var confirmedRetry = "do=retry-all&reviewed=first&confirmed=" + digest(topology.Queue{}.ID)

func TestBulkActionsKeepTheirOutcomesApart(t *testing.T) {
	q := scriptedQueue{cancelErrors: []error{nil, topology.ErrOutcomeUnknown, topology.ErrBusy, core.ErrJobRunning}}
	form := "do=cancel&reviewed={}&confirmed=" + digest(topology.Queue{}.ID) + "&selected=t:0:0&selected=t:0:1&selected=t:0:2&selected=t:0:3"
	q.check(t, "/ui/queue/jobs", form, http.StatusGatewayTimeout,
		"Canceled 1 job.", "t:0:1 may or may not have been changed", "t:0:2 was not changed", "t:0:3 is left as it is")
	q.check(t, "/ui/queue/dead-letters", confirmedRetry, http.StatusGatewayTimeout,
		"Retried 7 jobs.", "further letters may or may not have been changed")
}

func TestLetterActionContinuesWhenTimeIsShort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		scriptedQueue{isLate: true}.check(t, "/ui/queue/dead-letters", confirmedRetry, http.StatusOK,
			"Retried 7 jobs.", "More dead letters remain.", `name="reviewed" value="second"`)
	})
}
