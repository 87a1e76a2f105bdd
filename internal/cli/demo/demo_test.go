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
	nodetest.Await(t, "billing's dead-letter topic", func() bool {
		var list struct{ Topics []topology.Topic }
		b.Do("GET /v1/topics", "", &list)
		return slices.ContainsFunc(list.Topics, func(t topology.Topic) bool { return t.Name == "dlq.billing" })
	})
	committed := func(p topology.GroupPartition) bool { return p.Committed != nil && *p.Committed > 0 }
	nodetest.Await(t, "a commit by billing", func() bool { return slices.ContainsFunc(b.Group("billing").Partitions, committed) })
	nodetest.Await(t, "retries in receipts, and an ack and a dead letter in shipping", func() bool {
		var list struct{ Queues []topology.QueueStatus }
		b.Do("GET /v1/queues", "", &list)
		return len(list.Queues) == 2 && list.Queues[0].Retrying > 0 && list.Queues[1].Acked > 0 && list.Queues[1].Dead > 0
	})
	var subjects []string
	if b.Do("GET /registry/subjects", "", &subjects); !slices.Equal(subjects, []string{"order"}) {
		t.Errorf("subjects = %q, want order", subjects)
	}
	if g := b.Group("analytics"); len(g.Members) != 1 || slices.ContainsFunc(g.Partitions, committed) {
		t.Errorf("analytics should have a member and no progress: %+v", g)
	}
}
