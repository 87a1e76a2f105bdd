//go:build integration

package queues_test

import (
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestPurgeBehindAnOpenTransaction(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 1)
		f := fixture{c.Broker(0), t}
		f.Create("jobs", 1)
		f.change(core.QueueChange{AddTopics: []string{"jobs"}})
		producer := c.Kafka(kgo.TransactionalID("open"), kgo.DefaultProduceTopic("jobs"))
		f.must(producer.BeginTransaction())
		f.must(producer.ProduceSync(t.Context(), kgo.StringRecord("uncommitted")).FirstErr())
		f.add(0, "a", "b")

		_, err := f.Core.Jobs.Purge(t.Context(), core.Caller{}, core.PurgeRequest{Queue: "q"})
		if err == nil || !strings.Contains(err.Error(), "transaction is open") {
			t.Errorf("while the transaction is open: %v", err)
		}

		aborted := make(chan error)
		time.AfterFunc(time.Second, func() { aborted <- producer.EndTransaction(t.Context(), kgo.TryAbort) })
		counts, err := f.Core.Jobs.Purge(t.Context(), core.Caller{}, core.PurgeRequest{Queue: "q"})
		f.must(<-aborted)
		if err != nil || counts.Purged != 2 {
			t.Errorf("if it ends during the purge: %+v, %v", counts, err)
		}
	})
}
