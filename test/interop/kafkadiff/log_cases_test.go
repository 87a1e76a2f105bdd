//go:build kafka

package kafkadiff

import (
	"crypto/rand"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

type header = *kmsg.RecordBatch

// outcome is the error code of a Produce request, for cases whose offsets may differ.
func (t *target) outcome(req *kmsg.ProduceRequest) string {
	resp, ok := t.send(9, req).(*kmsg.ProduceResponse)
	if !ok {
		return "disconnect"
	}
	return errorName(resp.Topics[0].Partitions[0].ErrorCode)
}

func produceCases(t *target) {
	topic, good := t.topic("produce", 2), t.batch(0, nil, record("k", "v"))
	for v := int16(3); v <= 11; v++ {
		t.check(fmt.Sprint("v", v), v, produce(topic, 0, good))
	}
	t.check("v12", 12, produce(t.topic("v12", 1), 0, good))
	t.check("unknown topic", 9, produce("missing", 0, good))
	t.check("bad topic name", 9, produce("a b", 0, good))
	t.check("unknown partition", 9, produce(topic, 2, good))
	t.check("negative partition", 9, produce(topic, -1, good))
	t.check("acks 1", 9, with(produce(topic, 0, good), func(r *kmsg.ProduceRequest) { r.Acks = 1 }))
	t.check("acks 2", 9, with(produce(topic, 0, good), func(r *kmsg.ProduceRequest) { r.Acks = 2 }))
	t.check("timeout 0", 9, with(produce(topic, 0, good), func(r *kmsg.ProduceRequest) { r.TimeoutMillis = 0 }))
	t.check("one good and one bad topic", 9, with(produce(topic, 0, good), func(r *kmsg.ProduceRequest) {
		r.Topics = append(r.Topics, produce("missing", 0, good).Topics...)
	}))
	t.check("partition named twice", 9, with(produce(topic, 0, good), func(r *kmsg.ProduceRequest) { r.Topics = append(r.Topics, r.Topics...) }))

	try := func(name string, batch []byte) { t.note(name, t.outcome(produce(topic, 1, batch))) }
	edited := func(name string, edit func(header)) {
		try(name, t.batch(0, edit, values(2, 9)...))
		try(name+", gzip", t.batch(1, edit, values(2, 9)...))
	}
	try("null records", nil)
	try("no records", t.batch(0, nil))
	try("two batches", slices.Concat(good, good))
	try("truncated", good[:len(good)-1])
	try("bad checksum", with(slices.Clone(good), func(b []byte) { b[len(b)-2]++ }))
	edited("base offset 5", func(h header) { h.FirstOffset = 5 })
	edited("leader epoch 0", func(h header) { h.PartitionLeaderEpoch = 0 })
	edited("count too high", func(h header) { h.NumRecords++ })
	edited("last offset delta 0", func(h header) { h.LastOffsetDelta = 0 })
	edited("max timestamp unset", func(h header) { h.MaxTimestamp = -1 })
	edited("no timestamp", func(h header) { h.FirstTimestamp, h.MaxTimestamp = -1, -1 })
	edited("timestamp before 1970", func(h header) { h.FirstTimestamp, h.MaxTimestamp = -5000, -5000 })
	edited("timestamp in microseconds", func(h header) { h.FirstTimestamp, h.MaxTimestamp = t.base*1000, t.base*1000 })
	edited("append-time flag", func(h header) { h.Attributes |= 8 })
	edited("control flag", func(h header) { h.Attributes |= 32 })
	edited("unused flag", func(h header) { h.Attributes |= 256 })
	edited("producer 0 without sequence", func(h header) { h.ProducerID = 0 })
	edited("no producer, epoch 0, sequence 0", func(h header) { h.ProducerEpoch, h.FirstSequence = 0, 0 })
	try("offset deltas skip", t.batch(0, nil, record("a", "b"), kmsg.Record{OffsetDelta: 5}))
	try("unknown codec", t.batch(5, nil, record("a", "b")))
	try("zstd with a 128 MiB window", t.batch(0, func(h header) {
		n := len(h.Records)<<3 | 1 // one raw block, in the frame header that streaming at level 22 writes
		h.Attributes, h.Records = 4, append([]byte{0x28, 0xb5, 0x2f, 0xfd, 0, 17 << 3, byte(n), byte(n >> 8), byte(n >> 16)}, h.Records...)
	}, record("a", "b")))
	noise := func(n int) kmsg.Record {
		return kmsg.Record{Value: with(make([]byte, n), func(b []byte) { rand.Read(b) })}
	}
	try("record of 1,048,000 bytes", t.batch(0, nil, noise(1048000)))
	try("record of 1,100,000 bytes", t.batch(0, nil, noise(1100000)))
	try("batch of 2 MB", t.batch(0, nil, noise(1000000), noise(1000000)))
	try("record of 2 MB that compresses", t.batch(1, nil, values(1, 2000000)...))
	try("batch of 20 MB that compresses", t.batch(4, nil, values(200, 100000)...))
	large := t.topic("large", 1, "max.message.bytes=10485760")
	t.note("record of 10 MB within max.message.bytes", t.outcome(produce(large, 0, t.batch(0, nil, noise(10000000)))))

	odd := []kmsg.Record{
		{}, {Key: []byte{}, Value: []byte{}}, {Key: []byte{0, 255}, TimestampDelta64: -7},
		{Key: []byte(strings.Repeat("k", 70000)), Headers: []kmsg.Header{{Key: "a"}, {Key: "a", Value: []byte{}}, {Key: "", Value: []byte("x")}, {Key: "a\nb"}}},
	}
	for codec, name := range codecNames {
		topic := t.topic("codec-"+name, 1)
		t.check("write "+name, 9, produce(topic, 0, t.batch(int16(codec), nil, odd...)))
		t.check("read "+name, 12, fetch(topic, 0))
	}
	t.check("keyless on a compacted topic", 9, produce(t.topic("keyed", 1, "cleanup.policy=compact"), 0, t.batch(0, nil, record("k", "v"), kmsg.Record{})))
	stamped := t.topic("stamped", 1, "message.timestamp.type=LogAppendTime")
	t.check("LogAppendTime write", 9, produce(stamped, 0, good))
	t.check("LogAppendTime read", 12, fetch(stamped, 0))
	strict := t.topic("strict", 1, "message.timestamp.before.max.ms=1000")
	t.note("message.timestamp.before.max.ms", t.outcome(produce(strict, 0, good)))
}

func idempotenceCases(t *target) {
	var id int64
	newID := func() {
		until(20*time.Second, func() bool {
			id = t.send(4, &kmsg.InitProducerIDRequest{ProducerID: -1, ProducerEpoch: -1}).(*kmsg.InitProducerIDResponse).ProducerID
			return id > 0
		})
	}
	topic := t.topic("idempotent", 1)
	request := func(epoch int16, sequence int32, n int) *kmsg.ProduceRequest {
		return produce(topic, 0, t.batch(0, func(h header) { h.ProducerID, h.ProducerEpoch, h.FirstSequence = id, epoch, sequence }, values(n, 1)...))
	}
	try := func(name string, epoch int16, sequence int32, n int) {
		t.note(name, t.outcome(request(epoch, sequence, n)))
	}
	newID()
	t.check("init", 4, &kmsg.InitProducerIDRequest{ProducerID: -1, ProducerEpoch: -1})
	t.check("init v5", 5, &kmsg.InitProducerIDRequest{ProducerID: -1, ProducerEpoch: -1})
	t.check("init again", 4, &kmsg.InitProducerIDRequest{ProducerID: id})
	t.check("init with an empty transactional id", 4, &kmsg.InitProducerIDRequest{TransactionalID: new(""), ProducerID: -1, ProducerEpoch: -1})
	t.check("first", 9, request(0, 0, 2))
	t.check("next", 9, request(0, 2, 2))
	for name, sequence := range []int32{0, 2} {
		p := t.send(9, request(0, sequence, 2)).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
		t.note(fmt.Sprint("duplicate ", name), fmt.Sprint(errorName(p.ErrorCode), p.BaseOffset))
	}
	try("duplicate with another count", 0, 2, 1)
	try("gap", 0, 9, 1)
	try("after the gap", 0, 4, 1)
	for s := range int32(6) {
		t.send(9, request(0, 5+s, 1))
	}
	try("duplicate older than five batches", 0, 0, 2)
	try("new epoch, not at 0", 1, 11, 1)
	try("new epoch", 1, 0, 1)
	try("old epoch", 0, 11, 1)
	try("negative sequence", 1, -1, 1)
	t.note("stored", t.offset(topic, 0, -1))
	t.send(2, deleteRecords(topic, 0, -1))
	try("after DeleteRecords", 1, 1, 1)

	t.deleteTopic(topic)
	t.topic("idempotent", 1)
	try("after the topic was created again", 1, 2, 1)
	try("after the topic was created again, retry", 1, 2, 1)

	topic = t.topic("unknown-producer", 1)
	t.write(topic, 0, record("a", "b"))
	newID()
	try("unknown producer in mid-sequence", 0, math.MaxInt32-1, 2)
	try("unknown producer in mid-sequence, retry", 0, math.MaxInt32-1, 2)
	try("sequence wraps", 0, 0, 1)
}

func fetchCases(t *target) {
	topic := t.topic("fetch", 3)
	for range 3 {
		t.write(topic, 0, values(2, 300)...)
		t.write(topic, 1, values(2, 300)...)
	}
	for v := int16(4); v <= 12; v++ {
		t.check(fmt.Sprint("v", v), v, fetch(topic, 0, 2, 0))
	}
	for _, offset := range []int64{-2, -1, 1, 5, 6, 7, math.MaxInt64} {
		t.check(fmt.Sprint("offset ", offset), 12, fetch(topic, offset))
	}
	type request = *kmsg.FetchRequest
	edited := func(name string, edit func(request)) { t.check(name, 12, with(fetch(topic, 0), edit)) }
	for _, n := range []int32{0, 1, 1000, 1500} {
		edited(fmt.Sprint("max bytes ", n), func(r request) { r.MaxBytes = n })
		edited(fmt.Sprint("partition max bytes ", n), func(r request) { r.Topics[0].Partitions[0].PartitionMaxBytes = n })
	}
	t.check("unknown topic", 12, fetch("missing", 0))
	t.check("unknown partition", 12, fetch(topic, 6, 6, 0, 0))
	edited("no topics", func(r request) { r.Topics = nil })
	edited("read committed", func(r request) { r.IsolationLevel = 1 })
	edited("future epoch", func(r request) { r.Topics[0].Partitions[0].CurrentLeaderEpoch = 9999 })
	edited("new session", func(r request) { r.SessionEpoch = 0 })
	edited("unknown session", func(r request) { r.SessionID, r.SessionEpoch = 77, 3 })
	edited("rack", func(r request) { r.Rack = "a" })
	edited("partition named twice", func(r request) { r.Topics[0].Partitions = slices.Repeat(r.Topics[0].Partitions, 2) })
	firsts := map[int32]bool{}
	for range 20 {
		for _, p := range t.send(12, with(fetch(topic, 0, 0), func(r request) { r.MaxBytes = 700 })).(*kmsg.FetchResponse).Topics[0].Partitions {
			if len(decode(p.RecordBatches)) > 0 {
				firsts[p.Partition] = true
			}
		}
	}
	t.note("partitions served when only one fits", fmt.Sprint(firsts))
	waits := func(name string, req request, minBytes int32) {
		req.MinBytes, req.MaxWaitMillis = minBytes, 3000
		start := time.Now()
		t.send(12, req)
		t.note("waits "+name, time.Since(start) > 2500*time.Millisecond)
	}
	waits("at the end", fetch(topic, 6), 1)
	waits("with min bytes 0", fetch(topic, 6), 0)
	waits("below min bytes", fetch(topic, 0), 100000)
	waits("with an error", fetch(topic, 6, 99), 1)

	epoch := t.send(9, metadata(topic)).(*kmsg.MetadataResponse).Topics[0].Partitions[0].LeaderEpoch
	for _, c := range []struct {
		name             string
		partition, epoch int32
	}{{"current", 0, epoch}, {"future", 0, epoch + 9}, {"unset", 0, -1}, {"empty partition", 2, epoch}, {"unknown partition", 9, epoch}} {
		t.check("epoch end, "+c.name, 4, &kmsg.OffsetForLeaderEpochRequest{ReplicaID: -1, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{
			{Topic: topic, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{Partition: c.partition, CurrentLeaderEpoch: -1, LeaderEpoch: c.epoch}}},
		}})
	}
}

