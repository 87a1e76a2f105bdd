//go:build integration

package queues_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/archive/restore"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/producing/importing"
)

func TestRestoreKeepsCountsOrderAndDueTimes(t *testing.T) {
	t.Parallel()
	store := storetest.NewMemory()
	old := fixture{nodetest.StartWithStore(t, store, "--archive-url", "file://"+t.TempDir(), "--backup-interval", "1h"), t}
	old.Create("jobs", 2)
	old.change(core.QueueChange{Settings: []byte(`{"ordering":"key","maxDeliveries":9}`)})
	old.add(0, "a1", "b1", "a2")
	old.Add("jobs", 1, client.Record{Value: []byte("later"), Headers: []client.Header{{Name: topology.HeaderDelay, Value: []byte("1h")}}})
	old.must(old.settle(core.Settlement{}, old.receive("a1", "b1")[1]))
	waiting := func(f fixture) []topology.QueueEntry {
		entries, err := f.Core.Queues.QueueEntries(t.Context(), core.Caller{}, "q", topology.StateWaiting, 10)
		f.must(err)
		return entries
	}
	before := waiting(old)
	old.Do("POST /v1/backups", "", nil)

	f := restoreFrom(t, store)
	if s := f.status(); s.MaxDeliveries != 9 || s.Backlog != 2 || s.Leased != 0 || s.Delayed != 1 || s.Acked != 1 || s.Lost != 0 {
		t.Errorf("status %+v", s)
	}
	if after := waiting(f); len(before) != 1 || len(after) != 1 || after[0] != before[0] {
		t.Errorf("waiting: %+v before, %+v after", before, after)
	}
	jobs := f.receive("a1")
	if jobs[0].deliveries != 2 {
		t.Errorf("got %+v", jobs)
	}
	f.add(0, "a3")
	for _, next := range []string{"a2", "a3"} {
		f.must(f.settle(core.Settlement{}, jobs...))
		jobs = f.receive(next)
	}
}

func TestRestoredQueueKeepsReplacedJobs(t *testing.T) {
	t.Parallel()
	store := storetest.NewMemory()
	old := fixture{nodetest.StartWithStore(t, store, "--archive-url", "file://"+t.TempDir(), "--backup-interval", "1h"), t}
	old.Create("jobs", 1)
	old.change(core.QueueChange{Settings: []byte(`{"ordering":"latest"}`)})
	old.add(0, "a1", "a2", "b1")
	old.must(old.settle(core.Settlement{}, old.receive("a2", "b1")[1]))
	old.add(0, "a3")
	old.receive()
	old.Do("POST /v1/backups", "", nil)

	f := restoreFrom(t, store)
	f.receive("a3") // the restore has ended the lease of a2
	for state, want := range map[topology.QueueState]int{topology.StateReplaced: 2, topology.StateAcked: 1} {
		page, err := f.Core.Jobs.ListJobs(t.Context(), core.Caller{}, core.JobListRequest{Queue: "q", State: state, Limit: 10})
		if err != nil || len(page.Jobs) != want {
			t.Errorf("the %s jobs are %+v, %v; want %d", state, page.Jobs, err, want)
		}
	}
	if s := f.status(); s.Replaced != 2 || s.Acked != 1 || s.Backlog != 1 {
		t.Errorf("status %+v", s)
	}
}

// restoreFrom starts a broker, and restores the newest cut into it.
func restoreFrom(t *testing.T, store objectstore.Store, flags ...string) fixture {
	f := fixture{nodetest.Start(t, flags...), t}
	api, err := apiclient.New(apiclient.Config{Brokers: f.URL, Timeout: time.Minute})
	f.must(err)
	defer api.Close()
	target, err := restore.Inspect(t.Context(), api)
	f.must(err)
	plan, err := restore.NewPlan(t.Context(), store, restore.Request{Margin: importing.Margin, SkipTiering: true}, target)
	f.must(err)
	f.must((&restore.Run{Plan: plan, Store: store, Client: api, Patience: time.Minute, Warn: func(text string) { t.Error(text) }}).Do(t.Context()))
	return f
}

func TestRestoredQueuePushesOnlyOnceResumed(t *testing.T) {
	t.Parallel()
	// webhook returns the path of a webhooks file, and the number of requests to its receiver.
	webhook := func(status int) (string, *atomic.Int32) {
		requests, dir := new(atomic.Int32), t.TempDir()
		receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			requests.Add(1)
			w.WriteHeader(status)
		}))
		t.Cleanup(receiver.Close)
		for name, text := range map[string]string{
			"secret":     "whsec_dGhlIGZpcnN0IHRlc3Qgc2lnbmluZyBrZXk=",
			"hooks.yaml": fmt.Sprintf("webhooks: [{name: hook, url: %q, secret-file: secret, queues: ['*'], topics: ['*']}]", receiver.URL),
		} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		return filepath.Join(dir, "hooks.yaml"), requests
	}
	store := storetest.NewMemory()
	file, _ := webhook(http.StatusServiceUnavailable)
	old := fixture{nodetest.StartWithStore(t, store, "--archive-url", "file://"+t.TempDir(), "--backup-interval", "1h", "--webhooks-file", file), t}
	old.Create("jobs", 1)
	old.change(core.QueueChange{AddTopics: []string{"jobs"}, Settings: []byte(`{"push":"hook"}`)})
	old.add(0, "a")
	old.Do("POST /v1/backups", "", nil)

	file, requests := webhook(http.StatusOK)
	f := restoreFrom(t, store, "--webhooks-file", file)
	// Another queue shows that the broker has started to push.
	f.add(0, "b")
	f.Do("PUT /v1/queues/other", `{"from":"earliest","topics":["jobs"],"push":"hook"}`, nil)
	nodetest.Await(t, "the other queue's pushes", func() bool {
		var other topology.QueueStatus
		f.Do("GET /v1/queues/other", "", &other)
		return other.Acked == 2
	})
	if s := f.status(); !s.Paused || s.Acked != 0 || requests.Load() != 2 {
		t.Fatalf("%d requests, want only the other queue's 2; status %+v", requests.Load(), s)
	}
	f.change(core.QueueChange{Settings: []byte(`{"paused":false}`)})
	nodetest.Await(t, "the restored queue's pushes", func() bool { return f.status().Acked == 2 })
}
