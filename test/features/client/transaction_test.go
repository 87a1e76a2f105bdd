//go:build integration

package client

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestTransactions(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t).Proxy()
	var requests atomic.Int32
	b.Inject(func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path != "/v1/transactions" || requests.Add(1)%2 == 0 {
			return false
		}
		b.Upstream.ServeHTTP(httptest.NewRecorder(), r)
		nodetest.Reject(w, http.StatusGatewayTimeout, "the response was lost")
		return true
	})
	c, err := client.New(client.Config{Servers: []string{b.URL}})
	noError(t, err)
	defer c.Close()
	b.Create("in", 1)
	b.Create("out", 1)

	var inputs []client.Record
	for i := range 10 {
		inputs = append(inputs, client.Record{
			Topic: "in", Key: []byte{0xff}, Value: []byte(strconv.Itoa(i)), Headers: []client.Header{{Name: "h"}}, Timestamp: time.UnixMilli(1.7e12),
		})
	}
	result, err := c.Transact(limit(t), inputs...)
	if want := []client.TransactionWrite{{TopicPartition: client.TopicPartition{Topic: "in"}, Records: 10}}; err != nil || !reflect.DeepEqual(result.Writes, want) {
		t.Fatalf("result %+v, error %v", result, err)
	}
	if _, err := c.Transact(limit(t), inputs[0], client.Record{}); !errors.Is(err, client.ErrInvalid) || !errors.Is(err, client.ErrNotWritten) {
		t.Errorf("a record without a topic: %v", err)
	}

	// The first run fails at record 4. The second loses its session before a transaction, and stops at
	// a record that is added last.
	cfg := client.ProcessConfig{Group: "g", Topics: []string{"in"}, ID: "p", MaxRecords: 4}
	stop, expelled := client.ErrUnavailable, false // Process must not take it for its own
	for _, last := range []int64{4, 10} {
		err := c.Process(limit(t), cfg, func(_ context.Context, in []*client.Record) (out []client.Record, _ error) {
			if in[0].Offset == last {
				return nil, stop
			}
			if in[0].Offset == 4 && !expelled {
				expelled = true
				resp, err := http.Post(b.URL+"/v1/consumer/goodbye?consumerId=p", "", nil)
				noError(t, err)
				resp.Body.Close()
			}
			if in[0].Offset == 8 {
				b.Add("in", 0, client.Record{Value: []byte("end")})
			}
			for _, r := range in {
				out = append(out, *r)
				out[len(out)-1].Topic = "out"
			}
			return out, nil
		})
		if err != stop {
			t.Fatalf("Process returned %v", err)
		}
	}
	outputs := b.Stored("out", 0)
	for i, r := range outputs {
		if in := inputs[min(i, 9)]; !reflect.DeepEqual([]any{r.Key, r.Value, r.Headers}, []any{in.Key, in.Value, in.Headers}) || !r.Timestamp.Equal(in.Timestamp) {
			t.Errorf("output %d is %+v", i, r)
		}
	}
	if len(outputs) != 10 {
		t.Errorf("%d outputs, want 10", len(outputs))
	}
}