func listOffsetsCases(t *target) {
	at := func(deltas ...int64) (records []kmsg.Record) {
		for _, d := range deltas {
			records = append(records, kmsg.Record{Value: make([]byte, 200), TimestampDelta64: d})
		}
		return records
	}
	lookups := func(name, topic string) {
		for _, special := range []int64{-1, -2, -3, 0} {
			t.check(fmt.Sprint(name, " ", special), 7, listOffsets(topic, 0, special))
		}
		for _, delta := range []int64{15, 30, 31, 90, 91} {
			t.check(fmt.Sprint(name, " +", delta), 7, listOffsets(topic, 0, t.base+delta))
		}
	}
	lookups("empty", t.topic("empty", 1))
	topic := t.topic("times", 1)
	t.send(9, produce(topic, 0, t.batch(0, nil, at(10, 30, 20)...)))
	t.send(9, produce(topic, 0, t.batch(1, nil, at(5, 90, 90)...)))
	t.send(9, produce(topic, 0, t.batch(4, nil, at(40, 90, 50)...)))
	lookups("unordered", topic)
	for v := int16(1); v <= 6; v++ {
		t.check(fmt.Sprint("v", v), v, listOffsets(topic, 0, t.base+31))
	}
	t.check("max timestamp in v6", 6, listOffsets(topic, 0, -3))
	t.check("timestamp -4", 7, listOffsets(topic, 0, -4))
	t.check("timestamp -100", 7, listOffsets(topic, 0, -100))
	t.check("highest timestamp", 7, listOffsets(topic, 0, math.MaxInt64))
	t.check("unknown topic", 7, listOffsets("missing", 0, -1))
	t.check("unknown partition", 7, listOffsets(topic, 3, -1))
	t.check("read committed", 7, with(listOffsets(topic, 0, -1), func(r *kmsg.ListOffsetsRequest) { r.IsolationLevel = 1 }))
	t.check("partition named twice", 7, with(listOffsets(topic, 0, -1), func(r *kmsg.ListOffsetsRequest) {
		r.Topics[0].Partitions = slices.Repeat(r.Topics[0].Partitions, 2)
	}))
	for _, offset := range []int64{0, 2, 1, 10, -2} {
		t.check(fmt.Sprint("delete before ", offset), 2, deleteRecords(topic, 0, offset))
	}
	lookups("trimmed", topic)
	t.check("fetch below the start", 12, fetch(topic, 1))
	t.check("fetch at the start", 12, fetch(topic, 2))
	t.check("delete all", 2, deleteRecords(topic, 0, -1))
	lookups("emptied", topic)
	t.check("write after deleting", 9, produce(topic, 0, t.batch(0, nil, at(1)...)))
	t.check("delete from an unknown topic", 2, deleteRecords("missing", 0, 0))
	t.check("delete from a compacted topic", 2, deleteRecords(t.topic("undeletable", 1, "cleanup.policy=compact"), 0, 0))
}

