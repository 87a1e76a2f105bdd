//go:build cluster

package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/test/harness"
)

const keyedRecords = 1000

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// keyedTopic is a topic "table" with one partition. Each value is its record's offset or null.
type keyedTopic struct {
	broker    *harness.Broker
	client    *client.Client
	survivors []string // "offset=value" of the last record of each key
}

// startKeyedTopic writes batches that compaction will leave empty, sparse and dense.
func startKeyedTopic(t *testing.T) *keyedTopic {
	k := &keyedTopic{broker: harness.Start(t, harness.Options{})}
	k.broker.CreateTopic(t, "table", 1, `{"cleanupPolicy":"compact","segmentMs":1000,"minCompactionLagMs":3600000,"retentionMs":1000}`)
	var err error
	k.client, err = client.New(client.Config{Servers: []string{k.broker.URL(harness.AdminPort, "")}})
	check(t, err)
	t.Cleanup(func() { k.client.Close() })
	producer, err := k.client.Producer(client.ProducerConfig{})
	check(t, err)
	rng, records, seen := rand.New(rand.NewPCG(1, 1)), make([]client.Record, keyedRecords), map[int]bool{}
	for i := keyedRecords - 1; i >= 0; i-- {
		key := rng.IntN(100)
		if i == 0 {
			key = -1
		}
		if records[i] = (client.Record{Topic: "table", Key: fmt.Append(nil, key)}); i%7 != 6 {
			records[i].Value = fmt.Append(nil, i)
		}
		if !seen[key] {
			seen[key], k.survivors = true, append(k.survivors, offsetValue(int64(i), records[i].Value))
		}
	}
	slices.Reverse(k.survivors)
	for batch := range slices.Chunk(records, 20) {
		_, err := producer.Send(t.Context(), batch...)
		check(t, err)
	}
	check(t, producer.Close(t.Context()))
	return k
}

func offsetValue(offset int64, value []byte) string {
	if value == nil {
		value = []byte("null")
	}
	return fmt.Sprintf("%d=%s", offset, value)
}

func (k *keyedTopic) compact(t *testing.T) {
	k.broker.Must(t, 200, "PATCH", harness.AdminPort, "/v1/topics/table", `{"config":{"minCompactionLagMs":0}}`)
	harness.Eventually(t, time.Minute, "the topic is compacted", func() bool {
		records, _, _ := k.broker.ReadPartition(t, "table", 0, 0)
		return len(records) == len(k.survivors)
	})
}

func (k *keyedTopic) expect(t *testing.T, got []string) {
	t.Helper()
	if !slices.Equal(got, k.survivors) {
		t.Errorf("read %v, want %v", got, k.survivors)
	}
}

func (k *keyedTopic) awaitNoLag(t *testing.T, group string) {
	t.Helper()
	harness.Eventually(t, 10*time.Second, group+" has no lag and no retries", func() bool {
		var g struct {
			Partitions []struct{ Committed, Lag, Retries int }
		}
		k.broker.MustJSON(t, &g, "GET", harness.AdminPort, "/v1/groups/"+group, "")
		return len(g.Partitions) == 1 && g.Partitions[0].Committed == keyedRecords && g.Partitions[0].Lag+g.Partitions[0].Retries == 0
	})
}

func TestCompactionGoClient(t *testing.T) {
	t.Parallel()
	k := startKeyedTopic(t)
	k.compact(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, maxBytes := range []int{200, 1 << 20} {
		var got []string
		for r, err := range k.client.Read(ctx, "table", 0, client.FromEarliest().ToEnd().MaxBytes(maxBytes)) {
			check(t, err)
			got = append(got, offsetValue(r.Offset, r.Value))
		}
		k.expect(t, got)

		for _, mode := range []client.CommitMode{client.AutoCommit, client.ManualCommit} {
			group := fmt.Sprintf("g-%d-%d", maxBytes, mode)
			consumer, err := k.client.Consumer(client.ConsumerConfig{
				Group: group, Topics: []string{"table"}, StartAt: client.Earliest, Commit: mode, MaxBytes: maxBytes,
			})
			check(t, err)
			for got = nil; len(got) < len(k.survivors); {
				records, err := consumer.Poll(ctx, 9)
				check(t, err)
				for _, r := range records {
					got = append(got, offsetValue(r.Offset, r.Value))
				}
				if mode == client.ManualCommit || len(got) == len(k.survivors) {
					check(t, consumer.Commit(ctx, records...))
				}
			}
			check(t, consumer.Close(ctx))
			k.expect(t, got)
			k.awaitNoLag(t, group)
		}
	}
}
