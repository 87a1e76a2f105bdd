//go:build cluster

package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// batchClient sends stored batches with sequences to one partition, one request at a time, again until it is answered.
type batchClient struct {
	partition int
	rng       *rand.Rand
	sent      [][]string // values of each request that was answered, in order
	offsets   []int      // of the first record of each, as it was answered
	again     int        // requests that were repeated
	lost      int        // of those, that found all of it stored
}

// run sends requests to random brokers until stop is closed, and once more.
func (b *batchClient) run(t *testing.T, c *harness.Cluster, stored *atomic.Int64, stop <-chan struct{}) {
	sequence := int32(2147483647 - 200) // wraps
	producer := 1 + b.rng.Int64N(1<<61-1)
	for n := 0; ; n++ {
		select {
		case <-stop:
			return
		default:
		}
		var body []byte
		var values []string
		for i := range 1 + b.rng.IntN(4) {
			batch := harness.Batch{Made: time.Now().UnixMilli(), Producer: producer, Sequence: sequence}
			for j := range 1 + b.rng.IntN(20) {
				v := fmt.Sprintf("%d/%d/%d/%d", b.partition, n, i, j)
				batch.Records = append(batch.Records, harness.KeyValue{Value: []byte(v)})
				values = append(values, v)
			}
			sequence = int32((int64(sequence) + int64(len(batch.Records))) & (1<<31 - 1))
			body = append(body, batch.Encode()...)
		}
		first, err := b.send(c, body)
		if err != nil {
			t.Errorf("partition %d, request %d: %v", b.partition, n, err)
			return
		}
		b.sent, b.offsets = append(b.sent, values), append(b.offsets, first)
		stored.Add(int64(len(values)))
	}
}

// send sends a request until it is answered, and returns the offset of its first record.
func (b *batchClient) send(c *harness.Cluster, body []byte) (int, error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	repeated := false
	for ctx.Err() == nil {
		if broker := c.Up(b.rng.IntN(c.Size())); broker != nil {
			r, err := broker.Do("POST", harness.ProducePort, fmt.Sprintf("/v1/topic/%s/messages?partition=%d", topic, b.partition), body,
				"Content-Type", "application/vnd.skein.recordbatch", "Accept", "application/json")
			switch {
			case err == nil && r.Status == 200:
				var receipts []struct{ Offset int }
				if err := json.Unmarshal([]byte(r.Body), &receipts); err != nil || len(receipts) == 0 {
					return 0, fmt.Errorf("receipts %s: %w", r.Body, err)
				}
				if repeated {
					b.again++
				}
				if r.Header.Get("Skein-Duplicate") != "" {
					b.lost++
				}
				return receipts[0].Offset, nil
			case err == nil && (r.Status < 500 && r.Status != 421 && r.Status != 429 || r.Header.Get("Skein-Reason") == "sequence-gap"):
				return 0, fmt.Errorf("%d %s", r.Status, r.Body)
			}
		}
		repeated = true
		time.Sleep(20 * time.Millisecond) // between attempts
	}
	return 0, ctx.Err()
}

// TestBatchesAcrossKills has clients with sequences send stored batches, again until they are answered, while brokers are
// killed with SIGKILL and started again, and once all at the same moment: each batch is stored once, in order, where the
// answer says (F15; docs/internals/producing.md).
func TestBatchesAcrossKills(t *testing.T) {
	t.Parallel()
	rng := random(t)
	c := start(t, harness.ClusterOptions{})
	stop := make(chan struct{})
	var wg sync.WaitGroup
	var stored atomic.Int64
	clients := make([]*batchClient, partitions)
	for p := range clients {
		clients[p] = &batchClient{partition: p, rng: rand.New(rand.NewPCG(rng.Uint64(), uint64(p)))}
		wg.Go(func() { clients[p].run(t, c, &stored, stop) })
	}
	goesOn := func() {
		before := stored.Load()
		harness.Eventually(t, 20*time.Second, "batches are stored", func() bool { return stored.Load() > before+2000 })
	}
	for i := range c.Size() {
		goesOn()
		c.Kill(i)
		time.Sleep(1500 * time.Millisecond) // away
		c.Start(t, i)
		c.WaitServing(t, 30*time.Second)
	}
	goesOn()
	c.Kill(0, 1, 2)
	time.Sleep(200 * time.Millisecond)
	c.StartAll(t)
	c.WaitServing(t, 30*time.Second)
	goesOn()
	close(stop)
	wg.Wait()
	c.WaitWhole(t, time.Minute)

	again, lost := 0, 0
	all := c.Broker(0).ReadAll(t, topic, partitions)
	for p, client := range clients {
		var want []string
		for i, values := range client.sent {
			if client.offsets[i] != len(want) {
				t.Fatalf("partition %d: request %d was answered with offset %d, it is the %dth", p, i, client.offsets[i], len(want))
			}
			want = append(want, values...)
		}
		for i, r := range all[p] {
			if got := string(r.Value); i >= len(want) || got != `"`+want[i]+`"` {
				t.Fatalf("partition %d: offset %d holds %s, of %d records", p, i, got, len(want))
			}
		}
		if len(all[p]) != len(want) {
			t.Errorf("partition %d holds %d records, want %d", p, len(all[p]), len(want))
		}
		again += client.again
		lost += client.lost
	}
	t.Logf("%d records; %d requests were repeated, %d of those found all of their batches stored", stored.Load(), again, lost)
	if again == 0 {
		t.Error("no request was ever repeated")
	}
}
