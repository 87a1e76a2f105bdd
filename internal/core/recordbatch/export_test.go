package recordbatch

import (
	"bytes"
	"slices"
	"testing"
)

// An exported batch equals one that was built without compression and hidden headers.
func TestExport(t *testing.T) {
	hidden := RecordHeader{Key: HiddenPrefix + "idem", Value: make([]byte, 100)}
	records := []Record{
		{Timestamp: 7, Headers: []RecordHeader{hidden}},
		{Timestamp: -5, Key: []byte{}, Value: make([]byte, 5000)},
		{Key: []byte("k"), Headers: []RecordHeader{{Key: "a"}, hidden, {Key: "a", Value: []byte{}}}},
	}
	build := func(compressed, withHidden bool) []byte {
		var b Builder
		b.Reset(1000)
		b.SetProducer(1, 2, 3)
		b.SetCompression(compressed)
		for _, r := range records {
			if withHidden {
				b.SetIdempotent()
			} else {
				r.Headers = slices.Collect(r.VisibleHeaders())
			}
			b.Append(&r)
		}
		batch := b.Seal(nil)
		SetPosition(batch, 40, 6)
		return batch
	}
	want := append([]byte("before"), build(false, false)...)
	for i, batch := range [][]byte{build(true, false), build(false, true), build(true, true)} {
		h, _ := Check(batch)
		if got, err := Export([]byte("before"), h, batch); err != nil || !bytes.Equal(got, want) {
			t.Errorf("batch %d: got %d bytes, want %d: %v", i, len(got), len(want), err)
		}
		if _, err := Export(nil, h, batch[:len(batch)-1]); err == nil {
			t.Errorf("batch %d was exported without its last byte", i)
		}
	}
}
