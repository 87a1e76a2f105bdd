//go:build cluster

package kafkaproto

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// txnLog writes the same records to topic "t" and to a compacted topic with the same leader. A value
// begins with a label, such as "rec:aborted-3;".
type txnLog struct {
	*fetchedLog
	producers []*kgo.Client // one for each codec
	plain     *kgo.Client
	compacted string        // the topic
	records   []*kgo.Record // of "t"
	lastTime  time.Time
}

var labelPattern = regexp.MustCompile(`rec:([a-z]+-\d+);`)

func labelsIn(text []byte) (labels []string) {
	for _, m := range labelPattern.FindAllSubmatch(text, -1) {
		labels = append(labels, string(m[1]))
	}
	return labels
}

func must[T any](v T, err error) func(testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

func startTxnLog(t *testing.T) *txnLog {
	l := &txnLog{fetchedLog: startFetchedLog(t, "1KiB"), lastTime: time.Now().Add(-time.Hour)}
	config := map[string]*string{"cleanup.policy": new("compact"), "segment.ms": new("1000"), "min.cleanable.dirty.ratio": new("0.01")}
	leaderOf := func(topic string) int { return l.Broker(0).Topic(t, topic).Logs[0].Leader }
	for l.compacted == "" || leaderOf(l.compacted) != leaderOf("t") {
		l.compacted += "c"
		must(kadm.NewClient(l.direct).CreateTopic(t.Context(), 1, -1, config, l.compacted))(t)
	}
	l.plain = l.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	for i, codec := range []kgo.CompressionCodec{
		kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression(),
	} {
		l.producers = append(l.producers, l.client(kgo.TransactionalID(fmt.Sprint("p", i)), kgo.TransactionTimeout(10*time.Minute), kgo.ProducerBatchCompression(codec)))
	}
	return l
}

// write appends a record for each key. The values are large enough for sendfile, and compress.
func (l *txnLog) write(cl *kgo.Client, kind string, keys ...string) {
	l.t.Helper()
	if cl != l.plain {
		_ = cl.BeginTransaction() // fails within a transaction
	}
	var records []*kgo.Record
	for _, key := range keys {
		value := fmt.Appendf(nil, `"rec:%s-%d;`, kind, len(l.records))
		for len(value) < 70_000 {
			value = append(append(value, rand.Text()...), "........"...)
		}
		l.lastTime = l.lastTime.Add(time.Second)
		r := kgo.Record{Topic: "t", Key: []byte(key), Value: append(value, '"'), Timestamp: l.lastTime}
		compacted := r
		compacted.Topic = l.compacted
		records, l.records = append(records, &r, &compacted), append(l.records, &r)
	}
	must(0, cl.ProduceSync(l.t.Context(), records...).FirstErr())(l.t)
}

func (l *txnLog) finish(cl *kgo.Client, how kgo.TransactionEndTry) {
	l.t.Helper()
	must(0, cl.EndTransaction(l.t.Context(), how))(l.t)
}

// labels returns the labels of the records of the given kinds. With compacted, only the last of each key.
func (l *txnLog) labels(compacted bool, kinds ...string) (labels []string) {
	seen := map[string]bool{}
	for _, r := range slices.Backward(l.records) {
		label := labelsIn(r.Value)[0]
		if kind, _, _ := strings.Cut(label, "-"); slices.Contains(kinds, kind) && !(compacted && seen[string(r.Key)]) {
			labels, seen[string(r.Key)] = append(labels, label), true
		}
	}
	slices.Reverse(labels)
	return labels
}

// fetch sends one Fetch to a broker, and returns the labels and the offset after them.
func (l *txnLog) fetch(t testing.TB, broker int, topic string, isolation int8, offset int64, wait time.Duration) (labels []string, next int64, p kmsg.FetchResponseTopicPartition) {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(int16(kmsg.Fetch), 12)
	cl := must(kgo.NewClient(kgo.SeedBrokers(l.Hosts[broker]), kgo.MaxVersions(versions)))(t)
	defer cl.Close()
	req, want := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	want.FetchOffset, want.PartitionMaxBytes = offset, 1<<20
	req.IsolationLevel, req.MinBytes, req.MaxWaitMillis = isolation, 1, int32(wait.Milliseconds())
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{want}}}
	p = must(req.RequestWith(t.Context(), cl.SeedBrokers()[0]))(t).Topics[0].Partitions[0]
	// The client filters nothing, so the broker must.
	got, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: offset}, &p, kgo.DefaultDecompressor(), nil)
	if got.Err != nil && !kerr.IsRetriable(got.Err) {
		t.Fatalf("fetch at %d: %v", offset, got.Err)
	}
	for _, r := range got.Records {
		labels = append(labels, labelsIn(r.Value)...)
	}
	return labels, next, p
}