// cleanupCases need a Kafka with short log.cleaner.backoff.ms and log.retention.check.interval.ms.
func cleanupCases(t *target) {
	compact := []string{"cleanup.policy=compact", "segment.ms=1000", "min.cleanable.dirty.ratio=0.01"}
	keyed := t.topic("compact", 1, compact...)
	forced := t.topic("forced", 1, "cleanup.policy=compact", "max.compaction.lag.ms=1000")
	aged := t.topic("aged", 1, "retention.ms=1000")
	old := t.topic("old", 1, "retention.ms=30000")
	sized := t.topic("sized", 1, "retention.bytes=3000000", "segment.bytes=1048576")
	small := t.topic("small", 1, "retention.bytes=200000")
	t.write(keyed, 0, record("a", "1"), record("", "1"), record("b", "1"), record("c", "1"))
	t.send(9, produce(keyed, 0, t.batch(1, nil, record("", "2"), kmsg.Record{Key: []byte("b")}, record("a", ""), record("c", "2"),
		kmsg.Record{Key: []byte("d"), Value: []byte("1"), TimestampDelta64: 5, Headers: []kmsg.Header{{Key: "h"}, {Key: "h", Value: []byte{}}}})))
	t.write(keyed, 0, record("c", "3"))
	t.write(forced, 0, record("user", "secret"), kmsg.Record{Key: []byte("user")})
	t.write(aged, 0, record("a", "1"))
	t.write(old, 0, record("a", "1")) // its timestamp is a minute old
	for range 60 {
		t.write(sized, 0, values(1, 100000)...)
		t.write(small, 0, values(1, 100000)...)
	}
	time.Sleep(2 * time.Second)
	for _, topic := range []string{keyed, forced} {
		t.write(topic, 0, kmsg.Record{Key: []byte("roll"), Value: []byte("1"), TimestampDelta64: 70000})
	}
	busy := t.topic("busy", 1, "retention.ms=8000")
	for range 20 {
		t.write(busy, 0, kmsg.Record{TimestampDelta64: time.Now().UnixMilli() - t.base})
		time.Sleep(time.Second)
	}
	busyStart := t.offset(busy, 0, -2)
	until(40*time.Second, func() bool { return len(t.read(keyed, 0)) < 11 && t.offset(aged, 0, -2) > 0 })
	t.note("compacted", t.describeRecords(t.read(keyed, 0)))
	t.note("compacted, removed offset", t.describeRecords(t.read(keyed, 7)))
	t.check("compacted, earliest", 7, listOffsets(keyed, 0, -2))
	t.check("compacted, by time", 7, listOffsets(keyed, 0, t.base))
	t.note("max.compaction.lag.ms", t.describeRecords(t.read(forced, 0)))
	t.note("retention.ms of a busy topic keeps the active segment", busyStart == 0)
	t.note("retention.ms of an idle topic", t.offset(aged, 0, -2))
	t.note("retention.ms with an old timestamp", t.offset(old, 0, -2))
	t.note("retention.bytes keeps at least that much", 60-t.offset(sized, 0, -2) >= 30)
	t.note("retention.bytes below one segment keeps the active segment", t.offset(small, 0, -2) == 0)
}
