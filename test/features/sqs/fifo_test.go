//go:build cluster

package sqs

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
	"github.com/skeinmq/skein/test/harness"
	"golang.org/x/sync/errgroup"
)

const (
	fifoName     = "orders.fifo"
	fifoPatience = time.Minute
)

// fifoQueue sends each request to the next broker, and retries as an SDK does.
type fifoQueue struct {
	*harness.Cluster
	t    *testing.T
	http *http.Client
	turn atomic.Int32

	mu        sync.Mutex
	seen      map[string]bool     // under mu: the MessageIds that were received
	delivered map[string][]string // under mu: bodies by group, without redeliveries
}

// startFIFO creates a queue with the shortest retention, which deduplication must outlast.
func startFIFO(t *testing.T, o harness.ClusterOptions) *fifoQueue {
	o.Env = map[string]string{"SKEIN_MEMORY_BUDGET": "16MiB"} // that of the smallest broker
	q := &fifoQueue{
		Cluster: harness.StartCluster(t, o), t: t,
		http: &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64}},
		seen: map[string]bool{}, delivered: map[string][]string{},
	}
	t.Cleanup(q.http.CloseIdleConnections)
	attributes := map[string]string{"FifoQueue": "true", "VisibilityTimeout": "2", "MessageRetentionPeriod": "60"}
	_, err := q.call("CreateQueue", sqstest.Request{"QueueName": fifoName, "Attributes": attributes})
	q.must(err)
	return q
}

func (q *fifoQueue) must(err error) {
	q.t.Helper()
	if err != nil {
		q.t.Fatal(err)
	}
}