// fetchAll fetches until it is at the end and the broker reports these bounds.
func (l *txnLog) fetchAll(t testing.TB, broker int, topic string, isolation int8, stable int64) (labels []string) {
	var offset int64
	harness.Eventually(t, time.Minute, "the fetch to reach its end", func() bool {
		more, next, p := l.fetch(t, broker, topic, isolation, offset, 0)
		labels, offset = append(labels, more...), next
		return p.LastStableOffset == stable && p.HighWatermark == l.end && offset == [...]int64{l.end, stable}[isolation]
	})
	return labels
}

// stream returns the first n labels of an event stream. It calls opened once the stream has its start.
func stream(t testing.TB, b *harness.Broker, query string, n int, opened func()) (labels []string) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	req := must(http.NewRequestWithContext(ctx, "GET", b.URL(harness.AdminPort, "/v1/topic/"+query), nil))(t)
	resp := must(http.DefaultClient.Do(req))(t)
	defer resp.Body.Close()
	opened()
	for in := bufio.NewReader(resp.Body); len(labels) < n; {
		labels = append(labels, labelsIn(must(in.ReadBytes('\n'))(t))...)
	}
	return labels
}

// poll polls until it has n labels, and once more.
func poll(t testing.TB, b *harness.Broker, consumer string, n int) (labels []string) {
	harness.Eventually(t, time.Minute, "the records to be polled", func() bool {
		done := len(labels) >= n
		records, _, err := b.Poll(consumer, "")
		for _, r := range records {
			labels = append(labels, labelsIn(r.Value)...)
		}
		return done && err == nil
	})
	return labels
}

// readPath returns the labels that one way of reading yields at a broker. A path that cannot tell where
// the log ends stops after n.
type readPath func(t *testing.T, broker int, topic string, stable int64, n int) []string

func (l *txnLog) readPaths() map[string]readPath {
	connect := func(t *testing.T, broker int) (context.Context, *client.Client) {
		c := must(client.New(client.Config{Servers: []string{l.Broker(broker).URL(harness.AdminPort, "")}}))(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		t.Cleanup(func() { cancel(); c.Close() })
		return ctx, c
	}
	return map[string]readPath{
		"Kafka fetch": func(t *testing.T, broker int, topic string, stable int64, _ int) []string {
			return l.fetchAll(t, broker, topic, 1, stable)
		},
		"Kafka session": func(t *testing.T, _ int, topic string, _ int64, n int) (labels []string) {
			cl := must(kgo.NewClient(kgo.SeedBrokers(l.Hosts...), kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxPartitionBytes(300_000)))(t)
			defer cl.Close()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			for len(labels) < n && ctx.Err() == nil {
				cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) { labels = append(labels, labelsIn(r.Value)...) })
			}
			return labels
		},
		"JSON read": func(t *testing.T, broker int, topic string, stable int64, _ int) (labels []string) {
			records, damaged, next := l.Broker(broker).ReadPartition(t, topic, 0, 0)
			if len(damaged) > 0 || next != stable {
				t.Errorf("the read ended at %d with damage %v, want %d", next, damaged, stable)
			}
			for _, r := range records {
				labels = append(labels, labelsIn(r.Value)...)
			}
			return labels
		},
		"batch read": func(t *testing.T, broker int, topic string, _ int64, _ int) (labels []string) {
			ctx, c := connect(t, broker)
			for r, err := range c.Read(ctx, topic, 0, client.FromEarliest().ToEnd()) {
				labels = append(labels, labelsIn(must(r, err)(t).Value)...)
			}
			return labels
		},
		"JSON poll": func(t *testing.T, broker int, topic string, _ int64, n int) []string {
			id := rand.Text()
			l.Broker(broker).Register(t, id, id, topic)
			return poll(t, l.Broker(broker), id, n)
		},
		"batch poll": func(t *testing.T, broker int, topic string, _ int64, n int) (labels []string) {
			ctx, c := connect(t, broker)
			consumer := must(c.Consumer(client.ConsumerConfig{Group: rand.Text(), Topics: []string{topic}, StartAt: client.Earliest, MaxBytes: 300_000}))(t)
			defer consumer.Close(ctx)
			for len(labels) < n {
				for _, r := range must(consumer.Poll(ctx, 1000))(t) {
					labels = append(labels, labelsIn(r.Value)...)
				}
			}
			return labels
		},
		"stream": func(t *testing.T, broker int, topic string, _ int64, n int) []string {
			return stream(t, l.Broker(broker), topic+"/stream?from=earliest", n, func() {})
		},
		"group stream": func(t *testing.T, broker int, topic string, _ int64, n int) []string {
			return stream(t, l.Broker(broker), topic+"/stream?group="+rand.Text()+"&consumerId="+rand.Text(), n, func() {})
		},
		"console": func(t *testing.T, broker int, topic string, _ int64, _ int) []string {
			page := l.Broker(broker).Must(t, http.StatusOK, "GET", harness.AdminPort, "/ui/topic?from=oldest&topic="+topic, "")
			return slices.Compact(labelsIn([]byte(page.Body)))
		},
	}
}

