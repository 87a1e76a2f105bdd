package recordbatch

import (
	"errors"
	"reflect"
	"strings"
	"testing"
)

func TestRebuildKeepsOffsetsTimesAndProducer(t *testing.T) {
	var b Builder
	b.Reset(1000)
	b.SetProducer(7, 1, 20)
	for i := range 4 {
		b.Append(&Record{Timestamp: int64(998 + i), Key: []byte{byte(i)}, Value: []byte(strings.Repeat("v", 500))})
	}
	original := b.Seal(nil)
	SetPosition(original, 100, 3)
	h, _ := Check(original)
	all, _ := new(Decoder).Decode(original)

	for _, kept := range [][]Record{nil, {all[0]}, {all[3]}, {all[0], all[2]}} {
		batch, got := b.Rebuild(nil, h, kept)
		if parsed, err := Check(batch); err != nil || parsed != got {
			t.Fatalf("Check = %+v, %v; want %+v", parsed, err, got)
		}
		if !got.Sparse() || got.BaseOffset != 100 || got.Next() != 104 || got.Version != 3 || got.AppendTime() != 1000 || got.BaseSequence != 20 {
			t.Errorf("header = %+v", got)
		}
		if records, err := new(Decoder).Decode(batch); err != nil || !reflect.DeepEqual(records, kept) {
			t.Errorf("Decode = %v, %v; want %v", records, err, kept)
		}
		if _, _, err := new(Decoder).Inspect(batch, Limits{}); !errors.Is(err, ErrCorrupt) {
			t.Errorf("Inspect of a sparse batch = %v, want ErrCorrupt", err)
		}
	}
	for _, invalid := range [][]Record{{all[2], all[1]}, {all[1], all[1]}, {{Offset: 99}}, {{Offset: 104}}} {
		batch, _ := b.Rebuild(nil, h, invalid)
		if _, err := new(Decoder).Decode(batch); !errors.Is(err, ErrCorrupt) {
			t.Errorf("Decode of misplaced records = %v, want ErrCorrupt", err)
		}
	}
}
