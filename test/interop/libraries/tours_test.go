//go:build cluster

package libraries

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// wantTour is what each library's tour prints. A tour makes the same calls in every language, on the
// topic and queue $QUEUE, through a tourProxy.
const wantTour = `same id for a repeated key: true
same id in the worker: true
get: leased, delivery 1, bäcker 1%, job 0
workers: bäcker 1% has 1
cancel a running job: job-running
cancel a finished job: job-finished
get a missing job: unknown-job
cancel: canceled
retry in an hour: waiting
retry at a past time: ready
retry with a lost response: outcome unknown
list: waiting job 1, ready job 2, ready job 3
list acked: 1
counts: paused true, backlog 2, delayed 1, acked 1, canceled 1
dry purge: 1 purged, 2 retrying
purge: 3 purged, 0 scheduled
dead letters: job 4 boom 4, job 5 boom 5, job 6 corrupt
groups: 12 boom *, 1 corrupt
discard one: 11 matched, 1 discarded
retry a group: 12 matched, 12 retried
retry that fails midway: outcome unknown
dead letters left: 0
schedule: every 172800 s, key k, header v, paused false, next run true
schedule: 0 3 * * * Europe/Berlin, paused true, next run false
schedules: 2, with their values: true
get a deleted schedule: unknown-schedule
scheduled value is the produced one: true
`

func (p *project) testTours(t *testing.T) {
	self, err := os.Executable()
	check(t, err)
	b := harness.Start(t, harness.Options{})
	for name, program := range map[string][]string{
		"python":     {"python3", "tour.py"},
		"asyncio":    {"ASYNC=1", "python3", "tour.py"},
		"typescript": {"node", "tour.js"},
		"go":         {goTourEnv + "=1", self},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b.CreateTopic(t, name, 1, "")
			proxy := &tourProxy{broker: proxyTo(b)}
			server := httptest.NewServer(proxy)
			defer server.Close()

			got := p.run(t, append([]string{"SKEIN_URL=" + server.URL, "QUEUE=" + name}, program...)...)
			if got != wantTour {
				t.Errorf("the tour printed:\n%s\nwant:\n%s", got, wantTour)
			}
			if n := proxy.lostRetries.Load(); n != 1 {
				t.Errorf("the retry whose response was lost was sent %d times", n)
			}
			var settings struct {
				MaxPerKey int
				MaxRate   string
			}
			b.MustJSON(t, &settings, "GET", harness.AdminPort, "/v1/queues/"+name, "")
			if settings.MaxPerKey != 2 || !strings.HasPrefix(settings.MaxRate, "1000/") {
				t.Errorf("the declared settings are %+v", settings)
			}
		})
	}
}

// firstPages are made-up responses that precede the broker's, by the end of their path.
var firstPages = map[string]string{
	"/jobs":                 `"jobs":[]`,
	"/schedules":            `"schedules":[]`,
	"/dead-letters":         `"letters":[]`,
	"/dead-letters/errors":  `"errors":[{"error":"boom *","count":10,"firstAt":"2020-01-01T00:00:00Z","lastAt":"2020-01-01T00:00:00.123456789Z"}]`,
	"/dead-letters/retry":   `"matched":10,"retried":10,"produced":0,"finished":0,"discarded":0,"skipped":0`,
	"/dead-letters/discard": `"matched":10,"retried":0,"produced":0,"finished":0,"discarded":0,"skipped":10`,
}

// A tourProxy makes every list and bulk action take several requests. It loses the responses to the
// retries of job 2, and to the first deletion.
type tourProxy struct {
	broker                 http.Handler
	lostRetries, deletions atomic.Int32
}

func (p *tourProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	const cursor = "made up"
	query := r.URL.Query()
	for suffix, members := range firstPages {
		if !strings.HasSuffix(r.URL.Path, suffix) {
			continue
		}
		if !query.Has("after") {
			fmt.Fprintf(w, `{%s,"next":%q}`, members, cursor)
			return
		}
		if query.Get("after") == cursor {
			query.Del("after")
		}
		if strings.HasSuffix(members, "[]") {
			query.Set("limit", "1")
		}
		r.URL.RawQuery = query.Encode()
	}

	lose := false
	switch {
	case r.Method == http.MethodDelete:
		lose = p.deletions.Add(1) == 1
	case path.Base(r.URL.Path) == "retry" && strings.Contains(r.URL.Path, ":0:2:"):
		p.lostRetries.Add(1)
		lose = true
	}
	if lose {
		p.broker.ServeHTTP(httptest.NewRecorder(), r)
		panic(http.ErrAbortHandler)
	}
	p.broker.ServeHTTP(w, r)
}
