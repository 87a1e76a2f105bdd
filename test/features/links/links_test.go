//go:build integration || kafka

package links

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/cli"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/node"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func connect(t *testing.T, server string, options ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(options, kgo.SeedBrokers(server), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(10*time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 10 * time.Millisecond }))...)
	must(t, err)
	t.Cleanup(c.Close)
	return c
}

// target is a broker with the link "old".
type target struct {
	*nodetest.Broker
	t    *testing.T
	file string
}

// linksFile writes a link that copies no jobs, unless settings says so.
func linksFile(t *testing.T, server, settings string) string {
	if !strings.Contains(settings, "jobs:") {
		settings = "jobs: false, " + settings
	}
	file := filepath.Join(t.TempDir(), "links.yaml")
	must(t, os.WriteFile(file, fmt.Appendf(nil, "links: [{name: old, servers: %q, topics: 't*', %s}]", server, settings), 0o600))
	return file
}

func startTarget(t *testing.T, server, settings string, flags ...string) target {
	file := linksFile(t, server, settings)
	return target{nodetest.Start(t, append(flags, "--links-file="+file)...), t, file}
}

// link runs "broker link" and returns its output and error as text.
func (b target) link(args ...string) string {
	var out bytes.Buffer
	root := &cobra.Command{SilenceErrors: true, SilenceUsage: true}
	root.AddCommand(cli.Commands(cli.Options{Out: &out, Err: io.Discard, Getenv: func(string) string { return "" }, LinkConverter: node.LinkConverter})...)
	root.SetArgs(append([]string{"link", "--broker", b.ClientAddr}, args...))
	if err := root.ExecuteContext(b.t.Context()); err != nil {
		fmt.Fprint(&out, "error: ", err)
	}
	return out.String()
}

func (b target) expect(want string, args ...string) {
	b.t.Helper()
	if got := b.link(args...); !strings.Contains(got, want) || strings.Contains(got, "error: ") && !strings.HasPrefix(want, "error: ") {
		b.t.Fatalf("link %s: want %q, got:\n%s", args, want, got)
	}
}

// awaitPartition returns partition 0 of the first topic once it meets a condition.
func (b target) awaitPartition(description string, ok func(report.Partition) bool) (p report.Partition) {
	b.t.Helper()
	defer func() {
		if b.t.Failed() {
			b.t.Log(b.link("status"))
		}
	}()
	nodetest.Await(b.t, description, func() bool {
		var links []report.Link
		if b.Do("GET /v1/links", "", &links); len(links[0].Topics) > 0 {
			p = links[0].Topics[0].Partitions[0]
		}
		return ok(p)
	})
	return p
}

// read describes the first n committed records of partition 0 of topic t.
func read(t *testing.T, server string, n int) (records []string) {
	c := connect(t, server, kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"t": {0: kgo.NewOffset().AtStart()}}))
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	for len(records) < n {
		fetches := c.PollFetches(ctx)
		must(t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) {
			records = append(records, fmt.Sprintf("%d %d %q %q %q", r.Offset, r.Timestamp.UnixMilli(), r.Key, r.Value, r.Headers))
		})
	}
	return records
}

