//go:build integration

package kafka_test

import (
	"bytes"
	"io"
	"math"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	_ "github.com/skeinmq/skein/internal/base/testgc"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func batchFrom(id int64, epoch int16, sequence int32, r recordbatch.Record) []byte {
	var b recordbatch.Builder
	b.Reset(r.Timestamp)
	b.Append(&r)
	batch := b.Seal(nil)
	recordbatch.SetProducer(batch, id, epoch, sequence)
	return batch
}

func produceBatch(t *testing.T, cl *kgo.Client, topic string, batch []byte) kmsg.ProduceResponseTopicPartition {
	t.Helper()
	req := &kmsg.ProduceRequest{Acks: -1, Topics: []kmsg.ProduceRequestTopic{{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}}}
	return request[*kmsg.ProduceResponse](t, cl, req).Topics[0].Partitions[0]
}

func TestProduceCodecsAndAcks(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	for topic, opts := range map[string][]kgo.Opt{
		"none":   {kgo.ProducerBatchCompression(kgo.NoCompression())},
		"gzip":   {kgo.ProducerBatchCompression(kgo.GzipCompression())},
		"snappy": {kgo.ProducerBatchCompression(kgo.SnappyCompression())},
		"lz4":    {kgo.ProducerBatchCompression(kgo.Lz4Compression())},
		"zstd":   {kgo.ProducerBatchCompression(kgo.ZstdCompression())},
		"acks0":  {kgo.DisableIdempotentWrite(), kgo.RequiredAcks(kgo.NoAck())},
		"acks1":  {kgo.DisableIdempotentWrite(), kgo.RequiredAcks(kgo.LeaderAck())},
	} {
		b.Create(topic, 1)
		var sent []*kgo.Record
		for i := range byte(100) {
			sent = append(sent, &kgo.Record{Topic: topic, Value: bytes.Repeat([]byte{i}, 500)})
		}
		if err := newClient(t, b, append(opts, kgo.ProducerBatchMaxBytes(4096))...).ProduceSync(t.Context(), sent...).FirstErr(); err != nil {
			t.Fatalf("%s: %v", topic, err)
		}
		nodetest.Await(t, topic+" is stored", func() bool { return b.Count(topic) >= len(sent) })
		if !slices.EqualFunc(sent, b.Stored(topic, 0), func(a *kgo.Record, b *client.Record) bool { return bytes.Equal(a.Value, b.Value) }) {
			t.Errorf("%s: the native client reads other records", topic)
		}
	}
}

func TestProduceValidation(t *testing.T) {
	t.Parallel()
	type record = recordbatch.Record
	b := nodetest.Start(t)
	b.Do("POST /v1/topics", `{"name":"t","partitions":1,"config":{"maxRecordBytes":2000}}`, nil)
	cl := newClient(t, b)
	of := func(r record) []byte { return batchFrom(-1, -1, -1, r) }
	patched := func(at int, value byte) []byte {
		batch := of(record{})
		batch[at] = value
		recordbatch.SetProducer(batch, -1, -1, -1) // repairs the checksum
		return batch
	}
	damaged := of(record{})
	damaged[len(damaged)-1]++
	for name, c := range map[string]struct {
		topic string
		batch []byte
		want  error
	}{
		"no timestamp":          {"t", of(record{Timestamp: -1}), nil},
		"many nameless headers": {"t", of(record{Headers: make([]recordbatch.RecordHeader, 200)}), nil},
		"huge timestamp":        {"t", of(record{Timestamp: math.MaxInt64}), kerr.InvalidTimestamp},
		"hidden header":         {"t", of(record{Headers: []recordbatch.RecordHeader{{Key: "__skein.idem"}}}), kerr.InvalidRecord},
		"large record":          {"t", of(record{Value: noiseRecords(2001)[0].Value}), kerr.MessageTooLarge},
		"checksum":              {"t", damaged, kerr.CorruptMessage},
		"no batch":              {"t", nil, kerr.InvalidRecord},
		"two batches":           {"t", bytes.Repeat(of(record{}), 2), kerr.InvalidRecord},
		"old magic":             {"t", patched(16, 1), kerr.InvalidRecord},
		"broker attribute":      {"t", patched(21, 0x20), nil},
		"unknown codec":         {"t", patched(22, 5), kerr.UnknownServerError},
		"transactional":         {"t", patched(22, 0x10), kerr.TransactionalIDAuthorizationFailed},
		"control":               {"t", patched(22, 0x20), kerr.InvalidRecord},
		"sparse":                {"t", patched(26, 1), kerr.InvalidRecord},
		"broker's producer ID":  {"t", batchFrom(1<<62, 0, 0, record{}), kerr.InvalidRecord},
		"missing topic":         {"u", of(record{}), kerr.UnknownTopicOrPartition},
		"internal topic":        {"__topics", of(record{}), kerr.InvalidTopicException},
	} {
		got := produceBatch(t, cl, c.topic, c.batch)
		if err := kerr.ErrorForCode(got.ErrorCode); err != c.want || (got.BaseOffset < 0) != (err != nil) || got.LogAppendTime != -1 {
			t.Errorf("%s: got %+v, want %v", name, got, c.want)
		}
	}
	if n := len(b.Stored("t", 0)); n != 3 {
		t.Errorf("%d records are stored, want 3", n)
	}
}

func TestProduceSequences(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	b.Create("t", 1)
	cl := newClient(t, b)
	for _, c := range []struct {
		name     string
		id       int64
		epoch    int16
		sequence int32
		offset   int64
		want     error
	}{
		{"overtakes the first batch of a new log", 1, 0, 1, -1, kerr.NotLeaderForPartition},
		{"first", 1, 0, 0, 0, nil},
		{"second", 1, 0, 1, 1, nil},
		{"gap", 1, 0, 3, -1, kerr.OutOfOrderSequenceNumber},
		{"a new epoch needs sequence 0", 1, 1, 9, -1, kerr.OutOfOrderSequenceNumber},
		{"duplicate", 1, 0, 0, 0, nil},
		{"new epoch", 1, 1, 0, 2, nil},
		{"old epoch", 1, 0, 2, -1, kerr.InvalidProducerEpoch},
		{"overtakes the first batch", 2, 0, 1, -1, kerr.NotLeaderForPartition},
		{"overtaken batch", 2, 0, 0, 3, nil},
		{"resent in order", 2, 0, 1, 4, nil},
		{"forgotten producer", 3, 0, math.MaxInt32, -1, kerr.NotLeaderForPartition},
		{"its retry", 3, 0, math.MaxInt32, 5, nil},
		{"wraps", 3, 0, 0, 6, nil},
		{"too old", 3, 0, math.MaxInt32 - 1, -1, kerr.OutOfOrderSequenceNumber},
	} {
		got := produceBatch(t, cl, "t", batchFrom(c.id, c.epoch, c.sequence, recordbatch.Record{}))
		if err := kerr.ErrorForCode(got.ErrorCode); err != c.want || got.BaseOffset != c.offset {
			t.Errorf("%s: got offset %d, %v; want %d, %v", c.name, got.BaseOffset, err, c.offset, c.want)
		}
	}
}

func TestProducerContinuesOnRecreatedTopic(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	b.Create("t", 1)
	cl := newClient(t, b)
	produce := func(sequence int32, offset int64, want error) {
		t.Helper()
		got := produceBatch(t, cl, "t", batchFrom(1, 0, sequence, recordbatch.Record{}))
		if err := kerr.ErrorForCode(got.ErrorCode); err != want || got.BaseOffset != offset {
			t.Fatalf("sequence %d: got offset %d, %v; want %d, %v", sequence, got.BaseOffset, err, offset, want)
		}
	}
	produce(0, 0, nil)
	b.Do("DELETE /v1/topics/t", "", nil)
	produce(1, -1, kerr.UnknownTopicOrPartition)
	b.Create("t", 1)
	produce(2, -1, kerr.NotLeaderForPartition)
	produce(1, -1, kerr.NotLeaderForPartition)
	produce(2, -1, kerr.NotLeaderForPartition)
	produce(1, 0, nil)
	produce(2, 1, nil)
}

func TestTopicSettingsApplyToEveryProducer(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	b.Do("POST /v1/topics", `{"name":"t","partitions":1,"config":{"cleanupPolicy":"compact","timestampType":"LogAppendTime"}}`, nil)
	cl, start := newClient(t, b), time.Now().UnixMilli()

	keyless := batchFrom(-1, -1, -1, recordbatch.Record{Value: []byte("v")})
	if got := produceBatch(t, cl, "t", keyless); got.ErrorCode != kerr.InvalidRecord.Code {
		t.Errorf("null key: %+v", got)
	}
	for contentType, body := range map[string][]byte{"application/json": []byte("1"), "application/vnd.skein.recordbatch": keyless} {
		resp, err := http.Post(b.URL+"/v1/topic/t/messages?partition=0", contentType, bytes.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		text, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		if resp.StatusCode != http.StatusBadRequest || !strings.Contains(string(text), "requires a key") {
			t.Errorf("null key as %s: %s %s", contentType, resp.Status, text)
		}
	}

	keyed := batchFrom(1, 0, 0, recordbatch.Record{Key: []byte{}, Timestamp: 5})
	first := produceBatch(t, cl, "t", keyed).LogAppendTime
	b.Add("t", 0, client.Record{Key: []byte("k"), Timestamp: time.UnixMilli(5)})
	again, stored := produceBatch(t, cl, "t", keyed).LogAppendTime, b.Stored("t", 0)
	if first < start || again != first || stored[0].Timestamp.UnixMilli() != first || stored[1].Timestamp.UnixMilli() < first {
		t.Errorf("append time %d, %d on a retry; stored %v and %v", first, again, stored[0].Timestamp, stored[1].Timestamp)
	}
}
