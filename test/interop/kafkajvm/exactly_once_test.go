//go:build kafka

package kafkajvm

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Without a cache, Streams writes every count, so each word must have exactly 1, 2, 3 and so on.
func TestStreamsExactlyOnce(t *testing.T) {
	const words = 12
	c := startCluster(t, harness.ClusterOptions{Most: 5})
	c.live().CreateTopic(t, "words", 3, "")
	c.live().CreateTopic(t, "counts", 3, "")
	properties := c.properties("application.id=app", "processing.guarantee=exactly_once_v2", "state.dir="+t.TempDir(),
		"group.instance.id=only", "statestore.cache.max.bytes=0", "commit.interval.ms=300", "topic.segment.ms=1000")
	app := c.java(streamsJars, "WordCount", properties)

	var rounds atomic.Int64
	stop, stopped := make(chan struct{}), make(chan struct{})
	producer := c.client()
	go func() {
		defer close(stopped)
		for tick := time.Tick(50 * time.Millisecond); ; rounds.Add(1) {
			select {
			case <-stop:
				return
			case <-tick:
			}
			var records []*kgo.Record
			for i := range words {
				records = append(records, &kgo.Record{Topic: "words", Key: fmt.Append(nil, i), Value: fmt.Append(nil, "word", i)})
			}
			if err := producer.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
				if t.Context().Err() == nil {
					t.Error(err)
				}
				return
			}
		}
	}()

	reader, counts := c.client(kgo.ConsumeTopics("counts"), kgo.FetchIsolationLevel(kgo.ReadCommitted())), make([]int, words)
	awaitCounts := func(n int) {
		t.Helper()
		app.Await(fmt.Sprint("every count reaches ", n), func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			for _, r := range reader.PollFetches(ctx).Records() {
				word := number(t, r.Key[len("word"):])
				if counts[word]++; number(t, r.Value) != counts[word] {
					t.Fatalf("counts/%d@%d has %s for %s, want %d", r.Partition, r.Offset, r.Value, r.Key, counts[word])
				}
			}
			return slices.Min(counts) >= n
		})
	}
	killApp := func() {
		app.Kill()
		app = c.java(streamsJars, "WordCount", properties)
	}
	victim := 0
	for _, event := range []func(){
		func() {},
		func() { victim = c.coordinator("app"); c.Kill(victim) },
		func() { c.Start(t, victim); c.WaitWhole(t, timeout); c.Resize(t, 5, timeout) },
		killApp,
		func() { c.WaitWhole(t, timeout); c.Resize(t, 3, timeout) },
	} {
		event()
		awaitCounts(int(rounds.Load()) + 5)
	}
	close(stop)
	<-stopped
	awaitCounts(int(rounds.Load()))
	app.stop()
	if got, want := len(c.records("counts")), words*int(rounds.Load()); got != want {
		t.Errorf("an HTTP reader gets %d counts, want %d", got, want)
	}
	t.Logf("%d words counted once each", words*rounds.Load())
}

func TestTransactionsTool(t *testing.T) {
	c := startCluster(t, harness.ClusterOptions{})
	c.live().CreateTopic(t, "events", 1, "")
	producer := c.client(kgo.TransactionalID("open"), kgo.TransactionTimeout(10*time.Minute))
	must(t, producer.BeginTransaction())
	must(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "events", Value: []byte("0")}).FirstErr())

	l, tool := launcher{c.java(allJars, "Launcher")}, c.tool("TransactionsCommand")
	l.run(tool+"list", 0, `^open\s+\d\s+\d+\s+Ongoing`)
	l.run(tool+"describe --transactional-id open", 0, `Ongoing\s+600000\s.*events-0`)
	l.run(tool+"describe-producers --topic events --partition 0", 0, `^\d+\s+0\s.*\s0\s*$`)
	l.run(tool+"find-hanging --topic events --max-transaction-timeout 0", 0, `Duration\(min\)\s*exit`)
	l.run(tool+"forceTerminateTransaction --transactionalId open", 0)
	l.run(tool+"describe-producers --topic events --partition 0", 0, `None\s*$`)
	if err := producer.EndTransaction(t.Context(), kgo.TryCommit); err == nil || len(c.records("events")) > 0 {
		t.Errorf("a terminated transaction committed: %v", err)
	}
}
