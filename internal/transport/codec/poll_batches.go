package codec

import (
	"encoding/binary"
	"math"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// itemsType is the content type of a poll response with stored record batches, which the broker
// need not decode. Clients request it with BatchType.
const itemsType = BatchType + "; framing=items"

// batchEncoder writes a sequence of items (docs/internals/formats.md). Consecutive record batches
// of one partition and generation share an item.
//
//	topic length:1 | topic | partition:4 | generation:4 | first:8 | next:8 | deliveries:2 |
//	excluded:2 | offset:8 each | length:4 | batches
type batchEncoder struct {
	*core.Buffer
	last batchItem
}

// batchItem is the item that may still grow.
type batchItem struct {
	head      int // index of its start in Bytes
	tail      int // index of its length field
	size      int // of its batches
	end       int // where it ends, unless the buffer was truncated since
	topic     *topology.Topic
	partition topology.Partition
	version   topology.Version
	next      topology.Offset
	open      bool // another batch may be appended
}

func newBatchEncoder(b *core.Buffer) core.Encoder { return &batchEncoder{Buffer: b} }

func (f *batchEncoder) Append(*core.RecordRun) int {
	panic("codec: Append called on a batch encoder")
}

func (f *batchEncoder) Cost(r *recordbatch.Record) int { return r.Bytes() }

func (f *batchEncoder) AppendBatch(r *core.BatchRun) bool {
	if len(r.Excluded) > math.MaxUint16 || r.Size() > math.MaxInt32 {
		return false
	}
	if f.joins(r) {
		f.AddBatch(r)
		f.last.size += r.Size()
		f.last.next = r.Next
		binary.BigEndian.PutUint64(f.Bytes[f.last.head+1+len(r.Topic.Name)+16:], uint64(r.Next))
		binary.BigEndian.PutUint32(f.Bytes[f.last.tail:], uint32(f.last.size))
		f.last.end = len(f.Bytes)
		return true
	}
	f.last = batchItem{
		head: len(f.Bytes), topic: r.Topic, partition: r.Partition, version: r.Version, next: r.Next,
		open: r.Deliveries <= 1 && len(r.Excluded) == 0,
	}
	f.Items = append(f.Items, len(f.Bytes))
	b := append(f.Bytes, byte(len(r.Topic.Name)))
	b = append(b, r.Topic.Name...)
	b = binary.BigEndian.AppendUint32(b, uint32(r.Partition))
	b = binary.BigEndian.AppendUint32(b, uint32(r.Version))
	b = binary.BigEndian.AppendUint64(b, uint64(r.First))
	b = binary.BigEndian.AppendUint64(b, uint64(r.Next))
	b = binary.BigEndian.AppendUint16(b, uint16(min(max(r.Deliveries, 1), math.MaxUint16)))
	b = binary.BigEndian.AppendUint16(b, uint16(len(r.Excluded)))
	for _, o := range r.Excluded {
		b = binary.BigEndian.AppendUint64(b, uint64(o))
	}
	f.last.tail, f.last.size = len(b), r.Size()
	f.Bytes = binary.BigEndian.AppendUint32(b, uint32(r.Size()))
	f.AddBatch(r)
	f.last.end = len(f.Bytes)
	return true
}

// joins reports whether r can extend the last item.
func (f *batchEncoder) joins(r *core.BatchRun) bool {
	l := &f.last
	return l.open && l.end == len(f.Bytes) && l.topic == r.Topic && l.partition == r.Partition && l.version == r.Version && l.next == r.First &&
		r.Deliveries <= 1 && len(r.Excluded) == 0 && l.size+r.Size() < math.MaxInt32
}

func (f *batchEncoder) Finish() (string, [][]byte) { return itemsType, [][]byte{f.Bytes} }