func TestMoveFromKafka(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	fake, err := kfake.NewCluster(kfake.NumBrokers(2))
	must(t, err)
	t.Cleanup(fake.Close)
	ctx, source := t.Context(), fake.ListenAddrs()[0]
	admin := kadm.NewClient(connect(t, source))
	_, err = admin.CreateTopic(ctx, 1, 1, map[string]*string{"retention.ms": new("-1"), "segment.index.bytes": new("1024")}, "t")
	must(t, err)
	record := func(value string) *kgo.Record {
		return &kgo.Record{Topic: "t", Key: []byte("k"), Value: bytes.Repeat([]byte(value), 100), Timestamp: time.UnixMilli(1e12), Headers: []kgo.RecordHeader{{Key: "h"}}}
	}
	for _, codec := range []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()} {
		must(t, connect(t, source, kgo.ProducerBatchCompression(codec)).ProduceSync(ctx, record("a"), record("b")).FirstErr())
	}
	txn := connect(t, source, kgo.TransactionalID("x"))
	for _, commit := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} { // offsets 10 to 13
		must(t, txn.BeginTransaction())
		must(t, txn.ProduceSync(ctx, record(fmt.Sprint(commit))).FirstErr())
		must(t, txn.EndTransaction(ctx, commit))
	}
	at := func(offset int64) (o kadm.Offsets) {
		o.AddOffset("t", 0, offset, 57)
		return o
	}
	_, err = admin.DeleteRecords(ctx, at(2))
	must(t, err)
	must(t, admin.CommitAllOffsets(ctx, "g", at(12)))

	b := startTarget(t, source, "")
	b.expect("segment.index.bytes=1024: has no effect", "check", "--file", b.file)
	b.awaitPartition("the backlog", func(p report.Partition) bool { return p.End == 14 })
	b.expect("Groups at the source's offsets:\n  g\n", "sync", "old", "g")
	committed, err := kadm.NewClient(connect(t, b.KafkaAddr)).FetchOffsets(ctx, "g")
	if o, _ := committed.Lookup("t", 0); err != nil || o.At != 12 || o.LeaderEpoch != -1 {
		t.Errorf("committed %+v, %v", o, err)
	}
	resp, err := http.Post(b.URL+"/v1/topic/t/messages", "text/plain", strings.NewReader("x"))
	if must(t, err); resp.Body.Close() != nil || resp.StatusCode != http.StatusConflict {
		t.Errorf("an HTTP write to a mirror: %s", resp.Status)
	}

	must(t, txn.BeginTransaction())
	must(t, txn.ProduceSync(ctx, record("open")).FirstErr())
	b.awaitPartition("the open transaction", func(p report.Partition) bool { return p.Lag() == 1 })
	b.expect("error: gave up after 0s (--wait): topic t: partition 0: the source has an open transaction", "promote", "old", "--wait=0s")
	must(t, txn.EndTransaction(ctx, kgo.TryAbort))
	_, err = admin.CreatePartitions(ctx, 1, "t")
	must(t, err)

	// A producer writes through the promotion. Its offsets must be consecutive from 16 on.
	var acked atomic.Int64
	var stop atomic.Bool
	var writing sync.WaitGroup
	producer := connect(t, b.KafkaAddr, kgo.MaxBufferedRecords(20), kgo.ProducerLinger(0))
	writing.Go(func() {
		for i := int64(0); !stop.Load(); i++ {
			producer.Produce(ctx, record("w"), func(r *kgo.Record, err error) {
				if acked.Add(1); err != nil || r.Offset != 16+i {
					t.Errorf("record %d: offset %d, %v", i, r.Offset, err)
					stop.Store(true)
				}
			})
		}
	})
	defer writing.Wait()
	defer stop.Store(true)
	nodetest.Await(t, "forwarded writes", func() bool { return acked.Load() > 50 || t.Failed() })
	b.expect("t is promoted", "promote", "old", "--quiet-period=300ms")
	ends, err := admin.ListEndOffsets(ctx, "t")
	must(t, err)
	forwarded := ends["t"][0].Offset - 16
	nodetest.Await(t, "local writes", func() bool { return acked.Load() > forwarded+50 || t.Failed() })
	stop.Store(true)
	writing.Wait()
	must(t, producer.Flush(ctx))

	want := read(t, source, 9+int(forwarded))
	if got := read(t, b.KafkaAddr, 9+int(acked.Load())); forwarded < 50 || !slices.Equal(got[:len(want)], want) || len(got) != 9+int(acked.Load()) {
		t.Errorf("%d forwarded of %d; the mirror has %d records and the source %d:\n%.60q\n%.60q", forwarded, acked.Load(), len(got), len(want), got[:12], want[:12])
	}
	var topic struct {
		Partitions int
		Config     map[string]any
	}
	if b.Do("GET /v1/topics/t", "", &topic); topic.Partitions != 2 || topic.Config["retentionMs"] != -1.0 || topic.Config["partitioner"] != "murmur2" {
		t.Errorf("topic: %+v", topic)
	}
	b.expect("", "sync", "old")
	must(t, connect(t, source).ProduceSync(ctx, record("straggler")).FirstErr())
	if got := b.link("sync", "old"); !strings.Contains(got, "a producer still writes there") {
		t.Errorf("after a write to the source: %s", got)
	}
}

