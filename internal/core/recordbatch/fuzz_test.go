package recordbatch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/base/crc32c"
	"github.com/skeinmq/skein/internal/core/topology"
)

// FuzzDecode: whatever the bytes, no panic and an error of ours; what decodes, and is built again, decodes the same.
func FuzzDecode(f *testing.F) {
	f.Add(goldenBatch(false))
	f.Add(goldenBatch(true))
	f.Add(rawBatch(flagLogAppendTime, 2, []byte{12, 0, 20, 0, 1, 1, 0, 12, 0, 20, 2, 1, 1, 0}))
	f.Add(rawBatch(0, 1, append([]byte{14, 0, 0x80, 0}, 0, 1, 1, 0))) // a varint longer than it need be
	compacted := rawBatch(0, 1, []byte{12, 0, 0, 0, 1, 1, 0})
	binary.BigEndian.PutUint32(compacted[posAttributes+2:], 5) // the last offset delta
	f.Add(compacted)
	f.Fuzz(func(t *testing.T, b []byte) {
		if _, err := Check(b); err != nil && !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrShort) {
			t.Fatalf("Check: %v", err)
		}
		var d Decoder
		records, err := d.Decode(b)
		if err != nil {
			if !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrShort) {
				t.Fatalf("Decode: %v", err)
			}
			return
		}
		h, err := ParseHeader(b)
		if err != nil || len(records) != int(h.Records) {
			t.Fatalf("%d records, header %+v, %v", len(records), h, err)
		}
		again := rebuild(h, records)
		var d2 Decoder
		same, err := d2.Decode(again)
		if err != nil {
			t.Fatalf("built again: %v", err)
		}
		for i := range records {
			if !equal(&records[i], &same[i]) {
				t.Fatalf("record %d is %+v, built again %+v", i, records[i], same[i])
			}
		}
		// Bytes without slack (longest varints, record attributes, another's flags) come out as they
		// were, unless compaction has removed the batch's last records.
		if canonical := h.Attributes&^FlagIdempotent == 0 && len(again) == h.Size() && h.LastOffsetDelta == h.Records-1; canonical {
			fix(b[:h.Size()])
			if h.MaxTimestamp == mustParse(again).MaxTimestamp && attributesZero(records, b[:h.Size()]) && !bytes.Equal(again, b[:h.Size()]) {
				t.Fatalf("built again\n%x, was\n%x", again, b[:h.Size()])
			}
		}
	})
}

// FuzzRecords fuzzes what is inside a batch with a right header, which FuzzDecode rarely gets past.
func FuzzRecords(f *testing.F) {
	f.Add(int32(4), goldenBatch(false)[HeaderSize:], false)
	f.Add(int32(4), goldenBatch(false)[HeaderSize:], true)
	f.Fuzz(func(t *testing.T, n int32, body []byte, packed bool) {
		attributes := int16(0)
		if packed {
			attributes, body = codecZstd, compress(nil, body)
		}
		batch := rawBatch(attributes, n, body)
		var d Decoder
		records, err := d.Decode(batch)
		if err != nil {
			if !errors.Is(err, ErrCorrupt) {
				t.Fatal(err)
			}
			return
		}
		h := mustParse(batch)
		var d2 Decoder
		same, err := d2.Decode(rebuild(h, records))
		if err != nil || len(same) != len(records) {
			t.Fatalf("built again: %d records of %d, %v", len(same), len(records), err)
		}
		for i := range records {
			if !equal(&records[i], &same[i]) {
				t.Fatalf("record %d is %+v, built again %+v", i, records[i], same[i])
			}
		}
	})
}

