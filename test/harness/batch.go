package harness

import (
	"encoding/binary"
	"hash/crc32"
)

// Batch is a stored batch as a client makes it, written from docs/internals/formats.md alone. Records have the time of the batch and
// no headers.
type Batch struct {
	Made     int64 // baseTimestamp, ms
	Producer int64 // 0: none
	Epoch    int16
	Sequence int32
	Records  []KeyValue
}

// KeyValue is a record of a Batch. nil is null.
type KeyValue struct{ Key, Value []byte }

// Encode is the bytes of b, without compression.
func (b Batch) Encode() []byte {
	var records []byte
	for i, r := range b.Records {
		body := append([]byte{0}, 0) // attributes, timestamp delta
		body = binary.AppendVarint(body, int64(i))
		for _, field := range [][]byte{r.Key, r.Value} {
			if field == nil {
				body = binary.AppendVarint(body, -1)
				continue
			}
			body = append(binary.AppendVarint(body, int64(len(field))), field...)
		}
		body = append(body, 0) // headers
		records = append(binary.AppendVarint(records, int64(len(body))), body...)
	}
	producer, epoch, sequence := b.Producer, b.Epoch, b.Sequence
	if producer == 0 {
		producer, epoch, sequence = -1, -1, -1
	}
	be := binary.BigEndian
	out := be.AppendUint64(nil, 77) // base offset: means nothing
	out = be.AppendUint32(out, uint32(49+len(records)))
	out = be.AppendUint32(out, 99) // leader epoch: likewise
	out = append(out, 2)
	covered := be.AppendUint16(nil, 0) // attributes
	covered = be.AppendUint32(covered, uint32(len(b.Records)-1))
	covered = be.AppendUint64(covered, uint64(b.Made))
	covered = be.AppendUint64(covered, uint64(b.Made))
	covered = be.AppendUint64(covered, uint64(producer))
	covered = be.AppendUint16(covered, uint16(epoch))
	covered = be.AppendUint32(covered, uint32(sequence))
	covered = be.AppendUint32(covered, uint32(len(b.Records)))
	covered = append(covered, records...)
	out = be.AppendUint32(out, crc32.Checksum(covered, crc32.MakeTable(crc32.Castagnoli)))
	return append(out, covered...)
}