func (q *fifoQueue) call(operation string, request sqstest.Request) (*sqstest.Response, error) {
	ctx, cancel := context.WithTimeout(q.t.Context(), fifoPatience)
	defer cancel()
	request["QueueUrl"] = fifoName
	for {
		host := q.Hosts[int(q.turn.Add(1))%q.Size()]
		client := sqstest.Client{Endpoint: fmt.Sprintf("http://%s:%d", host, harness.AdminPort), HTTP: q.http}
		response, err := client.Call(ctx, operation, request)
		if err == nil {
			return response, nil
		}
		rejection, responded := errors.AsType[*sqstest.Error](err)
		isFinal := responded && rejection.Status != http.StatusServiceUnavailable
		if isFinal || ctx.Err() != nil {
			return nil, fmt.Errorf("%s: %w", operation, err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func (q *fifoQueue) send(group, id, body string) (sqstest.Result, error) {
	response, err := q.call("SendMessage", sqstest.Request{"MessageGroupId": group, "MessageDeduplicationId": id, "MessageBody": body})
	if err != nil {
		return sqstest.Result{}, err
	}
	return response.Result, nil
}

func fifoID(group, n int) string { return fmt.Sprintf("%d.%d", group, n) }

// sendNumbered sends message n of a group. Its body is its deduplication id.
func (q *fifoQueue) sendNumbered(group, n int) (sqstest.Result, error) {
	return q.send(strconv.Itoa(group), fifoID(group, n), fifoID(group, n))
}

// checkDuplicate repeats an id with another group and body, and expects the first result.
func (q *fifoQueue) checkDuplicate(id string, first sqstest.Result) error {
	again, err := q.send("duplicates", id, id)
	if err != nil {
		return err
	}
	if again.MessageID != first.MessageID || again.SequenceNumber != first.SequenceNumber {
		return fmt.Errorf("the repeat of %s got %+v, and the first send %+v", id, again, first)
	}
	return nil
}

// consume receives and deletes messages until it has seen that many different ones.
func (q *fifoQueue) consume(ctx context.Context, total int, timeout time.Duration) error {
	deadline := time.Now().Add(timeout)
	for seen := 0; seen < total; {
		if ctx.Err() != nil || time.Now().After(deadline) {
			return fmt.Errorf("received %d of %d messages", seen, total)
		}
		response, err := q.call("ReceiveMessage", sqstest.Request{"MaxNumberOfMessages": 10, "WaitTimeSeconds": 1, "AttributeNames": []string{"All"}})
		if err != nil {
			return err
		}
		var entries []sqstest.Request
		q.mu.Lock()
		for i, m := range response.Messages {
			if !q.seen[m.MessageID] {
				q.seen[m.MessageID] = true
				group := m.Attributes["MessageGroupId"]
				q.delivered[group] = append(q.delivered[group], m.Body)
			}
			entries = append(entries, sqstest.Request{"Id": strconv.Itoa(i), "ReceiptHandle": m.ReceiptHandle})
		}
		seen = len(q.seen)
		q.mu.Unlock()
		if len(entries) == 0 {
			continue
		}
		// An entry that fails is delivered again.
		if _, err := q.call("DeleteMessageBatch", sqstest.Request{"Entries": entries}); err != nil {
			return err
		}
	}
	return nil
}

// checkDelivered compares what was consumed with the numbered messages, and the log's end with stored.
func (q *fifoQueue) checkDelivered(groups, perGroup, stored int) {
	q.t.Helper()
	for group := range groups {
		var want []string
		for n := range perGroup {
			want = append(want, fifoID(group, n))
		}
		if got := q.delivered[strconv.Itoa(group)]; !slices.Equal(got, want) {
			q.t.Errorf("group %d: delivered %.500s", group, fmt.Sprint(got))
		}
	}
	if end := q.partition().End; end != int64(stored) {
		q.t.Errorf("%d messages were stored, want %d", end, stored)
	}
}

func (q *fifoQueue) partition() harness.LogInfo {
	q.WaitServing(q.t, fifoPatience)
	return q.Live()[0].Topic(q.t, fifoName).Logs[0]
}

// killLeader restarts the leader of the queue. In a cluster, another broker takes over first.
func (q *fifoQueue) killLeader() {
	leader := q.partition().Leader
	q.Kill(leader)
	if q.Size() > 1 {
		q.WaitServing(q.t, fifoPatience)
	}
	q.Start(q.t, leader)
}

func TestFIFOSurvivesAKill(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint("brokers=", size), func(t *testing.T) {
			t.Parallel()
			q := startFIFO(t, harness.ClusterOptions{Size: size})
			checkFIFOAcross(q, q.killLeader)
		})
	}
}

func TestFIFOSurvivesScaling(t *testing.T) {
	if os.Getenv("SKEIN_SOAK") == "" {
		t.Skip("needs SKEIN_SOAK=1")
	}
	t.Parallel()
	q := startFIFO(t, harness.ClusterOptions{Size: 3, Most: 6})
	checkFIFOAcross(q, func() { q.Resize(t, 6, 3*time.Minute) })
}

// checkFIFOAcross disturbs the cluster while messages are sent, and then repeats all of them.
func checkFIFOAcross(q *fifoQueue, disturb func()) {
	const groups, perGroup = 8, 30
	var (
		results [groups][perGroup]sqstest.Result
		sent    atomic.Int32
		senders errgroup.Group
	)
	disturbed := make(chan struct{})
	for group := range groups {
		senders.Go(func() (err error) {
			for n := range perGroup {
				time.Sleep(20 * time.Millisecond)
				if n == perGroup-1 {
					<-disturbed
				}
				if results[group][n], err = q.sendNumbered(group, n); err != nil {
					return err
				}
				sent.Add(1)
			}
			for n, first := range results[group] {
				if err := q.checkDuplicate(fifoID(group, n), first); err != nil {
					return err
				}
			}
			return nil
		})
	}
	func() {
		defer close(disturbed)
		harness.Eventually(q.t, fifoPatience, "the first messages", func() bool { return sent.Load() >= groups*perGroup/4 })
		disturb()
	}()
	q.must(senders.Wait())
	q.must(q.consume(q.t.Context(), groups*perGroup, fifoPatience))

	purged, err := q.send("purged", "purged", "purged")
	q.must(err)
	_, err = q.call("PurgeQueue", sqstest.Request{})
	q.must(err)
	q.must(q.checkDuplicate("purged", purged))
	q.checkDelivered(groups, perGroup, groups*perGroup+1)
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
	q := startFIFO(t, harness.ClusterOptions{Size: 1})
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
	q.killLeader()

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
