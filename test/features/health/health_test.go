//go:build integration

// Package health checks whole brokers in virtual time under faults that leave them running (O22, O23).
package health

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

const (
	partitions   = 12 // some in every range
	victim       = 1
	recoveryTime = 10 * time.Second
)

type cluster struct {
	*nodetest.Cluster
	t *testing.T
}

func start(t *testing.T, size int) cluster { return startWith(t, size) }

func startWith(t *testing.T, size int, flags ...string) cluster {
	c := cluster{nodetest.StartCluster(t, size, flags...), t}
	c.at(0).Want(201, "POST /v1/topics", fmt.Sprintf(`{"name":"jobs","partitions":%d}`, partitions))
	c.expectServedAt(0)
	return c
}

func (c cluster) at(broker int) *nodetest.API { return c.API(c.t).At(c.URL(broker)) }

func (c cluster) status() core.ClusterInfo {
	return nodetest.Decode[core.ClusterInfo](c.t, c.at(0).Want(200, "GET /v1/cluster", ""))
}

// largeRecord needs several packets even when it is compressed.
func largeRecord() string {
	var noise [3000]byte
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise[:])
	return fmt.Sprintf(`"%x"`, noise)
}

func produceTo(partition int) string {
	return fmt.Sprint("POST /v1/topic/jobs/messages?partition=", partition)
}

// writeFor keeps writing to all partitions through broker 0, whatever the results.
func (c cluster) writeFor(d time.Duration) {
	var writes sync.WaitGroup
	c.t.Cleanup(writes.Wait)
	for range d / time.Second {
		for p := range partitions {
			writes.Go(func() { _, _ = c.at(0).Try(produceTo(p), largeRecord()) })
		}
		time.Sleep(time.Second)
	}
}

// expectServedAt requires that a broker promptly writes, reads and runs a job in every partition.
func (c cluster) expectServedAt(broker int) {
	c.t.Helper()
	api := c.at(broker)
	began := time.Now()
	type position struct{ Partition, Offset int }
	pending := map[position]bool{}
	for p := range partitions {
		written := nodetest.Decode[[]position](c.t, api.Want(200, produceTo(p), largeRecord(), "Accept", "application/json"))[0]
		pending[written] = true
		read := api.Want(200, fmt.Sprintf("GET /v1/topic/jobs/partitions/%d/records?offset=%d&wait=1s", p, written.Offset), "")
		if !strings.Contains(read.Body, largeRecord()) {
			c.t.Fatalf("broker %d does not return the record at %v", broker, written)
		}
	}
	for len(pending) > 0 {
		jobs := api.Want(200, "POST /v1/queues/workers/receive?topic=jobs&wait=1s&maxRecords=1000", "")
		for _, job := range nodetest.Decode[[]position](c.t, jobs) {
			delete(pending, job)
		}
	}
	if took := time.Since(began); took > 2*time.Second {
		c.t.Fatalf("the clients of broker %d took %v", broker, took)
	}
}

// expectSidelined requires that the status names only the victim, and that all others serve without it.
func (c cluster) expectSidelined(cause topology.ImpairmentCause) {
	c.t.Helper()
	status := c.status()
	for _, r := range status.Ranges {
		if r.Generation.Leader == victim {
			c.t.Fatalf("the victim leads %v", r.Generation.ID())
		}
	}
	if found := status.Brokers[victim].Impaired; found == nil || found.Cause != cause {
		c.t.Fatalf("the victim is reported as %+v", found)
	}
	for i, b := range status.Brokers {
		if i == victim {
			continue
		}
		if b.Impaired != nil {
			c.t.Fatalf("broker %d is reported as %+v", i, b.Impaired)
		}
		c.expectServedAt(i)
	}
}

func (c cluster) awaitHealth() {
	c.t.Helper()
	nodetest.Await(c.t, "the status to clear", func() bool {
		time.Sleep(time.Second)
		return !slices.ContainsFunc(c.status().Brokers, func(b topology.BrokerStatus) bool {
			return !b.Ready || b.Impaired != nil || len(b.Troubles) > 0
		})
	})
	c.AwaitSettled()
}

func TestWrongClockIsReported(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		c := start(t, 3)
		c.Machine(victim).SetClock(8 * time.Hour)
		time.Sleep(16 * time.Second)
		for i, b := range c.status().Brokers {
			troubles := fmt.Sprint(b.Troubles)
			if strings.Contains(troubles, "its clock is") != (i == victim) {
				t.Errorf("broker %d reports %s", i, troubles)
			}
		}
		c.Machine(victim).SetClock(0)
		c.awaitHealth()
	})
}
