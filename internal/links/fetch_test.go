package links

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/links/source"
	"github.com/skeinmq/skein/internal/producing/importing"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// memoryLog is a partition that keeps what is imported.
type memoryLog struct {
	importing.Logs
	batches []byte
}

func (*memoryLog) Lead(token.Token) (topology.Version, error)   { return 1, nil }
func (*memoryLog) Info(topology.LogID) data.LogInfo             { return data.LogInfo{} }
func (*memoryLog) LastAppend(topology.LogID) (time.Time, error) { return time.Time{}, nil }
func (l *memoryLog) Import(_ context.Context, list []core.Import) {
	l.batches = append(l.batches, list[0].Batches...)
}

// receiveAll imports a response, and returns the offsets with records and the headers of their batches.
func receiveAll(t testing.TB, f *fetch) (offsets []topology.Offset, headers []recordbatch.Header, _ error) {
	log := &memoryLog{}
	importer := importing.New(log)
	f.part, _ = importer.Open(topology.Topic{Partitions: 1}, 0)
	if f.last != nil {
		_ = f.part.SkipTo(f.last.batchStart + 1)
	}
	failure := errors.Join(new(link).receive(context.Background(), f), importer.Flush(context.Background(), f.part))
	for rest, next := log.batches, topology.Offset(0); len(rest) > 0; {
		h, err := recordbatch.Check(rest)
		records, err2 := new(recordbatch.Decoder).Decode(rest)
		if err != nil || err2 != nil || h.BaseOffset != next {
			t.Fatalf("after offset %d: %+v, %v, %v", next, h, err, err2)
		}
		for _, r := range records {
			offsets, headers = append(offsets, r.Offset), append(headers, h)
		}
		rest, next = rest[h.Size():], h.Next()
	}
	return offsets, headers, failure
}

const transactional, control = 0x10, 0x30

// kafkaBatch has one record.
func kafkaBatch(offset topology.Offset, producer, timestamp int64, attributes uint16) []byte {
	var b recordbatch.Builder
	b.Reset(timestamp)
	b.Append(&recordbatch.Record{Timestamp: timestamp, Value: []byte("v")})
	batch := b.Seal(nil)
	binary.BigEndian.PutUint16(batch[21:], attributes)
	recordbatch.SetProducer(batch, producer, 0, 0)
	recordbatch.SetPosition(batch, offset, 57)
	return batch
}

func respond(batches ...[]byte) *kmsg.FetchResponseTopicPartition {
	return &kmsg.FetchResponseTopicPartition{HighWatermark: 100, RecordBatches: slices.Concat(batches...)}
}

func TestM4M5OnlyCommittedBatchesAreImported(t *testing.T) {
	r := respond(kafkaBatch(2, 7, 1, transactional), kafkaBatch(3, 8, 1, transactional), kafkaBatch(4, 9, 1, 0), kafkaBatch(5, 7, 1, control),
		kafkaBatch(6, 7, 1, transactional), kafkaBatch(7, 8, 1, control), kafkaBatch(8, 7, 1, control), kafkaBatch(9, 9, 1, 0)[:65])
	r.AbortedTransactions = []abortedTransaction{{ProducerID: 7, FirstOffset: 1}}
	offsets, headers, err := receiveAll(t, &fetch{response: r})
	if err != nil || !slices.Equal(offsets, []topology.Offset{3, 4, 6}) {
		t.Fatalf("records at %v, %v", offsets, err)
	}
	for i, producer := range []int64{-1, 9, -1} {
		if h := headers[i]; h.ProducerID != producer || h.Transactional() || h.AppendTime() != 1 {
			t.Errorf("offset %d: %+v", offsets[i], h)
		}
	}
}

