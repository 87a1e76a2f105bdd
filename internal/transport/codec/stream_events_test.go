package codec

import (
	"bytes"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
)

func FuzzStreamItems(f *testing.F) {
	b := appendRecordEvent(nil, "t", 3, 1, 2, &recordbatch.Record{Offset: 7, Value: []byte("{\n}")}, core.DecodedRecord{})
	f.Add(core.AppendSkipped(core.AppendAdvance(b, 1, 2), 4, 5, 9, core.SkipDamaged))
	f.Fuzz(func(t *testing.T, b []byte) {
		var out []byte
		for rest := b; len(rest) > 0; {
			it, next, err := core.NextEvent(rest)
			if err != nil {
				return
			}
			if it.Kind == core.EventSkipped {
				it.Skipped()
			}
			start := len(out)
			out = core.EndEvent(append(core.BeginEvent(out, it.Kind, it.Partition, it.Offset), it.Data...), start)
			rest = next
		}
		if !bytes.Equal(out, b) {
			t.Errorf("%x becomes %x", b, out)
		}
	})
}
