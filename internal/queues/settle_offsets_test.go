//go:build integration

package queues_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/queues"
	"github.com/skeinmq/skein/internal/replication/statelog"
)

type countingAppender struct {
	statelog.Appender
	appends atomic.Int64
}

func (a *countingAppender) AppendIn(ctx context.Context, generation topology.Version, log topology.LogID, start token.Token, records []recordbatch.Record) (topology.Offset, error) {
	a.appends.Add(1)
	time.Sleep(time.Millisecond)
	return a.Appender.AppendIn(ctx, generation, log, start, records)
}

func TestShareAckAndNextLeaseTakeOneAppend(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		const partitions, jobs = 4, 400
		c := nodetest.StartCluster(t, 1)
		f := fixture{c.Broker(0), t}
		f.Create("jobs", partitions)
		counter := new(countingAppender)
		synctest.Wait() // the service is idle
		f.Core.Queues.(*queues.Service).WrapAppender(func(a statelog.Appender) statelog.Appender {
			counter.Appender = a
			return counter
		})
		f.change(core.QueueChange{AddTopics: []string{"jobs"}, Settings: []byte(`{"maxLeased":1}`)})
		topic, err := f.Core.Fetcher.FindTopic(t.Context(), core.Caller{}, "jobs")
		f.must(err)
		var wanted []core.PartitionLease
		for p := range partitions {
			f.add(p, slices.Repeat([]string{"job"}, jobs/partitions)...)
			wanted = append(wanted, core.PartitionLease{TopicID: topic.ID, Partition: topology.Partition(p)})
		}

		counter.appends.Store(0)
		var acks []core.PartitionSettlement
		served := map[topology.Partition]bool{}
		for i := range jobs + 1 {
			r := &core.LeaseRequest{Queue: "q", Holder: core.LeaseHolder{ID: 1, Session: true}, Partitions: slices.Clone(wanted), Settlements: acks}
			r.MaxRecords = 1
			release, err := f.Core.QueueLeases.Lease(t.Context(), core.Caller{}, r)
			f.must(err)
			for _, ack := range acks {
				f.must(ack.Err)
			}
			acks = nil
			for _, p := range r.Partitions {
				for _, run := range p.Runs {
					served[p.Partition] = true
					acks = append(acks, core.PartitionSettlement{TopicID: topic.ID, Partition: p.Partition, Runs: []core.SettledRun{{From: run.From, To: run.To}}})
				}
			}
			release()
			if i == jobs/2 && len(served) < partitions {
				t.Errorf("only the partitions %v have had a turn", served)
			}
		}
		appends := counter.appends.Load()
		t.Logf("%d appends for %d jobs", appends, jobs)
		if appends > jobs*11/10 {
			t.Error("want about one append for each job")
		}

		c.Kill(0)
		c.Start(0)
		c.AwaitReady()
		f.Broker = c.Broker(0)
		status := f.status()
		if status.Acked != jobs {
			t.Errorf("after a restart, the status is %+v", status)
		}
	})
}