// FuzzInspect: what Inspect lets pass is a batch that decodes, within its limits, and that brokers could have written.
func FuzzInspect(f *testing.F) {
	f.Add(int32(4), goldenBatch(false)[HeaderSize:], false, int64(0))
	f.Add(int32(4), goldenBatch(false)[HeaderSize:], true, mustParse(goldenBatch(false)).MaxTimestamp)
	f.Add(int32(1), []byte{14, 0, 0, 0, 1, 1, 0}, false, int64(20))
	f.Fuzz(func(t *testing.T, n int32, body []byte, packed bool, highest int64) {
		attributes := int16(0)
		if packed {
			attributes, body = codecZstd, compress(nil, body)
		}
		batch := rawBatch(attributes, n, body)
		binary.BigEndian.PutUint64(batch[posMaxTimestamp:], uint64(highest))
		fix(batch)
		limits := Limits{Unpacked: 1 << 10, Record: 100, Headers: 3, HeaderName: 10}
		var d, d2 Decoder
		h, size, err := d.Inspect(batch, limits)
		records, decodes := d2.Decode(batch)
		if err != nil {
			if !slices.ContainsFunc([]error{ErrCorrupt, ErrShort, ErrTimestamp, ErrNotAllowed, topology.ErrTooLarge}, func(e error) bool { return errors.Is(err, e) }) {
				t.Fatalf("Inspect: %v", err)
			}
			return
		}
		if decodes != nil || int(h.Records) != len(records) || h.Size() != len(batch) {
			t.Fatalf("%d records, header %+v, %v", len(records), h, decodes)
		}
		sum, newest := int64(0), int64(0)
		for i := range records {
			r := &records[i]
			if sum += int64(r.Bytes()); r.Bytes() > limits.Record || len(r.Headers) > limits.Headers || r.Timestamp < 0 {
				t.Fatalf("record %d is beyond the limits: %+v", i, r)
			}
			for _, field := range r.Headers {
				if strings.HasPrefix(field.Key, HiddenPrefix) || field.Key == "" || len(field.Key) > limits.HeaderName {
					t.Fatalf("record %d has the header %q", i, field.Key)
				}
			}
			newest = max(newest, r.Timestamp)
		}
		if sum != size || newest != h.MaxTimestamp {
			t.Fatalf("%d bytes, said are %d; highest timestamp %d, said is %d", sum, size, newest, h.MaxTimestamp)
		}
	})
}

// rebuild builds the batch of h with records again, plain.
func rebuild(h Header, records []Record) []byte {
	var b Builder
	b.Reset(h.BaseTimestamp)
	b.SetCompression(false)
	b.SetProducer(h.ProducerID, h.ProducerEpoch, h.BaseSequence)
	if h.Idempotent() {
		b.SetIdempotent()
	}
	for i := range records {
		b.Append(&records[i])
	}
	batch := b.Seal(nil)
	SetPosition(batch, h.BaseOffset, h.Version)
	return batch
}

// fix gives batch the right checksum.
func fix(batch []byte) {
	binary.BigEndian.PutUint32(batch[posCRC:], crc32c.Checksum(batch[posAttributes:]))
}

func mustParse(b []byte) Header {
	h, err := ParseHeader(b)
	if err != nil {
		panic(err)
	}
	return h
}

// attributesZero says whether the attributes of each record are 0, as a Builder writes them.
func attributesZero(records []Record, batch []byte) bool {
	at := HeaderSize
	for range records {
		size, n := binary.Varint(batch[at:])
		if batch[at+n] != 0 {
			return false
		}
		at += n + int(size)
	}
	return true
}

func equal(a, b *Record) bool {
	if a.Offset != b.Offset || a.Timestamp != b.Timestamp || !sameBytes(a.Key, b.Key) || !sameBytes(a.Value, b.Value) ||
		len(a.Headers) != len(b.Headers) {
		return false
	}
	for i := range a.Headers {
		if a.Headers[i].Key != b.Headers[i].Key || !sameBytes(a.Headers[i].Value, b.Headers[i].Value) {
			return false
		}
	}
	return true
}

func sameBytes(a, b []byte) bool { return bytes.Equal(a, b) && (a == nil) == (b == nil) }
