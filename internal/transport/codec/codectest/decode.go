package codectest

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/skeinmq/skein/internal/base/binread"
	"github.com/skeinmq/skein/internal/core/recordbatch"
)

// BinaryItem is an item of a binary response, decoded as by the published Go client.
type BinaryItem struct {
	Token   int64
	Version uint32
	Topic   string
	Start   int64
	Values  []string
	Times   []int64
}

// TB is the part of testing.TB that property tests also provide.
type TB interface {
	Helper()
	Fatalf(format string, args ...any)
}

// ParseBinary decodes a response in the codec.PollBinary encoding (docs/internals/wire.md, 5.2.1).
func ParseBinary(t TB, body []byte) []BinaryItem {
	t.Helper()
	d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
	if err != nil {
		t.Fatalf("%v", err)
	}
	defer d.Close()
	count, b := int(binary.BigEndian.Uint16(body)), body[2:]
	var items []BinaryItem
	for range count {
		n := int(b[13])
		it := BinaryItem{
			Token: int64(binary.BigEndian.Uint64(b)), Version: binary.BigEndian.Uint32(b[9:]), Topic: string(b[14 : 14+n]),
			Start: int64(binary.BigEndian.Uint64(b[14+n:])),
		}
		if b[8] != 0 {
			t.Fatalf("range index %d", b[8])
		}
		size := int(int32(binary.BigEndian.Uint32(b[22+n:])))
		raw, err := d.DecodeAll(b[26+n:26+n+size], nil)
		if err != nil || len(raw) == 0 {
			t.Fatalf("payload of %d bytes: %v", size, err)
		}
		for len(raw) > 0 {
			l := int(binary.BigEndian.Uint32(raw[8:]))
			if l == 0 {
				t.Fatalf("a record without a value (docs/internals/wire.md, 0.15)")
			}
			it.Times = append(it.Times, int64(binary.BigEndian.Uint64(raw)))
			it.Values = append(it.Values, string(raw[12:12+l]))
			raw = raw[12+l:]
		}
		items = append(items, it)
		b = b[26+n+size:]
	}
	if len(b) != 0 {
		t.Fatalf("%d bytes after the last item", len(b))
	}
	return items
}

// BatchItem is an item of a codec.PollBatches response (docs/internals/formats.md).
type BatchItem struct {
	topic      string
	Partition  int
	Generation int
	First      int64
	Next       int64
	Deliveries int
	Excluded   []int64
	batches    []byte
}

// Values returns the delivered records as "topic/partition@offset=value".
func (it *BatchItem) Values(t testing.TB) []string {
	t.Helper()
	var list []string
	var d recordbatch.Decoder
	for b := it.batches; len(b) > 0; {
		h, err := recordbatch.Check(b)
		if err != nil {
			t.Fatal(err)
		}
		records, err := d.Decode(b)
		if err != nil {
			t.Fatal(err)
		}
		for i := range records {
			if o := int64(records[i].Offset); o >= it.First && o < it.Next && !slices.Contains(it.Excluded, o) {
				list = append(list, fmt.Sprintf("%s/%d@%d=%s", it.topic, it.Partition, o, records[i].Value))
			}
		}
		b = b[h.Size():]
	}
	return list
}

// ParseBatches decodes a response in the codec.PollBatches encoding.
func ParseBatches(t testing.TB, b []byte) []BatchItem {
	t.Helper()
	var items []BatchItem
	for r := (binread.BigEndian{Rest: b}); len(r.Rest) > 0; {
		it := BatchItem{topic: string(r.Bytes(int(r.Uint8())))}
		it.Partition = int(r.Uint32())
		it.Generation = int(r.Uint32())
		it.First = int64(r.Uint64())
		it.Next = int64(r.Uint64())
		it.Deliveries = int(r.Uint16())
		for range r.Uint16() {
			it.Excluded = append(it.Excluded, int64(r.Uint64()))
		}
		it.batches = r.Bytes(int(r.Uint32()))
		if r.Failed {
			t.Fatalf("truncated response of %d bytes", len(b))
		}
		items = append(items, it)
	}
	return items
}