func TestM6DivergenceStopsTheMirror(t *testing.T) {
	const logAppendTime = 0x08
	record := lastOffset{fingerprint{found: true, timestamp: 1000, value: crc32.ChecksumIEEE([]byte("v"))}, 4}
	other, hole := record, lastOffset{batchStart: 4}
	other.value++
	for name, c := range map[string]struct {
		last     lastOffset
		theirs   []byte
		diverged bool
	}{
		"the same record":       {record, kafkaBatch(4, -1, 1000, 0), false},
		"an earlier batch too":  {record, slices.Concat(kafkaBatch(3, -1, 7, 0), kafkaBatch(4, -1, 1000, 0)), false},
		"compacted":             {record, nil, false},
		"aborted":               {hole, kafkaBatch(4, 7, 1000, transactional), false},
		"another timestamp":     {record, kafkaBatch(4, -1, 2000, 0), true},
		"another append time":   {record, kafkaBatch(4, -1, 2000, logAppendTime), true},
		"another value":         {other, kafkaBatch(4, -1, 1000, 0), true},
		"a record for a marker": {hole, kafkaBatch(4, -1, 1000, 0), true},
	} {
		offsets, _, err := receiveAll(t, &fetch{last: &c.last, response: respond(c.theirs, kafkaBatch(5, -1, 3000, 0))})
		if _, stopped := errors.AsType[permanent](err); stopped != c.diverged || (len(offsets) == 0) != c.diverged {
			t.Errorf("%s: records at %v, %v", name, offsets, err)
		}
	}
}

func TestM7LostTombstonesStopTheMirror(t *testing.T) {
	offsets, _, err := receiveAll(t, &fetch{tombstonesLost: true, response: respond(kafkaBatch(0, -1, 1, 0), kafkaBatch(2, -1, 1, 0))})
	if _, stopped := errors.AsType[permanent](err); !stopped || len(offsets) != 1 {
		t.Errorf("records at %v, %v", offsets, err)
	}
}

func oldMessage(offset int64) []byte {
	m := kmsg.MessageV1{Offset: offset, Magic: 1, Timestamp: 5, Value: []byte("v")}
	b := m.AppendTo(nil)
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-12))
	binary.BigEndian.PutUint32(b[12:], crc32.ChecksumIEEE(b[16:]))
	return b
}

func TestOldMessageFormat(t *testing.T) {
	offsets, _, err := receiveAll(t, &fetch{response: respond(oldMessage(1), oldMessage(3), kafkaBatch(4, -1, 1, 0))})
	if err != nil || !slices.Equal(offsets, []topology.Offset{1, 3}) {
		t.Errorf("records at %v, %v", offsets, err)
	}
}

// Whatever a source sends, only valid batches without holes between them are imported.
func FuzzResponse(f *testing.F) {
	f.Add(slices.Concat(kafkaBatch(1, 7, 1, 0), kafkaBatch(1<<33, 7, 1, 8)))
	f.Add(slices.Concat(kafkaBatch(1, 7, 1, 1), kafkaBatch(1<<60, 7, 1, 0)))
	f.Add(oldMessage(3))
	f.Fuzz(func(t *testing.T, batches []byte) { _, _, _ = receiveAll(t, &fetch{response: respond(batches)}) })
}

func TestDeletionsFromAnEmptyMirrorAreCounted(t *testing.T) {
	for contact, want := range map[time.Time]int64{{}: 0, time.Now(): 40} {
		l, m := idleLink(source.Link{})
		m.contact = contact
		m.part, _ = importing.New(&memoryLog{}).Open(following, 0)
		fetches, _ := l.claimFetches(0)
		if f := fetches[0]; f.skipTo(40, 50) != nil || f.skipped != want || f.part.Next() != 40 {
			t.Errorf("after contact at %v: skipped %d to offset %d, want %d", contact, f.skipped, f.part.Next(), want)
		}
	}
}

func TestOldContactIsNoProofOfZeroLag(t *testing.T) {
	for age, want := range map[time.Duration]bool{-time.Hour: true, time.Minute: false} {
		m := mirror{contact: time.Now().Add(-age)}
		if _, known := (report.Topic{Partitions: []report.Partition{m.status()}}).Lag(); known != want {
			t.Errorf("%s after the last contact: known is %t", age, known)
		}
	}
}
