//go:build integration || cluster

package sqs

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
)

// A worker gives a failing message a backoff, and leaves the rest of its batch to time out.
func TestFailingFIFOMessageDiesAlone(t *testing.T) {
	for _, c := range []struct {
		bad, backoffSeconds int
		killsLeader         bool // after each failure
	}{
		{bad: 0, backoffSeconds: 1},
		{bad: 0, backoffSeconds: 20},
		{bad: 4, backoffSeconds: 1, killsLeader: true},
		{bad: 9, backoffSeconds: 0, killsLeader: true},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			nodetest.Bubble(t, func(t *testing.T) {
				const messages, maxReceiveCount = 12, 3
				cluster := nodetest.StartCluster(t, 3)
				q := createRedriven(t, cluster, maxReceiveCount)
				var want []string
				for n := range messages {
					_, err := q.sendNumbered(0, n)
					q.must(err)
					want = append(want, fifoID(0, n))
				}
				want = slices.Insert(want, c.bad, slices.Repeat([]string{want[c.bad]}, maxReceiveCount-1)...)

				var ran []string
				receive := sqstest.Request{"MaxNumberOfMessages": 10, "VisibilityTimeout": 12, "WaitTimeSeconds": 20}
				nodetest.AwaitWithin(t, 5*time.Minute, "all messages", func() bool {
					for _, m := range q.mustCall("ReceiveMessage", receive).Messages {
						ran = append(ran, m.Body)
						if m.Body != fifoID(0, c.bad) {
							q.mustCall("DeleteMessage", sqstest.Request{"ReceiptHandle": m.ReceiptHandle})
							continue
						}
						q.mustCall("ChangeMessageVisibility", sqstest.Request{"ReceiptHandle": m.ReceiptHandle, "VisibilityTimeout": c.backoffSeconds})
						if c.killsLeader {
							leader := int(*q.partition().Leader)
							cluster.Kill(leader)
							cluster.AwaitReady()
							cluster.Start(leader)
						}
						break
					}
					return slices.Contains(ran, fifoID(0, messages-1))
				})
				if !slices.Equal(ran, want) || !q.hasVisible(deadName, 1) {
					t.Errorf("ran %v, want %v and one dead letter", ran, want)
				}
			})
		})
	}
}
