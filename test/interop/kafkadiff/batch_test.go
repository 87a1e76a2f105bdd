//go:build kafka

package kafkadiff

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"strings"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var codecNames = []string{"none", "gzip", "snappy", "lz4", "zstd"}

func record(key, value string) kmsg.Record {
	return kmsg.Record{Key: []byte(key), Value: []byte(value)}
}

func values(n, size int) (records []kmsg.Record) {
	for i := range n {
		records = append(records, record(fmt.Sprint("k", i), strings.Repeat("v", size)))
	}
	return records
}

// batch encodes records. edit may change the header and the uncompressed records, or be nil.
func (t *target) batch(codec int16, edit func(*kmsg.RecordBatch), records ...kmsg.Record) []byte {
	b := kmsg.RecordBatch{
		Magic: 2, PartitionLeaderEpoch: -1, Attributes: codec, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1,
		FirstTimestamp: t.base, MaxTimestamp: t.base, NumRecords: int32(len(records)), LastOffsetDelta: int32(len(records) - 1),
	}
	for i, r := range records {
		if r.OffsetDelta == 0 {
			r.OffsetDelta = int32(i)
		}
		r.Length = int32(len(r.AppendTo(nil)) - 1)
		b.Records, b.MaxTimestamp = r.AppendTo(b.Records), max(b.MaxTimestamp, t.base+r.TimestampDelta64)
	}
	if edit != nil {
		edit(&b)
	}
	b.Records = compress(codec, b.Records)
	b.Length = int32(49 + len(b.Records))
	raw := b.AppendTo(nil)
	binary.BigEndian.PutUint32(raw[17:], crc32.Checksum(raw[21:], crc32.MakeTable(crc32.Castagnoli)))
	return raw
}

func compress(codec int16, raw []byte) []byte {
	var out bytes.Buffer
	var w io.WriteCloser
	switch codec {
	case 1:
		w = gzip.NewWriter(&out)
	case 2:
		return snappy.Encode(nil, raw)
	case 3:
		w = lz4.NewWriter(&out)
	case 4:
		w, _ = zstd.NewWriter(&out)
	default:
		return raw
	}
	_, _ = w.Write(raw)
	_ = w.Close()
	return out.Bytes()
}

// decode returns the records of all complete batches, with absolute offsets and timestamps.
func decode(raw []byte) (records []kmsg.Record) {
	for len(raw) >= 61 && len(raw) >= 12+int(binary.BigEndian.Uint32(raw[8:])) {
		var b kmsg.RecordBatch
		if err := b.ReadFrom(raw); err != nil {
			panic(err)
		}
		raw = raw[12+b.Length:]
		body, err := kgo.DefaultDecompressor().Decompress(b.Records, kgo.CompressionCodecType(b.Attributes&7))
		if err != nil {
			panic(err)
		}
		for range b.NumRecords {
			length, n := binary.Varint(body)
			var r kmsg.Record
			if err := r.ReadFrom(body[:n+int(length)]); err != nil {
				panic(err)
			}
			body = body[n+int(length):]
			r.OffsetDelta += int32(b.FirstOffset)
			r.TimestampDelta64 += b.FirstTimestamp
			if r.Attributes = int8(b.Attributes & 8); r.Attributes != 0 {
				r.TimestampDelta64 = b.MaxTimestamp
			}
			records = append(records, r)
		}
	}
	return records
}

// describeRecords renders what an application would see.
func (t *target) describeRecords(records []kmsg.Record) string {
	text := func(b []byte) string {
		if b == nil {
			return "null"
		}
		return fmt.Sprintf("%.4q/%d", b, len(b))
	}
	out := fmt.Sprint(len(records), " records")
	for _, r := range records {
		when := fmt.Sprint(r.TimestampDelta64 - t.base)
		if r.Attributes != 0 {
			when = "append"
		}
		out += fmt.Sprintf(" %d@%s:%s=%s", r.OffsetDelta, when, text(r.Key), text(r.Value))
		for _, h := range r.Headers {
			out += fmt.Sprintf("[%q=%s]", h.Key, text(h.Value))
		}
	}
	return out
}