// checkPaths runs every path at the given brokers.
func (l *txnLog) checkPaths(stage, topic string, stable int64, want []string, brokers ...int) {
	for name, read := range l.readPaths() {
		for _, broker := range brokers {
			l.t.Run(fmt.Sprintf("%s/%s/broker %d", stage, name, broker), func(t *testing.T) {
				if got := read(t, broker, topic, stable, len(want)); !slices.Equal(got, want) {
					t.Errorf("got  %v\nwant %v", got, want)
				}
			})
		}
	}
}

func (l *txnLog) listOffset(isolation int8, timestamp int64) int64 {
	l.t.Helper()
	req, p := kmsg.NewPtrListOffsetsRequest(), kmsg.NewListOffsetsRequestTopicPartition()
	req.IsolationLevel, p.Timestamp = isolation, timestamp
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{p}}}
	got := must(req.RequestWith(l.t.Context(), l.direct))(l.t).Topics[0].Partitions[0]
	return must(got.Offset, kerr.ErrorForCode(got.ErrorCode))(l.t)
}

// awaitMarkers waits until the given number of offsets follows the last record.
func (l *txnLog) awaitMarkers(n int64) {
	l.end = l.records[len(l.records)-1].Offset + 1 + n
	harness.Eventually(l.t, time.Minute, "the markers", func() bool { return l.listOffset(0, -1) == l.end })
}

// checkLag expects a group to have no lag, in every view of it.
func (l *txnLog) checkLag(b *harness.Broker, group string) {
	l.t.Helper()
	var detail topology.GroupDetail
	var list struct{ Groups []topology.GroupSummary }
	var monitor struct {
		Lag        int64
		Partitions []struct{ LogEnd topology.Offset }
	}
	b.MustJSON(l.t, &detail, "GET", harness.AdminPort, "/v1/groups/"+group, "")
	b.MustJSON(l.t, &list, "GET", harness.AdminPort, "/v1/groups", "")
	b.MustJSON(l.t, &monitor, "GET", harness.AdminPort, "/v1/groups/"+group+"/lag", "")
	summary := list.Groups[slices.IndexFunc(list.Groups, func(g topology.GroupSummary) bool { return g.Name == group })]
	if p := detail.Partitions[0]; p.Lag != 0 || p.End != *p.Committed || summary.Lag != 0 || monitor.Lag != 0 {
		l.t.Errorf("group %s is at %d of %d, with lag %d, listed lag %d and monitored lag %d", group, *p.Committed, p.End, p.Lag, summary.Lag, monitor.Lag)
	}
	if described, monitored := detail.Partitions[0].End, monitor.Partitions[0].LogEnd; described != monitored {
		l.t.Errorf("group %s has the described end %d, but the monitored end %d", group, described, monitored)
	}
}

