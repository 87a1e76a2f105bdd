package upgrade

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// withKafka runs fn against a broker that serves Kafka clients from dir, and then stops the broker.
func withKafka(t *testing.T, dir string, fn func(context.Context, *testing.T, *harness.Broker, *kgo.Client)) {
	withKafkaEnv(t, dir, nil, fn)
}

func withKafkaEnv(t *testing.T, dir string, extra map[string]string, fn func(context.Context, *testing.T, *harness.Broker, *kgo.Client)) {
	env := map[string]string{"SKEIN_KAFKA_PORT": fmt.Sprint(harness.KafkaPort), "SKEIN_ZONE": "a"}
	maps.Copy(env, extra)
	maps.Copy(env, datasetEnv)
	b := harness.Start(t, harness.Options{Dir: dir, Env: env})
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Addr(harness.KafkaPort)),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	mustAll(t, err)
	defer cl.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	fn(ctx, t, b, cl)
	_, err = b.Stop(time.Minute)
	mustAll(t, err)
}

// compactedTable is what compaction leaves of partition 6: offset, key and value.
const compactedTable = `1 "b" 1; 3 "a" 3; 4 "c" null; `

// writeFormat3 stores a grown and compacted topic, a producer snapshot, a log start set by a client
// and a Kafka group's offset.
func writeFormat3(ctx context.Context, t *testing.T, b *harness.Broker, cl *kgo.Client) {
	admin := kadm.NewClient(cl)
	_, err := admin.CreateTopic(ctx, 5, -1, map[string]*string{
		"cleanup.policy": new("compact"), "segment.ms": new("1000"), "delete.retention.ms": new("3000000000000"),
	}, "table")
	grown, growErr := admin.UpdatePartitions(ctx, 7, "table")
	_, bulkErr := admin.CreateTopic(ctx, 1, -1, nil, "bulk")
	mustAll(t, err, growErr, grown.Error(), bulkErr)

	var records []*kgo.Record
	for i, key := range []string{"a", "b", "c", "a", "c"} {
		records = append(records, &kgo.Record{Topic: "table", Partition: 6, Key: []byte(key), Value: fmt.Append(nil, i)})
	}
	records[4].Value = nil
	mustAll(t, cl.ProduceSync(ctx, records...).FirstErr())
	for range 40 { // exceeds the interval between producer snapshots
		mustAll(t, cl.ProduceSync(ctx, &kgo.Record{Topic: "bulk", Value: make([]byte, 512<<10)}).FirstErr())
	}
	offsets := kadm.Offsets{"bulk": {0: {Topic: "bulk", At: 39, LeaderEpoch: -1, Metadata: "note"}}}
	deleted, err := admin.DeleteRecords(ctx, offsets)
	mustAll(t, err, deleted.Error(), admin.CommitAllOffsets(ctx, "indexer", offsets))
	harness.Eventually(t, time.Minute, "the table is compacted", func() bool { return readTable(t, b) == compactedTable })
}

func checkFormat3(ctx context.Context, t *testing.T, b *harness.Broker, cl *kgo.Client) {
	wantBody(t, b, "/v1/topics/table", `"partitioner":"murmur2"`)
	if got := readTable(t, b); got != compactedTable {
		t.Errorf("the table holds %s, want %s", got, compactedTable)
	}
	admin, next := kadm.NewClient(cl), &kgo.Record{Topic: "bulk"}
	commits, err := admin.FetchOffsets(ctx, "indexer")
	starts, listErr := admin.ListStartOffsets(ctx, "bulk")
	mustAll(t, err, listErr, cl.ProduceSync(ctx, next).FirstErr())
	if commit, start := commits["bulk"][0], starts["bulk"][0]; commit.At != 39 || commit.Metadata != "note" || start.Offset != 39 || next.Offset != 40 {
		t.Errorf("committed %+v, log start %+v, next offset %d", commit, start, next.Offset)
	}
}

func readTable(t *testing.T, b *harness.Broker) (text string) {
	for _, r := range b.ReadAll(t, "table", 7)[6] {
		text += fmt.Sprintf("%d %s %s; ", r.Offset, r.Key, r.Value)
	}
	return text
}

func mustAll(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}
