//go:build cluster

package sqs

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
	"github.com/skeinmq/skein/test/harness"
	"golang.org/x/sync/errgroup"
)

func TestMain(m *testing.M) { harness.Main(m) }

// startProcesses also returns a function that kills and restarts the leader of the queue. In a cluster,
// another broker takes over first.
func startProcesses(t *testing.T, size int) (q *fifoQueue, killLeader func()) {
	c := harness.StartCluster(t, harness.ClusterOptions{Size: size, Env: map[string]string{"SKEIN_MEMORY_BUDGET": memoryBudget}})
	q = createFIFO(t, nodetest.ConnectAPI(t, c.URLs), func() { c.WaitServing(t, fifoPatience) })
	return q, func() {
		leader := int(*q.partition().Leader)
		c.Kill(leader)
		if size > 1 {
			q.awaitServing()
		}
		c.Start(t, leader)
	}
}

func TestFIFOSurvivesAKill(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint("brokers=", size), func(t *testing.T) {
			t.Parallel()
			checkFIFOAcross(startProcesses(t, size))
		})
	}
}

// 300 messages a second for the whole window, with a restart in the middle.
func TestFIFODeduplicatesForFiveMinutes(t *testing.T) {
	if os.Getenv("SKEIN_SOAK") == "" {
		t.Skip("needs SKEIN_SOAK=1")
	}
	t.Parallel()
	const (
		groups   = 30
		interval = 100 * time.Millisecond
		perGroup = int(core.SharedKeyWindow / interval)
		repeated = 10 // of each group
		total    = groups * (perGroup + repeated)
	)
	q, killLeader := startProcesses(t, 1)
	clients, ctx := errgroup.WithContext(t.Context())
	var earliest [groups][repeated]sqstest.Result
	start := time.Now()
	for group := range groups {
		for n := range repeated {
			var err error
			earliest[group][n], err = q.sendNumbered(group, n)
			q.must(err)
		}
	}
	expired := time.Now().Add(core.SharedKeyWindow + 10*time.Millisecond)

	for group := range groups {
		clients.Go(func() error {
			for n := repeated; n < perGroup && ctx.Err() == nil; n++ {
				time.Sleep(time.Until(start.Add(time.Duration(n) * interval)))
				if _, err := q.sendNumbered(group, n); err != nil {
					return err
				}
			}
			if group == 0 {
				t.Logf("the first group sent %d messages in %s", perGroup, time.Since(start))
			}
			return nil
		})
	}
	for range 3 {
		clients.Go(func() error { return q.consume(ctx, total, 2*core.SharedKeyWindow) })
	}

	time.Sleep(time.Until(start.Add(core.SharedKeyWindow / 2)))
	killLeader()

	time.Sleep(time.Until(start.Add(core.SharedKeyWindow - 10*time.Second)))
	var repeats errgroup.Group
	for group := range groups {
		repeats.Go(func() error {
			for n, first := range earliest[group] {
				if err := q.checkDuplicate(fifoID(group, n), first); err != nil {
					return err
				}
			}
			return nil
		})
	}
	q.must(repeats.Wait())
	t.Logf("the earliest ids were dropped until %s, with %d messages stored", time.Since(start), q.partition().End)

	time.Sleep(time.Until(expired))
	var late []string
	for group := range groups {
		for n := range repeated {
			id := fifoID(group, n)
			_, err := q.send("late", id, id)
			q.must(err)
			late = append(late, id)
		}
	}
	q.must(clients.Wait())
	q.checkDelivered(groups, perGroup, total)
	if got := q.delivered["late"]; !slices.Equal(got, late) {
		t.Errorf("after the window, these repeats were delivered: %v", got)
	}
	harness.Eventually(t, 2*time.Minute, "retention of the earliest messages", func() bool { return q.partition().Start > 0 })
}
