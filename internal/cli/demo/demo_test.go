//go:build integration

package demo_test

import (
	"slices"
	"sync"
	"testing"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/demo"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestOneGroupProgressesAndOneStalls(t *testing.T) {
	b := nodetest.Start(t)
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() {
		if err := demo.Run(t.Context(), b.URL, apiclient.Credentials{}); t.Context().Err() == nil {
			t.Error(err)
		}
	})
	nodetest.Await(t, "cashier's dead-letter topic", func() bool {
		var list struct{ Topics []topology.Topic }
		b.Do("GET /v1/topics", "", &list)
		return slices.ContainsFunc(list.Topics, func(t topology.Topic) bool { return t.Name == "dlq.cashier" })
	})
	committed := func(p topology.GroupPartition) bool { return p.Committed != nil && *p.Committed > 0 }
	nodetest.Await(t, "a commit by cashier", func() bool { return slices.ContainsFunc(b.Group("cashier").Partitions, committed) })
	nodetest.Await(t, "retries in receipts, and an ack and a dead letter in shipping", func() bool {
		var list struct{ Queues []topology.QueueStatus }
		b.Do("GET /v1/queues", "", &list)
		return len(list.Queues) == 3 && list.Queues[1].Retrying > 0 && list.Queues[2].Acked > 0 && list.Queues[2].Dead > 0
	})
	nodetest.Await(t, "scheduled, retrying and dead jobs in mailer", func() bool {
		var q topology.QueueStatus
		b.Do("GET /v1/queues/mailer", "", &q)
		return q.Retrying > 0 && q.Delayed > q.Retrying && q.Dead >= 2
	})
	var mailer struct{ Workers []topology.Worker }
	b.Do("GET /v1/queues/mailer/workers", "", &mailer)
	if len(mailer.Workers) != 2 || mailer.Workers[0].Name != "mailer-1" {
		t.Errorf("workers = %+v, want mailer-1 and mailer-2", mailer.Workers)
	}
	var schedules topology.ScheduleList
	b.Do("GET /v1/schedules", "", &schedules)
	if len(schedules.Schedules) != 2 {
		t.Errorf("schedules = %+v, want two", schedules)
	}
	var subjects []string
	if b.Do("GET /registry/subjects", "", &subjects); !slices.Equal(subjects, []string{"shop-order"}) {
		t.Errorf("subjects = %q, want shop-order", subjects)
	}
	if g := b.Group("analytics"); len(g.Members) != 1 || slices.ContainsFunc(g.Partitions, committed) {
		t.Errorf("analytics should have a member and no progress: %+v", g)
	}
}
