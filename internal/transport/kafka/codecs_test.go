//go:build integration

package kafka_test

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// kafkaCodecs are the values of compression.type, in the order of Kafka's codec numbers.
var kafkaCodecs = []string{"uncompressed", "gzip", "snappy", "lz4", "zstd"}

// batchIn returns a batch as a Kafka producer sends it.
func batchIn(codec string, records ...recordbatch.Record) []byte {
	var b recordbatch.Builder
	b.Reset(0)
	b.SetCodec(recordbatch.CodecNamed(codec))
	for i := range records {
		b.Append(&records[i])
	}
	batch := b.Seal(nil)
	batch[21] = 0 // the attributes that only Skein uses
	recordbatch.SetProducer(batch, -1, -1, -1)
	return batch
}

func createWith(t *testing.T, cl *kgo.Client, topic string, configs ...string) {
	t.Helper()
	m := map[string]*string{}
	for _, config := range configs {
		name, value, _ := strings.Cut(config, "=")
		m[name] = &value
	}
	if _, err := kadm.NewClient(cl).CreateTopic(t.Context(), 1, -1, m, topic); err != nil {
		t.Fatal(err)
	}
}

func wantProduced(t *testing.T, cl *kgo.Client, topic string, batch []byte, want error) {
	t.Helper()
	if got := produceBatch(t, cl, topic, batch); kerr.ErrorForCode(got.ErrorCode) != want {
		t.Fatalf("%s: got %v, want %v", topic, kerr.ErrorForCode(got.ErrorCode), want)
	}
}

// fetchedCodecs returns the codec number of each record in a topic, as digits.
func fetchedCodecs(t *testing.T, cl *kgo.Client, topic string) (digits string) {
	t.Helper()
	records, _ := decodeFetched(t, fetchPartitions(t, cl, fetchFrom(topic, 0))[0])
	for _, r := range records {
		digits += fmt.Sprint(r.Attrs.CompressionType())
	}
	return digits
}

func TestConsumersGetTheProducersCodec(t *testing.T) {
	t.Parallel()
	value := []byte(`"` + strings.Repeat("compressible", 500) + `"`)
	named := func(name string) kgo.Opt { return kgo.SoftwareNameAndVersion(name, "1") }
	clients := []kgo.Opt{named("kgo"), named("apache-kafka-java"), named("kafka-python"), named("kafkajs"), withFetchVersion(9)}
	// The sixth batch is one that Skein compressed.
	for setting, want := range map[string][5]string{
		"auto":   {"012344", "012340", "012340", "010000", "012300"},
		"always": {"012344", "012344", "012344", "010044", "012300"},
		"never":  {"012300", "012300", "012300", "010000", "012300"},
	} {
		b := nodetest.Start(t, "--kafka-fetch-zstd="+setting)
		b.Create("t", 1)
		cl := newClient(t, b)
		for i, codec := range kafkaCodecs {
			sent := batchIn(codec, recordbatch.Record{Value: value})
			wantProduced(t, cl, "t", sent, nil)
			if got := fetchPartitions(t, cl, fetchFrom("t", int64(i)))[0].RecordBatches; setting == "auto" && !bytes.Equal(got[recordbatch.HeaderSize:], sent[recordbatch.HeaderSize:]) {
				t.Errorf("%s was recompressed", codec)
			}
		}
		postLines(t, b, "t", string(value), "")
		for i, opt := range clients {
			if got := fetchedCodecs(t, newClient(t, b, opt), "t"); got != want[i] {
				t.Errorf("%s, client %d: codecs %s, want %s", setting, i, got, want[i])
			}
		}
	}
}

func TestCompressionTypeAppliesToEveryProducer(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	cl, value := newClient(t, b, kgo.SoftwareNameAndVersion("apache-kafka-java", "4")), []byte(strings.Repeat("7", 1000))
	for number, topic := range kafkaCodecs {
		createWith(t, cl, topic, "compression.type="+topic)
		for _, codec := range kafkaCodecs {
			wantProduced(t, cl, topic, batchIn(codec, recordbatch.Record{Value: value}), nil)
		}
		postLines(t, b, topic, string(value), "")
		b.Add(topic, 0, client.Record{Value: value})
		if got, want := fetchedCodecs(t, cl, topic), strings.Repeat(fmt.Sprint(number), 7); got != want {
			t.Errorf("%s: codecs %s, want %s", topic, got, want)
		}
		if stored := b.Stored(topic, 0); len(stored) != 7 || slices.ContainsFunc(stored, func(r *client.Record) bool { return !bytes.Equal(r.Value, value) }) {
			t.Errorf("%s: the native client reads other records", topic)
		}
	}
}

