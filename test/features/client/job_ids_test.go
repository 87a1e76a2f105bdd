//go:build integration

package client

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestATransactionReturnsTheIDsOfItsJobs(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 1).Client(client.Config{})
		noError(t, c.DeclareQueue(t.Context(), "later", "a,b", client.QueueSettings{}))
		var outputs []client.Record
		for i := range 20 {
			text := fmt.Append(nil, i)
			outputs = append(outputs, client.Record{Topic: []string{"b", "a"}[i%2], Key: text, Value: text})
		}
		outputs[3].Timestamp = time.Now().Add(-time.Minute)

		plain, err := c.Transact(t.Context(), outputs...)
		noError(t, err)
		_, err = c.Enqueue(t.Context(), client.Record{Topic: "in"}, client.EnqueueOptions{})
		noError(t, err)
		var withAck client.TransactionResult
		cfg := client.WorkConfig{Queue: "in", Topic: "in", MaxJobs: 1}
		noError(t, c.Work(t.Context(), cfg, func(ctx context.Context, job *client.Job) (err error) {
			withAck, err = job.Transact(ctx, outputs...)
			return err
		}))

		ids := slices.Concat(plain.JobIDs, withAck.JobIDs)
		if len(ids) != 2*len(outputs) {
			t.Fatalf("the ids are %q", ids)
		}
		cfg = client.WorkConfig{Queue: "later", Topic: "a,b", MaxJobs: len(ids)}
		noError(t, c.Work(t.Context(), cfg, func(_ context.Context, job *client.Job) error {
			if i := slices.Index(ids, job.ID()); i < 0 || fmt.Sprint(i%len(outputs)) != string(job.Value) {
				t.Errorf("job %s with the value %s has index %d in %q", job.ID(), job.Value, i, ids)
			}
			return nil
		}))
	})
}

// The repetition would place its records in other partitions, at another time.
func TestARepeatedTransactionReturnsTheFirstIDs(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t).Proxy()
	c, err := client.New(client.Config{Servers: []string{b.URL}})
	noError(t, err)
	defer c.Close()
	b.Create("t", 1)
	var requests atomic.Int32
	b.Inject(func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path != "/v1/transactions" || requests.Add(1) > 1 {
			return false
		}
		b.Upstream.ServeHTTP(httptest.NewRecorder(), r)
		if err := c.DeclareTopic(r.Context(), "t", client.TopicSettings{Partitions: 12}); err != nil {
			t.Error(err)
		}
		nodetest.Reject(w, http.StatusGatewayTimeout, "the response was lost")
		return true
	})
	result, err := c.Transact(limit(t), client.Record{Topic: "t", Key: []byte("x")}, client.Record{Topic: "t", Key: []byte("y")})
	noError(t, err)
	var want []string
	for _, r := range b.Stored("t", 0) {
		want = append(want, fmt.Sprintf("t:0:%d:%d", r.Offset, r.Timestamp.UnixMilli()))
	}
	if !slices.Equal(result.JobIDs, want) {
		t.Errorf("the ids are %q, want %q", result.JobIDs, want)
	}
}
