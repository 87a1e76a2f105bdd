//go:build kafka

package kafkajvm

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestStreams(t *testing.T) {
	const words = 20
	c := startCluster(t, harness.ClusterOptions{})
	c.live().CreateTopic(t, "words", 3, "")
	c.live().CreateTopic(t, "counts", 3, "")
	// Every instance starts without local state. Streams does not leave its group on close, so
	// static membership saves the successor a session timeout.
	start := func() *jvm {
		return c.java(streamsJars, "WordCount", c.properties("application.id=app", "state.dir="+t.TempDir(),
			"group.instance.id=only", "statestore.cache.max.bytes=0", "commit.interval.ms=200",
			"repartition.purge.interval.ms=200", "topic.segment.ms=1000"))
	}
	producer := c.client()
	sendEachWord := func(times int) {
		var records []*kgo.Record
		for i := range words * times {
			records = append(records, &kgo.Record{Topic: "words", Key: fmt.Append(nil, i), Value: fmt.Append(nil, "word", i%words)})
		}
		must(t, producer.ProduceSync(t.Context(), records...).FirstErr())
	}
	counts := func() map[string]int {
		latest := map[string]int{}
		for _, r := range c.records("counts") {
			latest[string(r.Key)] = number(t, r.Value)
		}
		return latest
	}
	app := start()
	awaitCounts := func(n int) {
		t.Helper()
		app.Await(fmt.Sprint("every count reaches ", n), func() bool {
			got := slices.Collect(maps.Values(counts()))
			return len(got) == words && slices.Min(got) >= n
		})
	}
	sendEachWord(10)
	awaitCounts(10)

	victim := c.coordinator("app")
	sendEachWord(10)
	c.Kill(victim)
	sendEachWord(10)
	awaitCounts(30)
	app.Await("Streams commits its input", func() bool {
		return !slices.ContainsFunc(c.group("app").Partitions, func(p groupPartition) bool { return p.Lag > 0 })
	})
	app.stop()

	c.Start(t, victim)
	c.WaitWhole(t, timeout)
	if logs := c.live().Topic(t, "app-words-repartition").Logs; !slices.ContainsFunc(logs, func(l harness.LogInfo) bool { return l.Start > 0 }) {
		t.Errorf("Streams did not purge its repartition topic: %+v", logs)
	}
	c.awaitCompacted("app-store-changelog")
	want := counts() // at-least-once processing may have counted some words twice
	for word := range want {
		want[word]++
	}
	app = start()
	sendEachWord(1)
	app.Await("the restored counts rise by one", func() bool { return maps.Equal(counts(), want) })
}
