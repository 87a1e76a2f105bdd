//go:build cluster

package cluster

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// tiered is a cluster with a topic "tiered" of one partition, whose records leave the disks after a
// second. Each value is its record's offset, and its timestamp that many milliseconds after tieredEpoch.
type tiered struct {
	*harness.Cluster
	t       *testing.T
	archive string
	offsets []int64 // of the committed records
	end     int64
}

const (
	tieredTopic = "tiered"
	tieredEpoch = 1_600_000_000_000
)

func startTiered(t *testing.T) *tiered {
	c := &tiered{t: t, archive: filepath.Join(t.TempDir(), "archive")}
	check(t, os.Mkdir(c.archive, 0o755))
	c.Cluster = harness.StartCluster(t, harness.ClusterOptions{Env: map[string]string{
		"SKEIN_KAFKA_PORT": strconv.Itoa(harness.KafkaPort), "SKEIN_ARCHIVE_URL": "file://" + c.archive,
	}})
	configs := map[string]*string{"remote.storage.enable": new("true"), "local.retention.ms": new("1000")}
	_, err := kadm.NewClient(c.kafka()).CreateTopic(t.Context(), 1, -1, configs, tieredTopic)
	check(t, err)
	return c
}

func (c *tiered) kafka(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(c.Live()[0].Addr(harness.KafkaPort)), kgo.DefaultProduceTopic(tieredTopic),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.FetchMaxWait(200*time.Millisecond))...)
	check(c.t, err)
	c.t.Cleanup(client.Close)
	return client
}

func (c *tiered) log() harness.LogInfo { return c.Live()[0].Topic(c.t, tieredTopic).Logs[0] }

func (c *tiered) produce(client *kgo.Client, n int, commit bool) {
	var records []*kgo.Record
	for ; len(records) < n; c.end++ {
		records = append(records, &kgo.Record{Value: strconv.AppendInt(nil, c.end, 10), Timestamp: time.UnixMilli(tieredEpoch + c.end)})
		if commit {
			c.offsets = append(c.offsets, c.end)
		}
	}
	defer time.AfterFunc(time.Minute, client.Close).Stop() // a delivery timeout would count from the timestamps
	check(c.t, client.ProduceSync(c.t.Context(), records...).FirstErr())
}

// produceRaw sends the first batch of a producer to the leader, and returns its offset.
func (c *tiered) produceRaw(producer, offset int64) (base int64) {
	record := kmsg.Record{Value: strconv.AppendInt(nil, offset, 10)}
	record.Length = int32(len(record.AppendTo(nil)) - 1)
	batch := (&kmsg.RecordBatch{
		Magic: 2, FirstTimestamp: tieredEpoch + offset, MaxTimestamp: tieredEpoch + offset, ProducerID: producer, NumRecords: 1, Records: record.AppendTo(nil),
	}).AppendTo(nil)
	binary.BigEndian.PutUint32(batch[8:], uint32(len(batch)-12))
	binary.BigEndian.PutUint32(batch[17:], crc32.Checksum(batch[21:], crc32.MakeTable(crc32.Castagnoli)))
	client := c.kafka()
	harness.Eventually(c.t, time.Minute, "the leader accepts the batch", func() bool {
		req := &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 5000, Topics: []kmsg.ProduceRequestTopic{
			{Topic: tieredTopic, TopicID: uuid.MustParse(c.Live()[0].Topic(c.t, tieredTopic).ID), Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}},
		}}
		resp, err := req.RequestWith(c.t.Context(), client.Broker(c.log().Leader))
		if err != nil {
			return false
		}
		result := resp.Topics[0].Partitions[0]
		if err = kerr.ErrorForCode(result.ErrorCode); !kerr.IsRetriable(err) {
			check(c.t, err)
		}
		base = result.BaseOffset
		return err == nil
	})
	return base
}

// localStart returns where a broker's copy begins, or -1 if it has none.
func (c *tiered) localStart(b *harness.Broker) int64 {
	var page struct {
		Logs []struct {
			Name      string
			Positions bool
			Start     int64
		}
	}
	b.MustJSON(c.t, &page, "GET", harness.AdminPort, fmt.Sprintf("/v1/brokers/%d/logs", c.Ordinal(b)), "")
	for _, l := range page.Logs {
		if l.Name == tieredTopic && !l.Positions {
			return l.Start
		}
	}
	return -1
}

