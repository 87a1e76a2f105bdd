//go:build cluster

package kafkaproto

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
)

const txnPartitions = 6

// transact writes a record to every partition in an open transaction. Its key names the
// transaction, and begins with the outcome that the producer is going to ask for.
func transact(ctx context.Context, cl *kgo.Client, name string, size int) error {
	if err := cl.BeginTransaction(); err != nil {
		return err
	}
	var records []*kgo.Record
	for p := range int32(txnPartitions) {
		records = append(records, &kgo.Record{Partition: p, Key: []byte(name), Value: make([]byte, size)})
	}
	return cl.ProduceSync(ctx, records...).FirstErr()
}

// Partition leaders keep their transactions through kills, a pause and an empty disk: a committed
// reader sees each transaction in all partitions or in none, and never an aborted one.
func TestTransactionsSurviveTheirPartitionLeaders(t *testing.T) {
	t.Parallel()
	c, _ := startProducer(t, txnPartitions)
	client := func(opts ...kgo.Opt) *kgo.Client {
		cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(c.Hosts[:3]...), kgo.DefaultProduceTopic("t"), kgo.ProducerLinger(0),
			kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.UnknownTopicRetries(-1),
			kgo.MetadataMinAge(50*time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }))...)
		if err != nil {
			panic(err)
		}
		t.Cleanup(cl.Close)
		return cl
	}
	producer := func(id string) *kgo.Client {
		return client(kgo.TransactionalID(id), kgo.TransactionTimeout(5*time.Minute))
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*produceTimeout)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()

	var committed sync.Map // the names of transactions whose commit succeeded
	var ended atomic.Int64
	var stop atomic.Bool
	for _, id := range []string{"a", "b"} {
		running.Go(func() {
			for cl, n := producer(id), 0; ctx.Err() == nil; n++ {
				commit := n%3 != 0
				name := fmt.Sprint(commit, " ", id, n)
				err := transact(ctx, cl, name, 100)
				if err == nil {
					err = cl.EndTransaction(ctx, kgo.TransactionEndTry(commit))
				}
				if err != nil { // the successor ends the transaction
					t.Logf("%s: %v", name, err)
					cl.Close()
					cl = producer(id)
					continue
				}
				if ended.Add(1); commit {
					committed.Store(name, true)
				}
				if stop.Load() {
					return
				}
			}
		})
	}
	progress := func() {
		t.Helper()
		want := ended.Load() + 10
		harness.Eventually(t, produceTimeout, "transactions end", func() bool { return ended.Load() >= want })
	}
	// inherit keeps a transaction of each outcome open during a fault.
	inherit := func(name string, fault func()) {
		t.Helper()
		open := map[bool]*kgo.Client{true: producer("commits"), false: producer("aborts")}
		for commit, cl := range open {
			if err := transact(ctx, cl, fmt.Sprint(commit, " ", name), 100); err != nil {
				t.Fatal(err)
			}
		}
		fault()
		progress()
		for commit, cl := range open {
			if err := cl.EndTransaction(ctx, kgo.TransactionEndTry(commit)); err != nil {
				t.Fatalf("%s, commit=%t: %v", name, commit, err)
			}
		}
		committed.Store("true "+name, true)
	}

	// readAll returns how many records of each transaction precede the last one.
	readAll := func() map[string]int {
		cl := client(kgo.ConsumeTopics("t"), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(200*time.Millisecond))
		seen := map[string]int{}
		for seen["true last"] < txnPartitions && ctx.Err() == nil {
			cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) { seen[string(r.Key)]++ })
		}
		return seen
	}
	live := make(chan map[string]int, 1)
	go func() { live <- readAll() }()

	progress()
	large := producer("large") // enough for a checkpoint in each partition
	for n := range 10 {
		if err := transact(ctx, large, fmt.Sprint("false large", n), 900<<10); err != nil {
			t.Fatal(err)
		}
		if err := large.EndTransaction(ctx, kgo.TryAbort); err != nil {
			t.Fatal(err)
		}
	}
	inherit("kill and wipe", func() {
		c.Kill(0)
		progress()
		c.Wipe(t, 0)
		c.Start(t, 0)
		c.WaitServing(t, produceTimeout)
		harness.Eventually(t, produceTimeout, "the empty broker leads again", func() bool { return c.PartitionsLed(t, "t")[0] > 0 })
	})
	if os.Getenv("SKEIN_SOAK") != "" {
		c.WaitWhole(t, produceTimeout)
		inherit("pause", func() {
			c.Pause(1)
			harness.Eventually(t, produceTimeout, "the paused broker leads nothing", func() bool { return c.Leads(1) == 0 })
			c.Resume(1)
		})
		inherit("grow", func() { c.Resize(t, 5, produceTimeout) })
		inherit("shrink", func() { c.Resize(t, 3, produceTimeout) })
	}
	stop.Store(true)
	running.Wait()
	if err := transact(ctx, large, "true last", 1); err != nil {
		t.Fatal(err)
	}
	if err := large.EndTransaction(ctx, kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	committed.Store("true last", true)

	for reader, seen := range map[string]map[string]int{"live": <-live, "late": readAll()} {
		for name, n := range seen {
			if n != txnPartitions || strings.HasPrefix(name, "false") {
				t.Errorf("the %s reader got %d records of %q", reader, n, name)
			}
		}
		for name := range committed.Range {
			if seen[name.(string)] == 0 {
				t.Errorf("the %s reader missed %q", reader, name)
			}
		}
	}
	t.Logf("%d transactions ended", ended.Load())
}
