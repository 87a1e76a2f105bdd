package client

import (
	"bytes"
	"testing"
	"time"
)

// sealed is a batch of some records, as a producer makes it.
func sealed(records []Record, compressed bool) []byte {
	batch := make([]byte, batchHeaderSize)
	var most int64
	for i := range records {
		ms := records[i].Timestamp.UnixMilli()
		most = max(most, ms)
		batch = appendRecord(batch, &records[i], ms-1700000000000, int64(i))
	}
	m := batchMeta{count: len(records), baseTime: 1700000000000, maxTime: most}
	if !compressed {
		writeHeader(batch, m, codecNone)
		writeProducer(batch, 7, 1, 42)
		return batch
	}
	packed := compress(make([]byte, batchHeaderSize), batch[batchHeaderSize:])
	writeHeader(packed, m, codecZstd)
	writeProducer(packed, 7, 1, 42)
	return packed
}

func someRecords() []Record {
	at := time.UnixMilli(1700000000123)
	return []Record{
		{Key: []byte("k"), Value: []byte("a value"), Timestamp: at},
		{Timestamp: at.Add(-time.Hour)},
		{Key: []byte{}, Value: []byte{}, Timestamp: at, Headers: []Header{{"a", []byte("1")}, {"a", nil}, {"b", []byte{}}}},
		{Value: bytes.Repeat([]byte("long "), 5000), Timestamp: at, Headers: []Header{{"a", []byte("2")}}},
	}
}

func decodeAll(b []byte) (all []Record, _ error) {
	for len(b) > 0 {
		records, size, err := decodeBatch(b)
		if err != nil {
			return all, err
		}
		all = append(all, records...)
		b = b[size:]
	}
	return all, nil
}

// sameRecord compares what a record has but where it lies. Null and empty differ.
func sameRecord(a, b *Record) bool {
	same := func(a, b []byte) bool { return bytes.Equal(a, b) && (a == nil) == (b == nil) }
	if !same(a.Key, b.Key) || !same(a.Value, b.Value) || !a.Timestamp.Equal(b.Timestamp) || len(a.Headers) != len(b.Headers) {
		return false
	}
	for i := range a.Headers {
		if a.Headers[i].Name != b.Headers[i].Name || !same(a.Headers[i].Value, b.Headers[i].Value) {
			return false
		}
	}
	return true
}

func TestBatchesComeBackAsTheyWere(t *testing.T) {
	for _, compress := range []bool{false, true} {
		want := someRecords()
		one := sealed(want, compress)
		got, err := decodeAll(append(bytes.Clone(one), one...))
		if err != nil || len(got) != 2*len(want) {
			t.Fatalf("compressed %t: %d records, %v", compress, len(got), err)
		}
		for i := range got {
			if !sameRecord(&got[i], &want[i%len(want)]) || got[i].Offset != int64(i%len(want)) {
				t.Errorf("compressed %t: record %d is %+v", compress, i, got[i])
			}
		}
	}
}

func TestHiddenHeadersStayHidden(t *testing.T) {
	got, err := decodeAll(sealed([]Record{
		{Headers: []Header{{"__skein.idem", []byte("x")}}, Timestamp: time.UnixMilli(0)},
		{Headers: []Header{{"a", nil}, {"__skein.idem", []byte("x")}, {"b", nil}}, Timestamp: time.UnixMilli(0)},
	}, false))
	if err != nil || len(got[0].Headers) != 0 || len(got[1].Headers) != 2 || got[1].Headers[1].Name != "b" {
		t.Errorf("%+v, %v", got, err)
	}
}

// FuzzDecodeBatches: no panic and no memory without bound, whatever comes; what is accepted comes back when encoded again.
func FuzzDecodeBatches(f *testing.F) {
	one := sealed(someRecords(), false)
	f.Add(one)
	f.Add(sealed(someRecords(), true))
	f.Add(one[:len(one)-1])
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) >= batchHeaderSize { // so that mutations get past the checksum
			size := lengthPrefixSize + int(int32(uint32(b[atLength])<<24|uint32(b[atLength+1])<<16|uint32(b[atLength+2])<<8|uint32(b[atLength+3])))
			if size >= batchHeaderSize && size <= len(b) {
				writeProducer(b[:size], 1, 1, 1)
			}
		}
		records, err := decodeAll(b)
		if err != nil || len(records) == 0 {
			return
		}
		again, err := decodeAll(sealed(records, true))
		if err != nil || len(again) != len(records) {
			t.Fatalf("%d records, encoded again %d, %v", len(records), len(again), err)
		}
		for i := range again {
			if !sameRecord(&again[i], &records[i]) {
				t.Fatalf("record %d: %+v, again %+v", i, records[i], again[i])
			}
		}
	})
}