// X10 and X11 on every read path, over transactions in every codec.
func TestReadPathsHonorTransactions(t *testing.T) {
	t.Parallel()
	l := startTxnLog(t)
	for i, cl := range l.producers {
		other, key := l.producers[(i+1)%len(l.producers)], fmt.Sprint("k", i)
		l.write(cl, "committed", key, key)
		l.write(other, "aborted", key, "never")
		l.write(l.plain, "plain", "plain")
		l.finish(cl, kgo.TryCommit)
		l.finish(other, kgo.TryAbort)
	}
	l.write(l.producers[0], "committed", "last")
	l.finish(l.producers[0], kgo.TryCommit)
	last := l.records[len(l.records)-1]
	l.write(l.producers[0], "aborted", "last")
	l.finish(l.producers[0], kgo.TryAbort)
	l.awaitMarkers(1)
	leader := l.leader()
	follower := (leader + 1) % 3
	b := l.Broker(follower)
	stable, want := l.end, l.labels(false, "committed", "plain")

	// These groups have read the last committed record, and stay there.
	b.Must(t, http.StatusOK, "POST", harness.AdminPort, "/v1/groups/idle/seek", `{"topic":"t","to":"earliest"}`)
	b.Must(t, http.StatusOK, "POST", harness.AdminPort, "/v1/groups/idle/seek", fmt.Sprintf(`{"topic":"t","partition":0,"to":"offset","offset":%d}`, last.Offset+1))
	var offsets kadm.Offsets
	offsets.AddOffset("t", 0, last.Offset+1, -1)
	must(0, kadm.NewClient(l.direct).CommitAllOffsets(t.Context(), "idle-kafka", offsets))(t)
	var past kadm.Offsets // this one has also read the trailing markers
	past.AddOffset("t", 0, l.end, -1)
	must(0, kadm.NewClient(l.direct).CommitAllOffsets(t.Context(), "past", past))(t)
	l.checkLag(b, "past")
	checkLag := func() {
		for _, group := range []string{"idle", "idle-kafka"} {
			l.checkLag(b, group)
			l.checkLag(l.Broker(leader), group)
		}
	}
	checkLag()

	opener := l.producers[2]
	l.write(opener, "open", "k0")
	opened := l.records[len(l.records)-1]
	l.write(l.plain, "held", "k1")
	l.awaitMarkers(0)
	checkLag()
	l.checkPaths("open", "t", stable, want, leader, follower)
	for _, broker := range []int{leader, follower} {
		if got, all := l.fetchAll(t, broker, "t", 0, stable), l.labels(false, "committed", "plain", "aborted", "open", "held"); !slices.Equal(got, all) {
			t.Errorf("read_uncommitted at broker %d: got %v, want %v", broker, got, all)
		}
	}
	l.checkEnds(b, last, opened)
	l.checkRetries(b, last.Offset, last.Offset+2)

	compacted := l.labels(true, "committed", "plain")
	for broker := range 3 {
		harness.Eventually(t, time.Minute, "compaction", func() bool {
			return slices.Equal(l.fetchAll(t, broker, l.compacted, 0, stable), append(slices.Clone(compacted), l.labels(false, "open", "held")...))
		})
	}
	l.checkPaths("compacted", l.compacted, stable, compacted, leader, follower)

	// The leader returns with an empty disk, which repair fills too slowly to matter.
	l.Kill(leader)
	l.Wipe(t, leader)
	l.Start(t, leader)
	harness.Eventually(t, time.Minute, "the leader to return", func() bool { return l.serves(leader) })
	l.checkPaths("wiped", "t", stable, want, leader)
	l.checkPaths("wiped and compacted", l.compacted, stable, compacted, leader)
	checkLag()

	l.checkWakeUps(stable, []int{leader, follower}, func() { l.finish(opener, kgo.TryCommit) })
}

// checkEnds checks every report of the end of the log, while opened begins an open transaction.
func (l *txnLog) checkEnds(b *harness.Broker, last, opened *kgo.Record) {
	t, stable := l.t, opened.Offset
	read := func(status int, query string) (a harness.ReadAnswer) {
		body := b.Must(t, status, "GET", harness.AdminPort, "/v1/topic/t/partitions/0/records?"+query, "").Body
		must(0, json.Unmarshal([]byte(body), &a))(t)
		return a
	}
	seek := func(to string) int64 {
		var out struct{ Positions []struct{ To int64 } }
		b.MustJSON(t, &out, "POST", harness.AdminPort, "/v1/groups/sought/seek", `{"topic":"t",`+to+`}`)
		return out.Positions[0].To
	}
	var topic core.TopicInfo
	b.MustJSON(t, &topic, "GET", harness.AdminPort, "/v1/topics/t", "")
	future := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
	for name, c := range map[string][2]int64{
		"latest, uncommitted":        {l.listOffset(0, core.TimeLatest), l.end},
		"latest, committed":          {l.listOffset(1, core.TimeLatest), stable},
		"earliest, committed":        {l.listOffset(1, core.TimeEarliest), 0},
		"time, committed":            {l.listOffset(1, l.records[1].Timestamp.UnixMilli()), 1},
		"highest time is a marker's": {l.listOffset(1, core.TimeMax), stable - 1},
		"read at the stable offset":  {read(200, fmt.Sprint("offset=", stable)).Next, stable},
		"read beyond it":             {read(200, fmt.Sprint("offset=", stable+1)).Next, stable + 1},
		"read at a future time":      {read(200, "time="+future).Next, stable},
		"read beyond the end":        {read(416, "offset=999999").HighWatermark, last.Offset + 1},
		"read of the last record":    {read(200, "last=1").Records[0].Offset, last.Offset},
		"seek to latest":             {seek(`"to":"latest"`), stable},
		"seek to a future time":      {seek(`"to":"time","time":"` + future + `"`), stable},
		"topic description":          {int64(*topic.Logs[0].StableOffset), stable},
	} {
		if c[0] != c[1] {
			t.Errorf("%s: got offset %d, want %d", name, c[0], c[1])
		}
	}
}