func TestFailoverBetweenSkeinClusters(t *testing.T) {
	t.Parallel()
	source := nodetest.Start(t, "--default-partitioner=ring")
	source.Create("t", 1)
	source.Add("t", 0, client.Record{Value: []byte("a")}, client.Record{Value: []byte("b")})
	source.Do("POST /v1/groups/native/seek", `{"topic":"t","to":"offset","offset":1}`, nil)
	source.Do("PATCH /v1/groups/native/config", `{"maxDeliveries":9}`, nil)
	b := startTarget(t, source.KafkaAddr, "read-only: true, rate-limit: 1MiB, http-servers: '"+source.URL+"'")
	b.awaitPartition("the records", func(p report.Partition) bool { return p.End == 2 && p.SourceEnd != nil })
	b.expect("native", "sync", "old", "native")
	if got := b.link("status"); strings.Contains(got, "http-servers") {
		t.Errorf("with http-servers: %s", got)
	}
	var topic topology.Topic
	if b.Do("GET /v1/topics/t", "", &topic); topic.Partitioner() != topology.PartitionerRing {
		t.Errorf("keys would change partitions: the partitioner is %s", topic.Partitioner())
	}
	var settings struct{ MaxDeliveries int }
	if b.Do("GET /v1/groups/native/config", "", &settings); settings.MaxDeliveries != 9 || b.Committed("native", "t", 0) != 1 {
		t.Errorf("the group is at %d, with %+v", b.Committed("native", "t", 0), settings)
	}
	if err := connect(t, b.KafkaAddr).ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr(); err == nil {
		t.Error("a read-only link accepted a write")
	}
	source.Stop()
	rejected, err := http.Post(b.URL+"/v1/topic/t/messages", "text/plain", strings.NewReader("x"))
	must(t, err)
	defer rejected.Body.Close()
	if advice, _ := io.ReadAll(rejected.Body); rejected.StatusCode != http.StatusConflict || !bytes.Contains(advice, []byte("broker link failover")) {
		t.Errorf("a write to the standby: %s: %s", rejected.Status, advice)
	}
	b.awaitPartition("the outage", func(p report.Partition) bool { return p.Problem != "" })
	b.expect(">=0", "status")
	page, err := http.Get(b.URL + "/ui/cluster/links")
	must(t, err)
	defer page.Body.Close()
	if html, _ := io.ReadAll(page.Body); !bytes.Contains(html, []byte("Retrying")) || !bytes.Contains(html, []byte("at least 0")) {
		t.Errorf("the console shows:\n%s", html)
	}
	b.expect("error: nothing was changed", "failover", "old")
	b.expect("t/0: mirrored up to offset 2; loses 0 known offsets", "failover", "old", "--yes")
	idle := b.Group("native").Partitions[0].Lag
	b.Add("t", 0, client.Record{Value: []byte("c")})
	if lag := b.Group("native").Partitions[0].Lag; idle != 1 || lag != 2 {
		t.Errorf("a lag of %d, and %d after a new record: the margin must not count", idle, lag)
	}
	var offsets []int64
	for _, r := range b.Stored("t", 0) {
		offsets = append(offsets, r.Offset)
	}
	if !slices.Equal(offsets, []int64{0, 1, 1_000_002}) {
		t.Errorf("records at %v", offsets)
	}
}

func TestRecreatedTopicStopsTheMirror(t *testing.T) {
	t.Parallel()
	source := nodetest.Start(t)
	source.Create("t", 1)
	source.Add("t", 0, client.Record{Value: []byte("a")})
	b := startTarget(t, source.KafkaAddr, "")
	b.awaitPartition("the record", func(p report.Partition) bool { return p.End == 1 })
	source.Do("DELETE /v1/topics/t", "", nil)
	source.Create("t", 1)
	source.Add("t", 0, client.Record{Value: []byte("b")}, client.Record{Value: []byte("c")})
	if p := b.awaitPartition("the failure", func(p report.Partition) bool { return p.Failed }); p.End != 1 || !strings.Contains(p.Problem, "recreated") {
		t.Errorf("%+v", p)
	}
	b.expect("error: gave up", "promote", "old", "--wait=0s")
}
