package queues_test

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/archive/restore"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/producing/importing"
	"github.com/skeinmq/skein/internal/transport/apiclient"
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

	f := fixture{nodetest.Start(t), t}
	api, err := apiclient.New(apiclient.Config{Brokers: f.URL, Timeout: time.Minute})
	f.must(err)
	defer api.Close()
	target, err := restore.Inspect(t.Context(), api)
	f.must(err)
	plan, err := restore.NewPlan(t.Context(), store, restore.Request{Margin: importing.Margin, SkipTiering: true}, target)
	f.must(err)
	f.must((&restore.Run{Plan: plan, Store: store, Client: api, Patience: time.Minute, Warn: func(text string) { t.Error(text) }}).Do(t.Context()))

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