// checkRetries asks for two records again, and expects only the committed one, also as a dead letter.
func (l *txnLog) checkRetries(b *harness.Broker, committed, aborted int64) {
	t := l.t
	b.Must(t, http.StatusOK, "PATCH", harness.AdminPort, "/v1/groups/sought/config", `{"maxDeliveries":1}`)
	redeliver := func(offset int64, wantStatus int) {
		b.Must(t, wantStatus, "POST", harness.AdminPort, "/v1/groups/sought/redeliver", fmt.Sprintf(`{"topic":"t","partition":0,"offset":%d}`, offset))
	}
	redeliver(aborted, http.StatusGone)
	redeliver(committed, http.StatusNoContent)
	b.Register(t, "retrier", "sought", "t")
	records, id, err := b.Poll("retrier", "wait=30s")
	if err != nil || len(records) != 1 || records[0].Offset != committed {
		t.Fatalf("got %d records and %v, want offset %d", len(records), err, committed)
	}
	b.Must(t, http.StatusNoContent, "POST", harness.AdminPort, "/v1/consumer/nack?consumerId=retrier",
		fmt.Sprintf(`{"ack":%q,"records":[{"topic":"t","partition":0,"offset":%d}]}`, id, committed))
	b.Register(t, "undertaker", "undertaker", "dlq.sought")
	if got, want := poll(t, b, "undertaker", 1), labelsIn(records[0].Value); !slices.Equal(got, want) {
		t.Errorf("the dead letters are %v, want %v", got, want)
	}
}

// checkWakeUps parks readers at the stable offset, or at "latest". They must get the whole transaction
// once it commits, and the record that it held back.
func (l *txnLog) checkWakeUps(stable int64, brokers []int, commit func()) {
	t, want := l.t, l.labels(false, "open", "held")
	type result struct {
		name   string
		labels []string
	}
	results, ready := make(chan result, 16), make(chan struct{}, 16)
	started := 0
	for _, broker := range brokers {
		b, id := l.Broker(broker), fmt.Sprint("parked", broker)
		b.Must(t, http.StatusOK, "PUT", harness.AdminPort, "/v1/consumer/register?topic=t&from=latest&consumerId="+id+"&group="+id, "")
		if got := poll(t, b, id, 0); len(got) > 0 {
			t.Fatalf("a new group got %v", got)
		}
		get := func(method, path string) []string {
			ready <- struct{}{}
			r, _ := b.Do(method, harness.AdminPort, path, nil)
			return labelsIn([]byte(r.Body))
		}
		for name, read := range map[string]func() []string{
			"read": func() []string {
				return get("GET", fmt.Sprintf("/v1/topic/t/partitions/0/records?wait=30s&offset=%d", stable))
			},
			"poll": func() []string {
				return get("POST", "/v1/consumer/poll?wait=30s&consumerId="+id)
			},
			"stream": func() []string { return stream(t, b, "t/stream", len(want), func() { ready <- struct{}{} }) },
			"fetch": func() []string {
				ready <- struct{}{}
				labels, _, _ := l.fetch(t, broker, "t", 1, stable, 30*time.Second)
				return labels
			},
		} {
			started++
			go func() {
				r := result{name: fmt.Sprint(name, " at broker ", broker)}
				defer func() { results <- r }()
				r.labels = read()
			}()
		}
	}
	for range started {
		<-ready
	}
	select {
	case r := <-results:
		t.Fatalf("%s returned %v before the commit", r.name, r.labels)
	case <-time.After(300 * time.Millisecond):
	}
	commit()
	committedAt := time.Now()
	for range started {
		if r := <-results; !slices.Equal(r.labels, want) || time.Since(committedAt) > 20*time.Second {
			t.Errorf("%s returned %v after %v, want %v", r.name, r.labels, time.Since(committedAt), want)
		}
	}
}