func TestNativeClientRetriesARecordInAKafkaCodec(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	b.Create("t", 1)
	wantProduced(t, newClient(t, b), "t", batchIn("lz4", recordbatch.Record{Value: []byte("v")}), nil)
	c, err := client.New(client.Config{Servers: []string{b.URL}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	consumer, err := c.Consumer(client.ConsumerConfig{Group: "g", Topics: []string{"t"}, StartAt: client.Earliest})
	if err != nil {
		t.Fatal(err)
	}
	defer consumer.Close(t.Context())
	for delivery := 1; delivery <= 2; delivery++ {
		records, err := consumer.Poll(t.Context(), 1)
		if err != nil || string(records[0].Value) != "v" {
			t.Fatalf("delivery %d: %v, %v", delivery, records, err)
		}
		if err := consumer.Nack(t.Context(), records[0], client.NackOptions{Delay: time.Millisecond}); err != nil {
			t.Fatal(err)
		}
	}
}

func TestSizeLimitsApplyToTheCompressedBatch(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	b := nodetest.Start(t)
	cl := newClient(t, b)
	createWith(t, cl, "t")
	createWith(t, cl, "strict", "max.decompressed.message.bytes=1000")
	zeros := func(n, size int) []recordbatch.Record {
		return slices.Repeat([]recordbatch.Record{{Value: make([]byte, size)}}, n)
	}
	wantProduced(t, cl, "t", batchIn("gzip", zeros(10, 2_000_000)...), nil)
	wantProduced(t, cl, "t", batchIn("uncompressed", zeros(2, 600_000)...), kerr.MessageTooLarge)
	wantProduced(t, cl, "t", batchIn("lz4", zeros(1, 20_000_000)...), nil)
	wantProduced(t, cl, "t", batchIn("zstd", recordbatch.Record{Key: make([]byte, 17<<20)}), kerr.MessageTooLarge)
	wantProduced(t, cl, "strict", batchIn("lz4", zeros(1, 1001)...), kerr.InvalidRecord)
	wantProduced(t, cl, "strict", batchIn("uncompressed", zeros(1, 1001)...), nil)

	bomb := batchIn("zstd", zeros(1, 1<<20)...) // 1,000 frames of 1 MiB
	bomb = append(bomb, bytes.Repeat(bomb[recordbatch.HeaderSize:], 999)...)
	size := len(bomb) - 12
	copy(bomb[9:], []byte{byte(size >> 16), byte(size >> 8), byte(size)})
	recordbatch.SetProducer(bomb, -1, -1, -1)
	if got := produceBatch(t, cl, "t", bomb); got.ErrorCode != kerr.MessageTooLarge.Code || !strings.Contains(*got.ErrorMessage, "66060288 bytes uncompressed, the limit for a batch (fixed)") {
		t.Errorf("a batch that expands to 1 GB: %+v", got)
	}
	if stored := b.Stored("t", 0); len(stored) != 11 || len(stored[10].Value) != 20_000_000 {
		t.Errorf("the native client reads %d records", len(stored))
	}
}

func TestInvalidRecordsAreListed(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	cl, now := newClient(t, b), time.Now().UnixMilli()
	createWith(t, cl, "keyed", "cleanup.policy=compact")
	createWith(t, cl, "recent", "message.timestamp.before.max.ms=3600000")
	type records = []recordbatch.Record
	key, hours := []byte("k"), 2*time.Hour.Milliseconds()
	for _, c := range []struct {
		topic   string
		records records
		want    error
		invalid []int32
	}{
		{"keyed", records{{Key: key}, {}, {Key: key}, {}, {Key: key}}, kerr.InvalidRecord, []int32{1, 3}},
		{"keyed", records{{}, {Key: key}, {Key: key, Timestamp: now + hours}}, kerr.InvalidTimestamp, []int32{0, 2}},
		{"keyed", records{{Key: key, Timestamp: -5000}}, nil, nil},
		{"recent", records{{Timestamp: now}, {Timestamp: -1}, {Timestamp: now - hours}}, kerr.InvalidTimestamp, []int32{2}},
	} {
		got := produceBatch(t, cl, c.topic, batchIn("snappy", c.records...))
		var invalid []int32
		for _, e := range got.ErrorRecords {
			invalid = append(invalid, e.RelativeOffset)
		}
		if err := kerr.ErrorForCode(got.ErrorCode); err != c.want || !slices.Equal(invalid, c.invalid) {
			t.Errorf("%s: got %v for records %v, want %v for %v", c.topic, err, invalid, c.want, c.invalid)
		}
	}
	// The list takes no more memory than the request accounts for.
	many := batchIn("zstd", make(records, 20_000)...)
	if n, want := len(produceBatch(t, cl, "keyed", many).ErrorRecords), 257+len(many)/256; n != want {
		t.Errorf("%d of 20,000 invalid records in %d bytes are listed, want %d", n, len(many), want)
	}

	// HTTP producers are held to the topic's limits, but not to Kafka's default.
	for timestamp, want := range map[int64]int{now - hours: http.StatusBadRequest, now + hours: http.StatusOK} {
		for contentType, body := range map[string][]byte{
			"application/vnd.skein.records+json": fmt.Appendf(nil, `[{"value":"v","timestamp":%d}]`, timestamp),
			"application/vnd.skein.recordbatch":  batchIn("uncompressed", recordbatch.Record{Timestamp: timestamp}),
		} {
			req, _ := http.NewRequest("POST", b.URL+"/v1/topic/recent/messages?partition=0", bytes.NewReader(body))
			req.Close = true
			req.Header.Set("Content-Type", contentType)
			resp, err := http.DefaultClient.Do(req)
			if err != nil || resp.StatusCode != want {
				t.Fatalf("%s, %d ms from now: %v, %v; want %d", contentType, timestamp-now, resp, err, want)
			}
			resp.Body.Close()
		}
	}
}
