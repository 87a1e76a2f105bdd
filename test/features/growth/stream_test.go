//go:build integration

package growth

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/archive/restore"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/producing/importing"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestT9StreamKeepsTheOrderOfEarlierRecords(t *testing.T) {
	const keys, rounds = 24, 3
	nodetest.Bubble(t, func(t *testing.T) {
		w := startWorld(t, 3, 4, "")
		for round, partitions := range [rounds]int{4, 6, 9} {
			w.growEventually(partitions)
			for key := range keys {
				w.Want(200, fmt.Sprintf("POST /v1/topic/t/messages?partitionKey=k%d", key), fmt.Sprint(round))
			}
		}
		for broker := range w.Size() {
			w.wantStreamedRounds(broker, "", keys*rounds)
		}
		for key := range keys {
			w.wantStreamedRounds(key%w.Size(), fmt.Sprintf("&key=k%d", key), rounds)
		}
	})
}

// A restored partition ends with a margin, which has no record that would move a stream past it.
func TestT9StreamPassesTheMarginsBeforeAGrowth(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		store := storetest.NewMemory()
		source := nodetest.StartClusterWithStore(t, 1, store).API(t)
		source.Want(201, "POST /v1/topics", `{"name":"t","partitions":4}`)
		source.Want(200, "POST /v1/topic/t/messages?partitionKey=k", "0")
		source.Want(200, "POST /v1/backups", "")

		w := startWorld(t, 1, 1, "")
		w.Want(204, "DELETE /v1/topics/t", "")
		client, err := apiclient.New(apiclient.Config{Brokers: w.URL(0), Transport: w.HTTP.Transport, Timeout: time.Minute})
		w.must(err)
		defer client.Close()
		target, err := restore.Inspect(t.Context(), client)
		w.must(err)
		plan, err := restore.NewPlan(t.Context(), store, restore.Request{Margin: importing.Margin}, target)
		w.must(err)
		run := restore.Run{Plan: plan, Store: store, Client: client, Patience: time.Minute, Warn: func(text string) { t.Error(text) }}
		w.must(run.Do(t.Context()))

		w.growEventually(8)
		w.Want(200, "POST /v1/topic/t/messages?partitionKey=k", "1")
		w.wantStreamedRounds(0, "", 2)
		w.wantStreamedRounds(0, "&key=k", 2)
	})
}

func TestT9StreamStopsWaitingWithoutKeyOrder(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		w := startWorld(t, 1, 1, "")
		open := w.Kafka(kgo.TransactionalID("open"), kgo.TransactionTimeout(10*time.Minute))
		w.must(open.BeginTransaction())
		w.must(open.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte("0")}).FirstErr())
		w.growEventually(2)
		w.Want(200, "POST /v1/topic/t/messages?partition=1", "0")

		var release sync.WaitGroup
		defer release.Wait()
		release.Go(func() {
			time.Sleep(5 * time.Second)
			w.Do("PATCH /v1/topics/t", `{"config":{"keepKeyOrder":false}}`)
		})
		began := time.Now()
		w.wantStreamedRounds(0, "", 1)
		if time.Since(began) < 5*time.Second {
			t.Error("the stream did not wait for the open transaction")
		}
	})
}

func TestGrowthEndsNoFeed(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		w := startWorld(t, 1, 1, "")
		w.Want(200, "POST /v1/topic/t/messages?partitionKey=k", "0")
		w.Want(200, "PATCH /v1/topics/t", partitionsBody(300))
		w.Want(200, "POST /v1/topic/t/messages?partitionKey=k", "1")
		w.wantStreamedRounds(0, "&key=k", 2)

		w.Want(200, "PATCH /v1/topics/t", `{"partitions":4096,"dryRun":true}`)
		w.Want(409, "PATCH /v1/topics/t", `{"partitions":4097,"config":{"keepKeyOrder":false}}`)
		if w.growAsKafka("t", 4097) == nil {
			t.Error("CreatePartitions has ended the topic's feeds")
		}
	})
}

// wantStreamedRounds reads records from the start, and checks that each key's values count up from 0.
func (w *world) wantStreamedRounds(broker int, filter string, records int) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, "GET", w.URL(broker)+"/v1/topic/t/stream?from=earliest"+filter, nil)
	w.must(err)
	response, err := w.HTTP.Do(request)
	w.must(err)
	defer response.Body.Close()

	next := map[string]int{}
	for lines := bufio.NewScanner(response.Body); records > 0 && lines.Scan(); {
		data, isData := strings.CutPrefix(lines.Text(), "data: ")
		if !isData || !strings.Contains(data, `"offset"`) {
			continue
		}
		var record struct {
			Key   string
			Value int
		}
		w.must(json.Unmarshal([]byte(data), &record))
		if record.Value != next[record.Key] {
			w.t.Fatalf("broker %d, filter %q: key %s continues with %d, want %d", broker, filter, record.Key, record.Value, next[record.Key])
		}
		next[record.Key]++
		records--
	}
	if records > 0 {
		w.t.Fatalf("broker %d, filter %q: %d records are missing", broker, filter, records)
	}
}
