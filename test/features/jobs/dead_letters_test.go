//go:build cluster

package jobs

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/test/harness"
)

// No worker runs during either retry. The first is undisturbed, and the second loses a broker.
func TestRetryAllDeadLetters(t *testing.T) {
	onOneAndThree(t, func(t *testing.T, size int) {
		const sourcePartitions = 4
		n := scaled(1200, 100_000)
		c := start(t, size, nil)
		c.createTopic("jobs", sourcePartitions, "")
		q := c.createQueue("q", "jobs")
		for p := range sourcePartitions {
			c.produce("jobs", p, n/sourcePartitions, func(i int) record {
				return record{Key: fmt.Sprint(p, "-", i), Value: strings.Repeat("x", 200)}
			})
		}
		var servers []string
		for _, b := range c.Live() {
			servers = append(servers, b.Addr(port))
		}
		client, err := apiclient.New(apiclient.Config{Brokers: strings.Join(servers, ",")})
		c.must(err)
		defer client.Close()
		all := core.DeadLetterQuery{Queue: q.name}
		awaitOpen := func(want int) {
			t.Helper()
			harness.Eventually(t, 5*patience, fmt.Sprint(want, " open letters"), func() bool {
				counts, err := client.CountDeadLetters(t.Context(), all)
				return err == nil && counts.Total == int64(want)
			})
		}
		// killAll returns the action that retries the new letters.
		killAll := func() core.DeadLetterAction {
			t.Helper()
			q.work(n, "nack?dead=true&reason=timeout")
			awaitOpen(n)
			began := time.Now()
			plan, err := client.ResolveDeadLetters(t.Context(), core.DeadLetterAction{DeadLetterQuery: all, All: true, DryRun: true}, nil)
			if err != nil || plan.Retried != int64(n) {
				t.Fatalf("the dry run would retry %d of %d: %v", plan.Retried, n, err)
			}
			t.Logf("the dry run took %v", time.Since(began))
			return core.DeadLetterAction{DeadLetterQuery: core.DeadLetterQuery{Queue: q.name, After: plan.Start}, All: true}
		}

		retry := killAll()
		began := time.Now()
		done, err := client.ResolveDeadLetters(t.Context(), retry, nil)
		if err != nil || done.Retried != int64(n) && !done.Undercounted {
			t.Fatalf("retried %d of %d: %v", done.Retried, n, err)
		}
		t.Logf("retrying %d letters took %v", n, time.Since(began))
		awaitOpen(0)

		retry = killAll()
		interrupted := make(chan error, 1)
		go func() {
			_, err := client.ResolveDeadLetters(t.Context(), retry, nil)
			interrupted <- err
		}()
		var unsettled int64
		for deadline := time.Now().Add(patience); unsettled == 0 && time.Now().Before(deadline); {
			s := q.status()
			unsettled = s.Backlog + s.Delayed
		}
		c.failOver("dlq.q")
		t.Logf("killed a broker when %d of %d jobs were retried; the action ended with: %v", unsettled, n, <-interrupted)
		_, err = client.ResolveDeadLetters(t.Context(), retry, nil) // as a user would after an error
		c.must(err)
		awaitOpen(0)
		q.work(n, "ack")
		s := q.awaitStatus(patience, func(s topology.QueueStatus) bool { return s.Acked == int64(n) })
		if got, want := countsOf(s), (counts{acked: n, dead: 2 * n}); got != want {
			t.Errorf("the queue has %+v, want %+v", got, want)
		}
	})
}
