//go:build integration

package queues_test

import (
	"context"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues"
	"github.com/skeinmq/skein/internal/replication/statelog"
)

// heldAppender reports each append from the time that holding is closed, and delays it until released is.
type heldAppender struct {
	statelog.Appender
	holding, released chan struct{}
	began             chan topology.LogID
}

func (a *heldAppender) AppendIn(ctx context.Context, generation topology.Version, log topology.LogID, start token.Token, records []recordbatch.Record) (topology.Offset, error) {
	select {
	case <-a.holding:
		a.began <- log
		select {
		case <-a.released:
		case <-ctx.Done():
		}
	default:
	}
	return a.Appender.AppendIn(ctx, generation, log, start, records)
}

// All appends of a receive with an ack must begin before any of them ends. An ack in another topic takes
// the same path as one at another leader.
func TestAckAndNextLeaseWaitForOneCommit(t *testing.T) {
	for name, first := range map[string]struct {
		topic              string
		partition, appends int
	}{
		"same partition":  {"jobs", 0, 1},
		"other partition": {"jobs", 1, 2},
		"other topic":     {"other", 0, 2},
	} {
		t.Run(name, func(t *testing.T) {
			f := start(t, 2)
			held := &heldAppender{holding: make(chan struct{}), released: make(chan struct{}), began: make(chan topology.LogID, 100)}
			f.Core.Queues.(*queues.Service).WrapAppender(func(a statelog.Appender) statelog.Appender {
				held.Appender = a
				return held
			})
			f.Create("other", 1)
			f.change(core.QueueChange{AddTopics: []string{"jobs", "other"}})
			receive := func(topic string, acks ...string) (jobs []job, _ error) {
				r := core.ReceiveRequest{Queue: "q", Topics: []string{topic}, Acks: acks}
				r.Encoding.New = func(*core.Buffer) core.Encoder { return collector{&jobs} }
				err := f.Core.Queues.Receive(t.Context(), core.Caller{}, r, func(*core.ReceiveResult) (int, error) { return 0, nil })
				return jobs, err
			}
			f.Add(first.topic, first.partition, client.Record{Value: []byte("first")})
			finished, err := receive(first.topic)
			if err != nil || len(finished) != 1 {
				t.Fatalf("received %v, %v", finished, err)
			}
			f.add(0, "second")

			close(held.holding)
			var next []job
			responded := make(chan struct{})
			go func() {
				defer close(responded)
				next, err = receive("jobs", finished[0].receipt)
			}()
			for began := range first.appends {
				select {
				case <-held.began:
				case <-responded:
					t.Fatalf("the receive ended with %v while %d of %d appends had begun, and none had ended", err, began, first.appends)
				case <-time.After(time.Minute):
					t.Fatalf("only %d of %d appends began", began, first.appends)
				}
			}
			close(held.released)
			<-responded
			if err != nil || len(next) != 1 || len(held.began) > 0 {
				t.Fatalf("received %v, %v after %d further appends", next, err, len(held.began))
			}
			if s := f.status(); s.Acked != 1 {
				t.Errorf("status %+v", s)
			}
		})
	}
}
