package fetch

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/klauspost/compress/zstd"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// decadeLog is a log whose batches cover ten offsets each. A read returns one of them.
type decadeLog struct {
	Logs
	batches []data.Batch
}

// newDecadeLog returns a log with counts[i] records at the front of batch i.
func newDecadeLog(valueBytes int, counts ...int) (l decadeLog) {
	for i, count := range counts {
		base, records := topology.Offset(10*i), make([]recordbatch.Record, count)
		for j := range records {
			records[j] = recordbatch.Record{Offset: base + topology.Offset(j), Value: make([]byte, valueBytes)}
		}
		batch, h := new(recordbatch.Builder).Rebuild(nil, recordbatch.Header{}.Covering(base, base+10), records)
		l.batches = append(l.batches, data.Batch{Header: h, Bytes: batch})
	}
	return l
}

func (l decadeLog) Read(_ topology.LogID, from topology.Offset, _ int, buf []byte) (data.ReadResult, []byte, error) {
	c := l.batches[from/10]
	c.Bytes = append(buf[:0], c.Bytes...)
	return data.ReadResult{Batches: []data.Batch{c}, Bytes: c.Bytes, Next: c.Header.Next()}, c.Bytes, nil
}

func TestReadBatchesReadsOnToARecord(t *testing.T) {
	l := newDecadeLog(1, 2, 0, 0, 1, 10, 0)
	rd := NewReader(Config{Logs: l, Memory: 64 << 20})
	for from, want := range map[topology.Offset][]byte{
		1:  l.batches[0].Bytes,
		2:  slices.Concat(l.batches[0].Bytes, l.batches[3].Bytes),
		15: l.batches[3].Bytes,
		49: l.batches[4].Bytes,
		50: recordbatch.SkipTo(60),
	} {
		r := &BatchRead{Topic: &topology.Topic{Partitions: 1}, From: from, To: 60, MaxBytes: 1}
		b, err := rd.ReadBatches(t.Context(), []*BatchRead{r}, 1, 0)
		if got := slices.Concat(r.Runs...); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("from %d: got %x, want %x: %v", from, got, want, err)
		}
		b.Release()
	}
}

type readCounter struct {
	Logs
	bytes int
}

func (c *readCounter) Read(log topology.LogID, from topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error) {
	res, buf, err := c.Logs.Read(log, from, maxBytes, buf)
	c.bytes += len(res.Bytes)
	return res, buf, err
}

func TestReadBatchesStopsReadingWhatItCannotSend(t *testing.T) {
	const maxBytes = 1 << 20
	l := &readCounter{Logs: newDecadeLog(10_000, 10)}
	reads := make([]*BatchRead, 1000)
	for i := range reads {
		reads[i] = &BatchRead{Topic: &topology.Topic{Partitions: 1}, To: 10, MaxBytes: 64 << 10}
	}
	b, err := NewReader(Config{Logs: l, Memory: 64 << 20}).ReadBatches(t.Context(), reads, maxBytes, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Release()
	if b.Records != 10 || l.bytes > 2*maxBytes {
		t.Errorf("read %d bytes to return %d records", l.bytes, b.Records)
	}
}

func TestReadBatchesStaysWithinTheBudget(t *testing.T) {
	for _, valueBytes := range []int{1000, 50_000, 300_000} { // copied, kept, and larger than a block
		synctest.Test(t, func(t *testing.T) {
			l := newDecadeLog(valueBytes, 10)
			rd := NewReader(Config{Logs: l, Memory: 16 << 20, MaxRecordBytes: 1 << 20})
			var unsent []*Batches
			for sent := 0; ; {
				r := &BatchRead{Topic: &topology.Topic{Partitions: 1}, To: 10, MaxBytes: 1 << 20}
				b, err := rd.ReadBatches(t.Context(), []*BatchRead{r}, 1<<20, 0)
				if errors.Is(err, ErrNoMemory) && sent > 0 {
					break
				} else if err != nil || b.Records != 10 {
					t.Fatalf("response %d: %+v, %v", len(unsent), b, err)
				}
				unsent, sent = append(unsent, b), sent+b.Size
				if used := rd.Memory.Used(); used < int64(sent) || used > rd.Memory.Limit {
					t.Fatalf("%d bytes are reserved for responses of %d", used, sent)
				}
			}
			for _, b := range unsent {
				b.Release()
			}
			if used := rd.Memory.Used(); used != 0 {
				t.Errorf("%d bytes leaked", used)
			}
		})
	}
}

func TestReadBatchesConvertsStreamedFrameUnderLoad(t *testing.T) {
	const codecZstd = 4
	l := newDecadeLog(50_000, 10)
	c := &l.batches[0]
	plain, exportErr := recordbatch.Export(nil, c.Header, c.Bytes)
	records, batch := plain[recordbatch.HeaderSize:], bytes.NewBuffer(slices.Clone(plain[:recordbatch.HeaderSize]))
	w, _ := zstd.NewWriter(batch)
	if _, err := w.Write(records); errors.Join(exportErr, err, w.Close()) != nil {
		t.Fatal("cannot build the batch")
	}
	c.Bytes, c.Header.Attributes = batch.Bytes(), codecZstd
	if bound := recordbatch.DecodedSize(c.Header, c.Bytes); bound < len(records) || bound > 2*len(records) {
		t.Errorf("bound is %d for %d bytes", bound, len(records))
	}
	if bound := recordbatch.DecodedSize(c.Header, slices.Concat(c.Bytes, c.Bytes[recordbatch.HeaderSize:])); bound < 2*len(records) {
		t.Errorf("two frames are estimated at %d bytes", bound)
	}

	rd := NewReader(Config{Logs: l, Memory: 64 << 20}) // the default for a 512 MiB broker
	(&Reservation{budget: rd.Memory}).Resize(32 << 20) // other clients
	r := &BatchRead{Topic: &topology.Topic{Partitions: 1}, To: 10, MaxBytes: 1 << 20}
	b, err := rd.ReadBatches(t.Context(), []*BatchRead{r}, 1<<20, recordbatch.CodecSet(0).With(recordbatch.NativeZstd))
	if err != nil || !bytes.HasSuffix(slices.Concat(r.Runs...), records) {
		t.Fatalf("got %+v, %v; want the uncompressed records", b, err)
	}
	b.Release()
}