func (c *tiered) awaitEviction() {
	c.t.Helper()
	harness.Eventually(c.t, time.Minute, "all records have left the disks", func() bool {
		return !slices.ContainsFunc(c.Live(), func(b *harness.Broker) bool { return c.localStart(b) != c.end })
	})
}

func (c *tiered) read(b *harness.Broker, query string) harness.Response {
	r, err := b.Do("GET", harness.AdminPort, "/v1/topic/"+tieredTopic+"/partitions/0/records?"+query, nil)
	check(c.t, err)
	return r
}

// checkReads reads the topic from its start on every path, through every broker.
func (c *tiered) checkReads(group string) {
	t := c.t
	t.Helper()
	compare := func(path string, values []string) {
		t.Helper()
		if got, want := strings.Join(values, " "), strings.Trim(fmt.Sprint(c.offsets), "[]"); got != want {
			t.Errorf("%s returned %d records instead of %d: %.100s", path, len(values), len(c.offsets), got)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, b := range c.Live() {
		harness.Eventually(t, time.Minute, "the archive is readable", func() bool { return c.read(b, "").Status == http.StatusOK })
		if start := b.Topic(t, tieredTopic).Logs[0].Start; start > c.offsets[0] {
			t.Errorf("%s reports the start %d", b.Host, start)
		}
		var values []string
		records, _, _ := b.ReadPartition(t, tieredTopic, 0, c.offsets[0])
		for _, r := range records {
			values = append(values, string(r.Value))
		}
		compare("a read at "+b.Host, values)

		req, _ := http.NewRequestWithContext(ctx, "GET", b.URL(harness.AdminPort, "/v1/topic/"+tieredTopic+"/stream?from=earliest"), nil)
		resp, err := http.DefaultClient.Do(req)
		check(t, err)
		values = nil
		for lines := bufio.NewScanner(resp.Body); len(values) < len(c.offsets) && lines.Scan(); {
			if _, value, ok := strings.Cut(lines.Text(), `"value":`); ok {
				values = append(values, strings.TrimRight(value, "}"))
			}
		}
		resp.Body.Close()
		compare("a stream from "+b.Host, values)
	}

	var values []string
	b := c.Live()[0]
	harness.Eventually(t, time.Minute, "a group has polled all records", func() bool {
		if len(values) == 0 && b.TryRegister(group, group, tieredTopic) != nil {
			return false
		}
		records, _, _ := b.Poll(group, "wait=1s")
		for _, r := range records {
			values = append(values, string(r.Value))
		}
		return len(values) >= len(c.offsets)
	})
	compare("polls", values)

	values = nil
	consumer := c.kafka(kgo.ConsumeTopics(tieredTopic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	for len(values) < len(c.offsets) && ctx.Err() == nil {
		for r := range consumer.PollFetches(ctx).RecordsAll() {
			values = append(values, string(r.Value))
		}
	}
	consumer.Close()
	compare("fetches", values)

	const earliest, earliestLocal, latestTiered = -2, -4, -5
	middle, admin := c.offsets[len(c.offsets)/2], kadm.NewClient(c.kafka())
	for timestamp, want := range map[int64]int64{tieredEpoch + middle: middle, earliest: c.offsets[0], earliestLocal: c.end, latestTiered: c.end - 1} {
		listed, err := admin.ListOffsetsAfterMilli(ctx, timestamp, tieredTopic)
		if found := listed[tieredTopic][0]; err != nil || found.Offset != want {
			t.Errorf("ListOffsets for %d: %+v, %v; want offset %d", timestamp, found, err, want)
		}
	}
}

func TestTieredTopicThroughFailures(t *testing.T) {
	t.Parallel()
	c := startTiered(t)
	producer, transactional := c.kafka(), c.kafka(kgo.TransactionalID("tiered"))
	c.produce(producer, 500, true)
	for _, commit := range []bool{false, true} {
		check(t, transactional.BeginTransaction())
		c.produce(transactional, 20, commit)
		check(t, transactional.EndTransaction(t.Context(), kgo.TransactionEndTry(commit)))
		c.end++
		harness.Eventually(t, time.Minute, "the marker is written", func() bool { return c.log().HighWatermark == c.end })
	}
	c.awaitEviction()
	between, first := time.Now(), c.end
	id, err := (&kmsg.InitProducerIDRequest{ProducerID: -1, ProducerEpoch: -1}).RequestWith(t.Context(), producer)
	check(t, err)
	c.produceRaw(id.ProducerID, first)
	c.offsets, c.end = append(c.offsets, first), first+1
	c.produce(producer, 100, true)
	c.awaitEviction()
	c.checkReads("first")
	if r := c.read(c.Broker(0), "maxRecords=1&time="+between.UTC().Format(time.RFC3339Nano)); !strings.Contains(r.Body, fmt.Sprintf(`"offset":%d,`, first)) {
		t.Errorf("a read by append time: %d %s; want offset %d", r.Status, r.Body, first)
	}

	t.Log("the leader's disk is replaced, and the others restart, so that no broker has seen the evicted records")
	leader := c.log().Leader
	c.Kill(0, 1, 2)
	c.Wipe(t, leader)
	c.StartAll(t)
	c.WaitServing(t, time.Minute)
	c.WaitWhole(t, wholeWithin)
	c.awaitEviction()
	if n := c.Broker(leader).Topic(t, tieredTopic).Logs[0].Bytes; n != 0 {
		t.Errorf("the new disk has copied %d bytes of evicted records", n)
	}
	if base := c.produceRaw(id.ProducerID, first); base != first {
		t.Errorf("a repeated batch got offset %d instead of %d", base, first)
	}
	c.checkReads("second")

	t.Log("records are deleted below the local start")
	deleted, err := kadm.NewClient(c.kafka()).DeleteRecords(t.Context(), kadm.OffsetsList{{Topic: tieredTopic, At: 250}}.Offsets())
	check(t, err)
	check(t, deleted.Error())
	c.offsets = c.offsets[250:]
	for _, b := range c.Live() {
		if r := c.read(b, "offset=249"); r.Status != http.StatusRequestedRangeNotSatisfiable {
			t.Errorf("a deleted record at %s: %d %s", b.Host, r.Status, r.Body)
		}
	}
	c.checkReads("third")
}

func TestTieredTopicThroughStoreOutage(t *testing.T) {
	t.Parallel()
	c := startTiered(t)
	producer := c.kafka()
	c.produce(producer, 100, true)
	c.awaitEviction()
	check(t, os.Rename(c.archive, c.archive+".away"))
	c.produce(producer, 100, true)
	leader := c.Broker(c.log().Leader)
	harness.Eventually(t, time.Minute, "uploads fail", func() bool { return leader.Metric(t, "skein_archive_errors_total") >= 3 })
	for _, b := range c.Live() {
		if start := c.localStart(b); start != 100 {
			t.Errorf("local start %d at %s during the outage", start, b.Host)
		}
		if r := c.read(b, "offset=0"); r.Status != http.StatusServiceUnavailable {
			t.Errorf("an evicted record at %s: %d %s", b.Host, r.Status, r.Body)
		}
		if records, _, _ := b.ReadPartition(t, tieredTopic, 0, 100); len(records) != 100 {
			t.Errorf("%d local records at %s", len(records), b.Host)
		}
	}
	check(t, os.Rename(c.archive+".away", c.archive))
	c.awaitEviction()
	c.checkReads("g")
}

// A forced recovery keeps the logical start, and assigns no offset that only the archive knows (O17).
func TestTieredTopicThroughRecovery(t *testing.T) {
	t.Parallel()
	c := startTiered(t)
	producer := c.kafka()
	c.produce(producer, 100, true)
	c.awaitEviction()
	c.WaitWhole(t, wholeWithin)
	c.Kill(0)
	harness.Eventually(t, time.Minute, "another broker leads", func() bool { return c.log().Leader != 0 })
	c.produce(c.kafka(), 100, true)
	c.awaitEviction()
	c.Kill(1, 2)
	c.Wipe(t, 1)
	c.Wipe(t, 2)
	b := c.Start(t, 0)
	var confirm []string
	harness.Eventually(t, time.Minute, "the command names the lost disks", func() bool {
		shown, _ := command(t, b, "cluster", "recover")
		lines := strings.Split(strings.TrimSpace(shown), "\n")
		confirm = strings.Fields(lines[len(lines)-1])
		return len(confirm) == 9 && confirm[2] == "recover"
	})
	if out, ok := command(t, b, append(confirm[1:], "--yes")...); !ok {
		t.Fatalf("recover: %s", out)
	}
	c.Start(t, 1)
	c.Start(t, 2)
	c.WaitServing(t, time.Minute)
	c.end = 1_000_200 // the archived end plus the margin
	c.produce(c.kafka(), 10, true)
	c.awaitEviction()
	c.checkReads("g")
}

// The topic has no local limit, and receives several times what the disks hold.
func TestTieredTopicUnderDiskPressure(t *testing.T) {
	t.Parallel()
	env := map[string]string{"SKEIN_ARCHIVE_URL": "file://" + t.TempDir()}
	c := startOnVolumesWith(t, env, 256, 256, 96)
	b := c.Broker(0)
	b.CreateTopic(t, tieredTopic, 3, `{"remoteStorage":true}`)
	const records = 240
	statuses := map[int]int{}
	for i := range records {
		// The pace leaves the brokers time to react: a disk has only a tenth left when eviction begins.
		harness.Eventually(t, time.Minute, "the small disk has space", func() bool { return freeBytes(t, c, 2) > 8<<20 })
		statuses[postRandom(t, b, tieredTopic, i%3, 512<<10)]++
	}
	if !maps.Equal(statuses, map[int]int{http.StatusOK: records}) {
		t.Errorf("statuses %v", statuses)
	}
	if r, _ := b.Do("GET", harness.AdminPort, "/v1/topic/"+tieredTopic+"/partitions/0/records?offset=0&maxRecords=1", nil); r.Status != http.StatusOK {
		t.Errorf("the first record: %d %.200s", r.Status, r.Body)
	}
}

// A4: a store that only the leader can reach never replaces the replicas.
func TestTieredTopicNeedsASharedStore(t *testing.T) {
	t.Parallel()
	c := &tiered{t: t, archive: t.TempDir()}
	shared := false
	c.Cluster = harness.StartCluster(t, harness.ClusterOptions{Prepare: func(_ int, o *harness.Options) {
		o.Env["SKEIN_KAFKA_PORT"], o.Env["SKEIN_ARCHIVE_URL"] = strconv.Itoa(harness.KafkaPort), "file://"+t.TempDir()
		if shared {
			o.Env["SKEIN_ARCHIVE_URL"] = "file://" + c.archive
		}
	}})
	c.Broker(0).CreateTopic(t, tieredTopic, 1, `{"remoteStorage":true,"localRetentionMs":1}`)
	c.produce(c.kafka(), 10, true)
	harness.Eventually(t, time.Minute, "the leader reports that it cannot archive", func() bool {
		return c.Broker(c.log().Leader).Metric(t, "skein_archive_errors_total") >= 2
	})
	c.Kill(0, 1, 2)
	shared = true
	c.StartAll(t)
	c.WaitServing(t, time.Minute)
	c.awaitEviction()
	c.checkReads("g")
}

// With an archive, followers cannot tell a deletion from an eviction by themselves (A3).
func TestFollowersReportDeletionsBesideAnArchive(t *testing.T) {
	t.Parallel()
	c := startTiered(t)
	c.Broker(0).CreateTopic(t, "plain", 1, "")
	for range 10 {
		c.Broker(0).MustProduce(t, "plain", "key", "1")
	}
	deleted, err := kadm.NewClient(c.kafka()).DeleteRecords(t.Context(), kadm.OffsetsList{{Topic: "plain", At: 4}}.Offsets())
	check(t, err)
	check(t, deleted.Error())
	c.WaitAlike(t, "plain")
	wantEarliest := func() {
		t.Helper()
		for _, b := range c.Live() {
			var r harness.Response
			harness.Eventually(t, time.Minute, "the broker serves a read and describes the start as 4", func() bool {
				r, _ = b.Do("GET", harness.AdminPort, "/v1/topic/plain/partitions/0/records?maxRecords=1", nil)
				return r.Status != http.StatusServiceUnavailable && b.Topic(t, "plain").Logs[0].Start == 4
			})
			if !strings.Contains(r.Body, `"offset":4,`) {
				t.Errorf("earliest at broker %d: %d %s; want offset 4", c.Ordinal(b), r.Status, r.Body)
			}
		}
	}
	wantEarliest()
	c.Kill(c.Broker(0).Topic(t, "plain").Logs[0].Leader)
	wantEarliest()
}
