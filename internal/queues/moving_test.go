//go:build integration

package queues_test

import (
	"context"
	"net/http"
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
	"github.com/skeinmq/skein/internal/queues/dispatch"
	"github.com/skeinmq/skein/internal/replication/statelog"
)

const moveTime = 2 * time.Second

// movingRange seals the range of partition 1 during its next write, which then survives the move.
type movingRange struct {
	statelog.Cluster
	statelog.Appender
	armed  atomic.Bool
	sealed atomic.Pointer[token.Token]
}

func (m *movingRange) AppendIn(ctx context.Context, generation topology.Version, log topology.LogID, start token.Token, records []recordbatch.Record) (topology.Offset, error) {
	if log.Partition == 1 && m.armed.CompareAndSwap(true, false) {
		m.sealed.Store(&start)
		time.Sleep(moveTime)
		m.sealed.Store(nil)
	}
	return m.Appender.AppendIn(ctx, generation, log, start, records)
}

func (m *movingRange) Lead(start token.Token) (topology.Version, error) {
	sealed := m.sealed.Load()
	if sealed != nil && *sealed == start {
		return 0, topology.ErrUnavailable
	}
	return m.Cluster.Lead(start)
}

func (m *movingRange) Serve(start token.Token) (topology.Version, error) {
	_, err := m.Lead(start)
	if err != nil {
		return 0, err
	}
	return m.Cluster.Serve(start)
}

func startMoving(t *testing.T, c *nodetest.Cluster) (fixture, *movingRange) {
	f := fixture{c.Broker(0), t}
	f.Create("jobs", 2)
	moving := new(movingRange)
	synctest.Wait() // the service is idle
	service := f.Core.Queues.(*queues.Service)
	service.WrapAppender(func(a statelog.Appender) statelog.Appender {
		moving.Appender = a
		return moving
	})
	service.WrapCluster(func(c statelog.Cluster) statelog.Cluster {
		moving.Cluster = c
		return moving
	})
	f.change(core.QueueChange{AddTopics: []string{"jobs"}})
	return f, moving
}

func TestQ14MovingRangeDelaysOnlyItsOwnJobs(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		f, moving := startMoving(t, nodetest.StartCluster(t, 1))
		f.add(0, "a")
		f.add(1, "moving")
		moving.armed.Store(true)
		began := time.Now()
		f.receive("a") // the range is sealed during this receive
		f.add(0, "b")
		f.receive("b") // and before this one
		if took := time.Since(began); took > dispatch.Patience {
			t.Errorf("the jobs of the other range took %v", took)
		}

		jobs := f.receive("moving")
		if took := time.Since(began); took > moveTime+dispatch.Patience || jobs[0].deliveries != 1 {
			t.Errorf("got %+v after %v; want a first delivery right after the move", jobs, took)
		}
	})
}

func TestQ14SlowAckHoldsBackNoJob(t *testing.T) {
	for _, async := range []bool{true, false} {
		nodetest.Bubble(t, func(t *testing.T) {
			c := nodetest.StartCluster(t, 1)
			f, moving := startMoving(t, c)
			f.add(1, "finished")
			finished := f.receive("finished")
			f.add(0, "next")
			moving.armed.Store(true)

			request, err := http.NewRequest(http.MethodPost, f.URL+"/v1/queues/q/receive?topic=jobs&ack="+finished[0].receipt, nil)
			f.must(err)
			if async {
				request.Header.Set("Prefer", "wait=10, Respond-Async")
			}
			began := time.Now()
			response, err := c.HTTP.Do(request)
			f.must(err)
			defer response.Body.Close()

			early := time.Since(began) <= 2*dispatch.Patience
			unconfirmed := response.Header.Get("Preference-Applied") == "respond-async"
			if response.StatusCode != http.StatusOK || early != async || unconfirmed != async {
				t.Errorf("async %v: status %d after %v, with %v", async, response.StatusCode, time.Since(began), response.Header)
			}
			f.must(f.settle(core.Settlement{}, finished...))
			if s := f.status(); s.Acked != 1 {
				t.Errorf("async %v: status %+v", async, s)
			}
		})
	}
}
