//go:build integration || cluster

package sqs

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
	"golang.org/x/sync/errgroup"
)

const (
	fifoName     = "orders.fifo"
	fifoPatience = time.Minute
	memoryBudget = "16MiB" // that of the smallest broker
)

// fifoQueue sends each request to the next broker, and retries as an SDK does.
type fifoQueue struct {
	t            *testing.T
	api          *nodetest.API
	awaitServing func()

	mu        sync.Mutex
	seen      map[string]bool     // under mu: the MessageIds that were received
	delivered map[string][]string // under mu: bodies by group, without redeliveries
}

// createFIFO creates a queue with the shortest retention, which deduplication must outlast.
func createFIFO(t *testing.T, api *nodetest.API, awaitServing func()) *fifoQueue {
	q := &fifoQueue{t: t, api: api, awaitServing: awaitServing, seen: map[string]bool{}, delivered: map[string][]string{}}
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
	if request["QueueUrl"] == nil {
		request["QueueUrl"] = fifoName
	}
	for {
		response, err := q.api.SQS(operation, request)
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
	if end := q.partition().End; int(end) != stored {
		q.t.Errorf("%d messages were stored, want %d", end, stored)
	}
}

// partition returns the longest copy of the log. Each broker describes its own, which may be behind.
func (q *fifoQueue) partition() (longest core.PartitionInfo) {
	q.awaitServing()
	for _, server := range q.api.Servers() {
		p := nodetest.Decode[core.TopicInfo](q.t, q.api.At(server).Want(200, "GET /v1/topics/"+fifoName, "")).Logs[0]
		if p.End >= longest.End {
			longest = p
		}
	}
	return longest
}

func TestFIFOBatchIsOneCommit(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 1)
		q := createFIFO(t, c.API(t), c.AwaitReady)
		time.Sleep(2500 * time.Millisecond) // the metric also counts the writes that complete the creation
		var entries []sqstest.Request
		for _, id := range []string{"a", "b", "c", "d"} {
			entries = append(entries, sqstest.Request{"Id": id, "MessageGroupId": "g", "MessageDeduplicationId": id, "MessageBody": id})
		}
		const batches = "skein_produce_chunks_total"
		before := c.Broker(0).Metric(batches)
		q.mustCall("SendMessageBatch", sqstest.Request{"Entries": entries})
		if written := c.Broker(0).Metric(batches) - before; written != 1 {
			t.Errorf("a send wrote %v record batches", written)
		}
	})
}

func TestFIFOSurvivesLeaderChanges(t *testing.T) {
	for name, disturb := range map[string]func(c *nodetest.Cluster, leader int){
		"failover": func(c *nodetest.Cluster, leader int) {
			c.Kill(leader)
			c.AwaitReady()
			c.Start(leader)
		},
		"scaling": func(c *nodetest.Cluster, _ int) {
			c.Scale(6)
			c.AwaitSettled()
		},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Bubble(t, func(t *testing.T) {
				c := nodetest.StartCluster(t, 3, "--memory-budget="+memoryBudget)
				q := createFIFO(t, c.API(t), c.AwaitReady)
				checkFIFOAcross(q, func() { disturb(c, int(*q.partition().Leader)) })
			})
		})
	}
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
		nodetest.AwaitWithin(q.t, fifoPatience, "the first messages", func() bool { return sent.Load() >= groups*perGroup/4 })
		disturb()
	}()
	q.must(senders.Wait())
	q.must(q.consume(q.t.Context(), groups*perGroup, fifoPatience))

	_, err := q.send("purged", "purged", "purged")
	q.must(err)
	_, err = q.call("PurgeQueue", sqstest.Request{})
	q.must(err)
	again, err := q.send("purged", "purged", "purged") // the purge has ended its deduplication
	q.must(err)
	q.must(q.checkDuplicate("purged", again))
	q.checkDelivered(groups, perGroup, groups*perGroup+2)
}
